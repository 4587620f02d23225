"""Draws the data set `shapes` as files: one PNG for each style, class and number.

An image depends only on (seed, style, class, number).
"""

from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from quorate.data.shapes.styles import PAINTERS
from quorate.data.shapes.things import THINGS
from quorate.infra.disk.file_status import is_dir
from quorate.infra.disk.files import os_errors, whole_folder
from quorate.schemas.base import digest
from quorate.schemas.errors import DataError

MAX_PER_CLASS = 9999
"""Images per class and style, because file names have four digits."""


def image(seed: int, style: str, thing: str, number: int) -> NDArray[np.uint8]:
    """One image, uint8 (64, 64, 3). Raises ValueError for an unknown style or thing."""
    generator = np.random.default_rng([seed, list(PAINTERS).index(style), list(THINGS).index(thing), number])
    return PAINTERS[style](THINGS[thing], generator)


def version() -> str:
    """Hex sha256 of the code that draws, so that cached images of other code are not mistaken for these."""
    return digest(b"".join(path.read_bytes() for path in sorted(Path(__file__).parent.glob("*.py"))))


def write(out: Path, per_class: int, seed: int) -> int:
    """Write `<out>/<style>/<class>/<nnnn>.png`, `per_class` files per class and style; returns how many.

    `out` must be empty or not exist, and appears only when it is complete. Raises DataError.
    """
    if not 1 <= per_class <= MAX_PER_CLASS:
        raise DataError(f"per_class {per_class} is not between 1 and {MAX_PER_CLASS}")
    if is_dir(out) and any(out.iterdir()):
        raise DataError(f"{out} is not empty", hint="name a new folder")
    with os_errors(DataError, f"cannot write images to {out}"), whole_folder(out) as building:
        for style in PAINTERS:
            for thing in THINGS:
                folder = building / style / thing
                folder.mkdir(parents=True)
                for number in range(per_class):
                    Image.fromarray(image(seed, style, thing, number)).save(folder / f"{number:04d}.png")
    return per_class * len(THINGS) * len(PAINTERS)
