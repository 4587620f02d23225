"""Counts how far the images of one owner repeat the patients or other groups of another."""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass


@dataclass(frozen=True)
class Overlap:
    """Of an owner with the owners before it. groups: those that it shares. pairs: of its image and theirs in one."""

    groups: int
    pairs: int


def overlaps(groups: Mapping[str, Iterable[str]]) -> dict[str, Overlap]:
    """The overlap of each owner. Their sum counts each pair once, however the owners are divided among tasks.

    groups: by owner, the group of each image; empty for an image without one.
    """
    earlier, found = Counter[str](), {}
    for owner in sorted(groups):
        own = Counter(filter(None, groups[owner]))
        pairs = [count * earlier[group] for group, count in own.items() if group in earlier]
        found[owner] = Overlap(len(pairs), sum(pairs))
        earlier.update(own)
    return found
