"""What `quorate init` finds out about images that look alike."""

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Search:
    """compared: the images that were looked at. sign: the kind of finding if many of them seem to belong together.

    evidence: the indices of the pairs of images that show this.
    """

    compared: int
    sign: str = ""
    evidence: tuple[tuple[int, int], ...] = ()


@dataclass(frozen=True)
class Pair:
    """Two images that could be on both sides of the split. search: the one that found them.

    likeness: the correlation of their small grey pictures, which is 1 for the same picture, also turned or mirrored.
    """

    one: Path
    other: Path
    likeness: float
    search: Search
