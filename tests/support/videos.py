"""Frames of videos, which are near copies of each other."""

from collections.abc import Iterable, Sequence
from pathlib import Path

import numpy as np
from PIL import Image


def film(root: Path, scenes: Iterable[int], frames: Sequence[int] = range(8)) -> dict[Path, int]:
    """Pan over random scenes into `<root>/<class>/<scene>_<frame>.png`. Returns the scene of each file."""
    files = {}
    for scene in scenes:
        pixels = np.random.default_rng(scene).integers(0, 256, (5, 5, 3), dtype=np.uint8)
        picture = Image.fromarray(pixels).resize((80, 80), Image.Resampling.BICUBIC)
        folder = root / ("blue", "red")[scene % 2]
        folder.mkdir(parents=True, exist_ok=True)
        for frame in frames:
            file = folder / f"{scene}_{frame}.png"
            picture.crop((2 * frame, 0, 2 * frame + 64, 64)).save(file)
            files[file] = scene
    return files
