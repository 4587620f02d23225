"""Clients that each have images of one domain."""

import numpy as np
from pydantic import PositiveInt

from quorate.data.images import Images, Indices
from quorate.data.partitions._shares import by_name
from quorate.schemas.base import Frozen
from quorate.schemas.errors import DataError


class ByDomain:
    """Split each domain into `clients_per_domain` owners of nearly the same class mix: `<domain>-0` and so on."""

    keeps_domains = True
    """The images of a group stay in their domains."""

    class Params(Frozen):
        """clients_per_domain: how many owners share one domain."""

        clients_per_domain: PositiveInt = 1

    def __init__(self, params: Params) -> None:
        self.count = params.clients_per_domain

    def split(self, images: Images, generator: np.random.Generator) -> dict[str, Indices]:
        """Deal each domain's images out like cards, class by class. Raises DataError if a domain has too few."""
        shares: dict[str, Indices] = {}
        for domain, mine in by_name(images.domains).items():
            if len(mine) < self.count:
                raise DataError(f"domain {domain} has {len(mine)} images, too few for {self.count} owners")
            shuffled = generator.permutation(mine)
            dealt = shuffled[np.argsort(images.labels[shuffled], kind="stable")]
            shares |= {f"{domain}-{i}": np.sort(dealt[i :: self.count]) for i in range(self.count)}
        return shares
