"""Collects values by their keys. The keys keep the order in which they first occur."""

from collections import defaultdict
from collections.abc import Iterable


def lists_by_key[K, V](pairs: Iterable[tuple[K, V]]) -> defaultdict[K, list[V]]:
    """Return the values of each key, in their order."""
    found = defaultdict(list)
    for key, value in pairs:
        found[key].append(value)
    return found
