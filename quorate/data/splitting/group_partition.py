"""Makes any partition give all images of a group to one client: the partition sees one image of each group."""

from collections import Counter
from typing import Any

import numpy as np

from quorate.data.images import Images, Indices
from quorate.data.multimaps import lists_by_key
from quorate.schemas.errors import DataError


def partition_groups(partition: Any, images: Images, generator: np.random.Generator) -> dict[str, Indices]:
    """The images of each client. Raises DataError.

    Shares count groups, so `iid` gives each client equally many groups, not equally many images.
    A partition with `keeps_domains` has clients that are bound to a domain. It gets a group once for each domain.
    """
    groups = _groups(images, by_domain=getattr(partition, "keeps_domains", False))
    try:
        shares = partition.split(images.take(np.array([_typical(images, group) for group in groups])), generator)
    except DataError as e:
        hint = e.hint or "a group stays with one owner, so it counts as one image here; use fewer owners"
        raise DataError(e.message, hint=hint) from None
    return {
        name: np.array(sorted(i for index in share for i in groups[index]), dtype=np.int64)
        for name, share in shares.items()
    }


def _groups(images: Images, *, by_domain: bool) -> list[list[int]]:
    """The images of each group. An image with an empty name is a group of its own."""
    keys = (((name or i, by_domain and images.domains[i]), i) for i, name in enumerate(images.groups))
    return list(lists_by_key(keys).values())


def _typical(images: Images, group: list[int]) -> int:
    """The first image of the commonest class in a group."""
    labels: list[int] = images.labels[group].tolist()
    return group[labels.index(Counter(labels).most_common(1)[0][0])]
