"""Clients that have few classes."""

import numpy as np
from pydantic import PositiveInt

from quorate.data.images import Images, Indices
from quorate.data.partitions._shares import by_client
from quorate.schemas.base import Frozen
from quorate.schemas.errors import DataError


class Shards:
    """Sort all images by class, cut them into equal shards, and give each owner `per_client` random ones.

    With two shards most owners have two classes, regardless of domain. A shard at the border between two classes has
    both. Owners are called `client-0`, ...
    """

    paper = "McMahan et al., Communication-Efficient Learning of Deep Networks, arXiv 1602.05629, section 3 (Non-IID)"
    deviations = ("shards differ by one image if the number of images is not a multiple of the number of shards",)

    class Params(Frozen):
        """clients: how many. per_client: shards for each; the paper uses 2 for 100 owners of MNIST."""

        clients: PositiveInt
        per_client: PositiveInt = 2

    def __init__(self, params: Params) -> None:
        self.clients, self.per_client = params.clients, params.per_client

    def split(self, images: Images, generator: np.random.Generator) -> dict[str, Indices]:
        """Deal the shards out. Raises DataError if there are fewer images than shards."""
        count = self.clients * self.per_client
        if len(images) < count:
            raise DataError(
                f"{len(images)} images are too few for {self.clients} owners with {self.per_client} shards each"
            )
        shuffled = generator.permutation(len(images))  # so that chance decides which images of a class share a shard
        ordered = shuffled[np.argsort(images.labels[shuffled], kind="stable")]
        shards, dealt = np.array_split(ordered, count), generator.permutation(count)
        mine = dealt.reshape(self.clients, self.per_client)
        return by_client([np.concatenate([shards[s] for s in row]) for row in mine])
