"""Clients that differ in the number of their images."""

import numpy as np
from pydantic import PositiveFloat, PositiveInt

from quorate.data.images import Images, Indices
from quorate.data.partitions._shares import by_client, check_enough, draw_shares
from quorate.schemas.base import Frozen


class Quantity:
    """Draw sizes from Dirichlet(alpha) and fill them with random images: `client-0`, ...

    Class mixes differ only by chance. Smaller alpha means more skew: at 0.1 a few owners have nearly everything.
    """

    paper = "Li et al., Federated Learning on Non-IID Data Silos, arXiv 2102.02079 (quantity skew)"
    deviations = ("each owner gets one image before the rest is divided, so that no owner is empty",)

    class Params(Frozen):
        """clients: how many. alpha: concentration of the sizes."""

        clients: PositiveInt
        alpha: PositiveFloat = 0.5

    def __init__(self, params: Params) -> None:
        self.clients, self.alpha = params.clients, params.alpha

    def split(self, images: Images, generator: np.random.Generator) -> dict[str, Indices]:
        """Cut one permutation at the drawn sizes. Raises DataError if there are fewer images than clients."""
        check_enough(images, self.clients)
        left = len(images) - self.clients
        ends = np.round(np.cumsum(draw_shares(self.clients, self.alpha, generator)) * left).astype(int)
        cuts = ends[:-1] + np.arange(1, self.clients)  # with one image for each client
        return by_client(np.split(generator.permutation(len(images)), cuts))
