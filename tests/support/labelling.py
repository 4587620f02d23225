"""Small archives without labels, whose names give the class away, and an expert who reads these names."""

import csv
import os
import zlib
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from itertools import count
from pathlib import Path
from typing import Any

import numpy as np
from PIL import Image

from quorate.infra import settings
from quorate.use.labelling.opening import Options, open_session
from quorate.use.labelling.session import Session

CLASSES = ("amber", "blue")
_SAVES = count(1)


def draw(folder: Path, *names: str) -> Path:
    """Write noisy images. They are blue if the name says so, and else amber."""
    for name in names:
        colour = (40, 60, 220) if "blue" in name else (240, 180, 30)
        noise = np.random.default_rng(zlib.crc32(name.encode())).normal(0, 50, (8, 8, 3))
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray((colour + noise).clip(0, 255).astype(np.uint8)).save(folder / name, "PNG")
    return folder


def names(count: int, pattern: str = "{kind}{number}.png", start: int = 0) -> list[str]:
    """Return names of both classes in turn. Every four images have one `patient`."""
    numbers = range(start, start + count)
    return [pattern.format(kind=CLASSES[number % 2], number=number, patient=number // 4) for number in numbers]


def truth(path: Path | str) -> str:
    return "blue" if "blue" in Path(path).name else "amber"


def opened(folder: Path, **options: Any) -> AbstractContextManager[Session]:
    named = {"classes": CLASSES, "backbone": "tiny", "size": 10} | options
    return open_session(folder, Options(**named), settings.read().cache)


def answer(session: Session, count: int) -> list[int]:
    """Give the next images their true classes, and return them."""
    images = []
    while len(images) < count and (waiting := session.batch().open):
        session.answer(waiting[0], truth(session.path(waiting[0])))
        images.append(waiting[0])
    return images


def whole_rows(table: Path, separator: str = ",") -> list[dict[str, str]]:
    with table.open(encoding="utf-8-sig", newline="") as file:
        return list(csv.DictReader(file, delimiter=separator))


def rows_of(table: Path, separator: str = ",") -> list[dict[str, str]]:
    """Return the rows without the entry of the log, which is another at each answer."""
    return [{key: cell for key, cell in row.items() if key != "log_entry"} for row in whole_rows(table, separator)]


def labels_in(table: Path) -> dict[str, str]:
    """Return the label of each path that has an entry."""
    return {row["path"]: row["label"] for row in whole_rows(table) if row["label"] or row["selection"]}


def save(table: Path, content: str | Sequence[Mapping[str, str]]) -> None:
    """Write a text or rows as a spreadsheet does, so long ago that it has finished."""
    with table.open("w", encoding="utf-8", newline="") as file:
        if isinstance(content, str):
            file.write(content)
        else:
            writer = csv.DictWriter(file, list(content[0]))
            writer.writeheader()
            writer.writerows(content)
    os.utime(table, (0, next(_SAVES)))


def other_class(label: str) -> str:
    return CLASSES[label == CLASSES[0]]
