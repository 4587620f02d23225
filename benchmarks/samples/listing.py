"""Reads a sample's list of file names.

    roads/cracked < repository/images/road_*.png
      001, 007@86+143+128, 012=a

A heading names a folder of the sample, and a pattern below SOURCES. Each indented entry replaces the pattern's stars.
`@LEFT+TOP+SIDE` crops a square, in pixels. `=STEM` renames the image.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

LISTS = Path(__file__).with_name("lists")


@dataclass(frozen=True)
class Entry:
    """An image. target: its path in the sample, without a suffix. box: left, top, right and bottom."""

    source: PurePosixPath
    target: str
    box: tuple[int, int, int, int] | None = None


def read(name: str) -> Iterator[Entry]:
    for line in (LISTS / f"{name}.txt").read_text(encoding="utf-8").splitlines():
        if not line.startswith(" "):
            folder, pattern = line.split(" < ")
        else:
            yield from (_parse(text, folder, pattern) for text in line.strip().split(", "))


def _parse(text: str, folder: str, pattern: str) -> Entry:
    text, _, stem = text.partition("=")
    text, _, square = text.partition("@")
    source = PurePosixPath(pattern.replace("*", text))
    target = f"{folder}/{stem or source.stem}"
    if not square:
        return Entry(source, target)
    left, top, side = map(int, square.split("+"))
    return Entry(source, target, (left, top, left + side, top + side))
