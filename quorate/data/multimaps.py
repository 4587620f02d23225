"""Collects values by their keys. The keys keep the order in which they first occur."""

from collections import defaultdict
from collections.abc import Iterable
from typing import TypeVar

K = TypeVar("K")
V = TypeVar("V")


def lists_by_key(pairs: Iterable[tuple[K, V]]) -> defaultdict[K, list[V]]:
    """Return the values of each key, in their order."""
    found = defaultdict(list)
    for key, value in pairs:
        found[key].append(value)
    return found
