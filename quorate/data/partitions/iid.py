"""Clients that differ only by chance."""

import numpy as np
from pydantic import PositiveInt

from quorate.data.images import Images, Indices
from quorate.data.partitions._shares import by_client, check_enough
from quorate.schemas.base import Frozen


class Iid:
    """Shuffle all images and deal them out to `client-0`, ..., so that sizes differ by one image at most.

    Ignores domain and class: the baseline for every partition with skew.
    """

    paper = "McMahan et al., Communication-Efficient Learning of Deep Networks, arXiv 1602.05629, section 3 (IID)"

    class Params(Frozen):
        """clients: how many."""

        clients: PositiveInt

    def __init__(self, params: Params) -> None:
        self.clients = params.clients

    def split(self, images: Images, generator: np.random.Generator) -> dict[str, Indices]:
        """Equal shares of one permutation. Raises DataError if there are fewer images than clients."""
        check_enough(images, self.clients)
        return by_client(np.array_split(generator.permutation(len(images)), self.clients))
