"""Clients whose class mixes differ."""

import numpy as np
from pydantic import Field, PositiveFloat, PositiveInt

from quorate.data.images import Images, Indices
from quorate.data.partitions._shares import check_enough, deal_classes
from quorate.schemas.base import Frozen


class Dirichlet:
    """Give each class to the owners in shares drawn from Dirichlet(alpha), regardless of domain: `client-0`, ...

    Smaller alpha means more skew: 0.1 is severe, 100 is close to iid.
    """

    class Params(Frozen):
        """clients: how many. alpha: concentration of the shares.

        at_least: the fewest images, or groups if there are any, that an owner gets. With 10, each can be tested.
        """

        clients: PositiveInt
        alpha: PositiveFloat = 0.5
        at_least: PositiveInt = Field(default=1, exclude_if=lambda count: count == 1)

    def __init__(self, params: Params) -> None:
        self.clients, self.alpha, self.at_least = params.clients, params.alpha, params.at_least

    def split(self, images: Images, generator: np.random.Generator) -> dict[str, Indices]:
        """Draw shares per class. A client with too few images gets more from the client with the most.

        Raises DataError if there are too few images for all clients.
        """
        check_enough(images, self.clients, self.at_least)
        labels = np.unique(images.labels)
        classes = (generator.permutation(np.flatnonzero(images.labels == label)) for label in labels)
        return deal_classes(classes, self.clients, self.alpha, generator, self.at_least)
