"""Recognises segmentation masks. A name alone is not enough, because `mask` may be a class."""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import chain
from pathlib import Path

import numpy as np
from PIL import Image

from quorate.schemas.errors import DataError
from quorate.workers.data import image_files

WORDS = r"masks?|seg|segm|segmentations?|gt|ground[ _-]?truths?|labels?|annotations?|anno"
ENDING = re.compile(rf"(.+?)([ _.-](?:{WORDS}))(?:[ _-]?\d+)?", re.IGNORECASE)
FOLDER = re.compile(rf"(.*[ _-])?({WORDS})([ _-].*|class|object)?", re.IGNORECASE)
LOSSLESS = (".png", ".gif", ".tif", ".tiff", ".bmp")

SAMPLE, SIDE = 7, 64
"""Images that are opened for each guess, and the pixels a side at which they are compared."""

COLOURS, FILLED = 16, 0.9
"""In a mask, so many colours fill at least this share. The rest may be smooth edges."""

Pairs = list[tuple[str, str | None]]
"""Possible masks, each with the image that it would belong to."""


def find_masks(root: Path, paths: Sequence[str]) -> dict[str, list[str]]:
    """The masks among images under a root, by a pattern that excludes them."""
    for pattern, pairs in chain(_by_folder(paths), _by_ending(paths), _by_extension(paths)):
        if _are_masks(root, pairs):
            masks = dict(pairs)
            return {pattern: list(masks)} | find_masks(root, [path for path in paths if path not in masks])
    return {}


def _by_folder(paths: Sequence[str]) -> Iterator[tuple[str, Pairs]]:
    """`masks/7.png` for `images/7.jpg`."""
    folders = {name for path in paths for name in path.split("/")[:-1]}
    for name in sorted(filter(FOLDER.fullmatch, folders)):
        inside = [path for path in paths if name in path.split("/")[:-1]]
        others = {_stem(path): path for path in paths if name not in path.split("/")[:-1]}
        yield name, [(path, others.get(_stem(path)) or others.get(_without_ending(path))) for path in inside]


def _by_ending(paths: Sequence[str]) -> Iterator[tuple[str, Pairs]]:
    """`7_mask.png` and `7_mask_1.png` for `7.png`."""
    by_stem, found = {_stem(path): path for path in paths}, defaultdict[str, Pairs](list)
    for path in paths:
        if named := ENDING.fullmatch(_stem(path)):
            found[named[2].lower()].append((path, by_stem.get(named[1])))
    for ending, pairs in found.items():
        yield f"*{ending}.*", [pair for pair in pairs if _stem(pair[0]).lower().endswith(ending)]
        yield f"*{ending}*{{number}}.*", [pair for pair in pairs if not _stem(pair[0]).lower().endswith(ending)]


def _by_extension(paths: Sequence[str]) -> Iterator[tuple[str, Pairs]]:
    """`7.png` for `7.jpg` in the same folder."""
    for extension in LOSSLESS:
        others = {path.rpartition(".")[0]: path for path in paths if not path.lower().endswith(extension)}
        own = [path for path in paths if path.lower().endswith(extension)]
        yield f"*{extension}", [(path, others.get(path.rpartition(".")[0])) for path in own]


def _are_masks(root: Path, pairs: Pairs) -> bool:
    """Whether nearly all belong to an image, and have a few flat colours although those images do not."""
    twins = [(mask, image) for mask, image in pairs if image]
    if not twins or len(twins) < 0.95 * len(pairs):
        return False
    sample = twins[:: -(-len(twins) // SAMPLE)]
    are_flat = all(_is_flat(root / mask) for mask, _ in sample)
    return are_flat and 2 * sum(_is_flat(root / image) for _, image in sample) < len(sample)


def _is_flat(path: Path) -> bool:
    try:
        image = image_files.decode(path, image_files.read(path))
    except DataError:
        return False
    pixels = np.asarray(image.resize((SIDE, SIDE), Image.Resampling.NEAREST)).reshape(-1, 3)
    counts = np.sort(np.unique(pixels, axis=0, return_counts=True)[1])
    return bool(counts[-COLOURS:].sum() >= FILLED * len(pixels))


def _stem(path: str) -> str:
    name = path.rpartition("/")[2]
    return name.rpartition(".")[0] or name


def _without_ending(path: str) -> str:
    named = ENDING.fullmatch(_stem(path))
    return named[1] if named else ""
