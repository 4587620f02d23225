"""Folders of pictures with a table as `quorate label` writes it."""

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

import numpy as np
from PIL import Image

COLOURS = {"boat": (200, 60, 60), "fish": (60, 200, 60)}
NAMES = tuple(COLOURS)


class Row(NamedTuple):
    """shows: the class whose colour the picture has; without one it is noise. like: the path of its original."""

    path: str
    label: str
    selection: str
    group: str = ""
    split: str = ""
    shows: str = ""
    like: str = ""


def batches(count: int, *, patients: int = 0, prefix: str = "", start: int = 0) -> list[Row]:
    """Every fifth image is random. With patients, some have only chosen images, and others both kinds."""
    return [
        Row(f"{prefix}{i}.png", NAMES[i % 2], "active" if i % 5 else "random", f"p{i % patients}" if patients else "")
        for i in range(start, start + count)
    ]


def labelled(folder: Path | str, rows: Iterable[Row], columns: str = "path,label,selection") -> Path:
    """Draw the pictures, and return their table."""
    folder = Path(folder)
    rows = list(rows)
    for row in rows:
        draw(folder, row)
    lines = [",".join(getattr(row, name) for name in columns.split(",")) for row in rows]
    (folder / "labels.csv").write_text("\n".join([columns, *lines, ""]))
    return folder / "labels.csv"


def draw(folder: Path, row: Row) -> None:
    """A copy differs from its original in a single pixel."""
    random = np.random.default_rng(crc32(f"{folder.name}/{row.like or row.path}".encode()))
    pixels = random.normal(COLOURS[row.shows], 30, (8, 8, 3)) if row.shows else random.uniform(0, 255, (8, 8, 3))
    pixels = pixels.clip(0, 254).astype("u1")
    pixels[0, 0] += bool(row.like)
    (folder / row.path).parent.mkdir(parents=True, exist_ok=True)
    Image.fromarray(pixels).save(folder / row.path)
