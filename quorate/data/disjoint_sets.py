"""Joins keys into sets (union-find).

Splits depend on the root being the smallest key. That of scipy's `DisjointSet` depends on the order of the joins, and
its import would add 0.24 s to commands such as `quorate init`, which need no scipy.
"""

from collections.abc import Iterable


class DisjointSets:
    """Sets of keys. A key is alone until it is joined with another."""

    def __init__(self, pairs: Iterable[tuple[str, str]] = ()) -> None:
        self._parent: dict[str, str] = {}
        for one, other in pairs:
            self.join(one, other)

    def join(self, one: str, other: str) -> None:
        """Make one set of the sets of two keys."""
        first, second = sorted((self.root(one), self.root(other)))
        self._parent[second] = first

    def root(self, key: str) -> str:
        """The smallest key in the set of a key."""
        while (parent := self._parent.get(key, key)) != key:
            self._parent[key] = self._parent.get(parent, parent)
            key = parent
        return key


def connected(items: Iterable[Iterable[str]]) -> list[str]:
    """Join the keys of each item, and return the root of each. Empty keys do not count; with no others it is empty."""
    keys = [list(filter(None, own)) or [""] for own in items]
    sets = DisjointSets((own[0], key) for own in keys for key in own[1:])
    return [sets.root(own[0]) for own in keys]
