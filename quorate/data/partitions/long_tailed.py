"""Clients whose classes differ, and a few classes that have most of the images."""

import numpy as np
from pydantic import Field, PositiveFloat, PositiveInt

from quorate.data.images import Images, Indices
from quorate.data.partitions._shares import deal_classes
from quorate.schemas.base import Frozen, Plugin
from quorate.schemas.errors import DataError


class LongTailed(Plugin):
    """Leave out ever more images from one class to the next, and divide the others like `dirichlet`: `client-0`, ...

    The order of the classes is random. Of K classes, the one of rank r from 0 keeps the share imbalance^(-r / (K - 1))
    of its images, at least one.
    """

    paper = "Cui et al., Class-Balanced Loss Based on Effective Number of Samples, arXiv 1901.05555 (long-tailed CIFAR)"
    deviations = ("the test images of the owners are long-tailed too; those of a held-out domain are not",)

    class Params(Frozen):
        """clients: how many. alpha: concentration of the shares. imbalance: the largest class to the smallest."""

        clients: PositiveInt
        alpha: PositiveFloat = 0.5
        imbalance: float = Field(50.0, ge=1)

    params: Params

    def split(self, images: Images, generator: np.random.Generator) -> dict[str, Indices]:
        """Thin the classes out, and draw shares of each. Raises DataError if fewer images than clients are left."""
        p, labels = self.params, generator.permutation(np.unique(images.labels))
        classes = []
        for rank, label in enumerate(labels):
            mine = generator.permutation(np.flatnonzero(images.labels == label))
            share = p.imbalance ** (-rank / max(1, len(labels) - 1))
            classes.append(mine[: max(1, round(share * len(mine)))])
        if (left := sum(map(len, classes))) < p.clients:
            raise DataError(f"{left} images in a long tail are too few for {p.clients} owners")
        return deal_classes(classes, p.clients, p.alpha, generator)
