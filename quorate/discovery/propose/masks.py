"""Recognises segmentation masks: by their names each belongs to an image, and unlike that it has a few flat colours.

A name alone is not enough, because `mask` may be a class.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import chain
from pathlib import Path
from posixpath import dirname

import numpy as np
from PIL import Image

from quorate.data.reading.path_patterns import Exclusions, literal
from quorate.pixels import image_files
from quorate.schemas.errors import DataError

MASK_WORDS = r"masks?|seg|segm|segmentations?|gt|ground[ _-]?truths?|labels?|annotations?|anno"
FOLDER = re.compile(rf"(.*[ _-])?({MASK_WORDS})([ _-].*|class|object)?", re.IGNORECASE)
KIND = re.compile(rf"(?<![a-z])({MASK_WORDS}|images?|img)(?![a-z])")
"""Words that say what kind of file this is, and not what it shows."""

ENDING = re.compile(r"(.+?)([ _.-][^\W\d_]+)([ _-]\d)?")
BEGINNING = re.compile(r"([^\W\d_]+[ _.-])(.+)")
LOSSLESS = (".png", ".gif", ".tif", ".tiff", ".bmp")
NOT_FLAT = "*_superpixels.*"
"""The masks of the ISIC archive, which have many colours."""

MOST_WORDS = 8
"""The commonest words at either end of the names are tried."""

SAMPLE, SIDE = 7, 64
"""Images that are opened for each guess, and the pixels a side at which they are compared."""

COLOURS, FILLED = 16, 0.9
"""In a mask, so many colours fill at least this share. The rest may be smooth edges."""

Guess = tuple[list[str], dict[str, str]]
"""Patterns, and the files that they mean, each with the key of the image that it would belong to."""


def find_masks(root: Path, paths: Sequence[str]) -> list[str]:
    """Patterns that exclude the masks among the images under a root, and no other image."""
    keys = {path: _key(_stem(path)) for path in paths}
    for patterns, files in chain(_by_folder(keys), _by_word(keys), _by_extension(keys)):
        images = {key: path for path, key in keys.items() if path not in files}
        pairs = {path: images[key] for path, key in files.items() if key in images}
        if 2 * len(pairs) > len(files) and _are_masks(root, pairs, patterns):
            exceptions = _exceptions(root, [path for path in files if path not in pairs], pairs)
            return patterns + exceptions + find_masks(root, [path for path in paths if path not in files])
    return []


def masks_among(paths: Sequence[str], patterns: Sequence[str]) -> list[str]:
    """The paths that these patterns exclude, also by one of their folders."""
    excluded = Exclusions(patterns)
    return [path for path in paths if excluded.covers(path)] if patterns else []


def _by_folder(keys: dict[str, str]) -> Iterator[Guess]:
    """`masks/7.png` for `images/7.jpg`."""
    folders = {name for folder in set(map(dirname, keys)) for name in folder.split("/")}
    for name in sorted(filter(FOLDER.fullmatch, folders)):
        yield [literal(name)], {path: key for path, key in keys.items() if name in dirname(path).split("/")}


def _by_word(keys: dict[str, str]) -> Iterator[Guess]:
    """`7_mask.png`, `7_lesion_1.png` and `mask_7.png` for `7.png`."""
    endings = {path: found for path in keys if (found := ENDING.fullmatch(_stem(path)))}
    for word, _ in Counter(found[2] for found in endings.values()).most_common(MOST_WORDS):
        own = {path: found for path, found in endings.items() if found[2] == word}
        patterns = {f"*{word}{found[3][0]}{{number}}.*" if found[3] else f"*{word}.*" for found in own.values()}
        yield sorted(patterns), {path: _key(found[1]) for path, found in own.items()}
    beginnings = {path: found for path in keys if (found := BEGINNING.fullmatch(_stem(path)))}
    for word, _ in Counter(found[1] for found in beginnings.values()).most_common(MOST_WORDS):
        if KIND.match(word):
            yield [f"{word}*.*"], {path: keys[path] for path, found in beginnings.items() if found[1] == word}


def _by_extension(keys: dict[str, str]) -> Iterator[Guess]:
    """`7.png` for `7.jpg` in the same folder."""
    for extension in LOSSLESS:
        if own := [path for path in keys if path.lower().endswith(extension)]:
            others = {path.rpartition(".")[0] for path in keys.keys() - own}
            yield [f"*{extension}"], {path: keys[path] if path.rpartition(".")[0] in others else "/" for path in own}


def _are_masks(root: Path, pairs: dict[str, str], patterns: Sequence[str]) -> bool:
    """Whether these files have a few flat colours, although their images do not."""
    sample = list(pairs)[:: -(-len(pairs) // SAMPLE)]
    are_flat = NOT_FLAT in patterns or all(_is_flat(root / mask) for mask in sample)
    return are_flat and 2 * sum(_is_flat(root / pairs[mask]) for mask in sample) < len(sample)


def _exceptions(root: Path, unpaired: Sequence[str], pairs: dict[str, str]) -> list[str]:
    """Patterns that keep the files without an image of their own, unless they look like masks too."""
    with_masks = set(map(dirname, pairs))
    elsewhere = {dirname(path): path for path in unpaired if dirname(path) not in {*with_masks, ""}}
    kept = [f"{literal(folder)}/*" for folder, path in elsewhere.items() if not _is_flat(root / path)]
    kept += [literal(path) for path in unpaired if dirname(path) in with_masks and not _is_flat(root / path)]
    return [f"!{pattern}" for pattern in kept]


def _is_flat(path: Path) -> bool:
    try:
        image = image_files.decode(path, image_files.read(path))
    except DataError:
        return False
    pixels = np.asarray(image.resize((SIDE, SIDE), Image.Resampling.NEAREST)).reshape(-1, 3)
    counts = np.sort(np.unique(pixels, axis=0, return_counts=True)[1])
    return bool(counts[-COLOURS:].sum() >= FILLED * len(pixels))


def _key(stem: str) -> str:
    """What the names of an image and of its mask have in common."""
    return KIND.sub("", stem).strip(" _.-")


def _stem(path: str) -> str:
    name = path.rpartition("/")[2].lower()
    return name.rpartition(".")[0] or name
