"""Finds copies among images, also those that were saved again in another quality, format or size.

Sorting by sketches brings likely copies together, in time that grows about linearly. Only these are compared.

Small or nearly flat pictures that were compressed again are missed. Pictures that differ only in what a thumbnail does
not show, such as a tiny defect, count as copies. All copies are still used, and stay with their owners.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import numpy as np

from quorate.data.disjoint_sets import DisjointSets
from quorate.data.image_contents import with_contents
from quorate.data.images import Images
from quorate.data.path_list import PathList
from quorate.data.thumbnails import Plane, Thumbnails, brightness, colour, halved

CORRELATION = 0.999
"""The least correlation of two copies at 32 x 32 grey pixels."""

NOISE, DEVIATIONS, EDGE_SHARE = 4, 3, 0.25
"""How much a pixel of a thumbnail may differ between copies. These add up: levels of 255; standard deviations of all
differences, for compression; and a share of the contrast around the pixel, because scaling blurs edges."""

COLOUR_NOISE = 8
"""The levels by which Cb and Cr may differ."""

NEIGHBOURS = 4
"""Each image is paired with so many that follow it in each order of the sketches."""

MOST_BITS = 32
"""Bits in which the sketches of copies may differ. At a correlation of 0.999 about 15 do."""

MOST_MISSES = 8
"""Failed comparisons after which an image is left alone, so that a crowd of similar images takes linear time."""


def with_copies(images: Images, cache: Path) -> Images:
    """The images with their `copies`, unless they are pinned. Decodes each file that the cache does not know."""
    if images.copies or images.is_pinned:
        return images
    images = with_contents(images)
    sets = copy_sets(dict(zip(images.contents, PathList(images.paths).strings, strict=True)), Thumbnails(cache))
    return replace(images, copies=tuple(map(sets.root, images.contents)))


def are_copies(one: bytes, other: bytes) -> bool:
    """Whether two thumbnails show the same picture. Flat ones show none."""
    first, second = brightness(one), brightness(other)
    return bool(
        _correlate(halved(first), halved(second))
        and np.abs(colour(one) - colour(other)).max() <= COLOUR_NOISE
        and _differ_evenly(first, second)
    )


def copy_sets(files: Mapping[str, str], thumbnails: Thumbnails) -> DisjointSets:
    """The sets of contents that show the same picture. files: by content."""
    pairs = _candidates(thumbnails.sketches(files))
    pixels = thumbnails.pixels({content: files[content] for pair in pairs for content in pair})
    sets, misses = DisjointSets(), Counter[str]()
    for one, other in pairs:
        if max(misses[one], misses[other]) >= MOST_MISSES or sets.root(one) == sets.root(other):
            continue
        if one in pixels and other in pixels and are_copies(pixels[one], pixels[other]):
            sets.join(one, other)
        else:
            misses.update((one, other))
    return sets


def _candidates(sketches: Mapping[str, bytes]) -> list[tuple[str, str]]:
    """Pairs of contents with close sketches, the closest first. Each 64 bits of the sketches give one order."""
    if len(sketches) < 2:
        return []
    contents = sorted(sketches)
    words = np.frombuffer(b"".join(sketches[c] for c in contents), "<u8").reshape(len(contents), -1)
    found = []
    for column in words.T:
        order = np.argsort(column, kind="stable")
        ordered = words[order]
        for step in range(1, NEIGHBOURS + 1):
            bits = np.bitwise_count(ordered[:-step] ^ ordered[step:]).sum(axis=1, dtype=np.int64)
            close = np.flatnonzero(bits <= MOST_BITS)
            found.append(np.stack([bits[close], *np.sort([order[close], order[close + step]], axis=0)], axis=1))
    return [(contents[i], contents[j]) for _, i, j in np.unique(np.concatenate(found), axis=0).tolist()]


def _correlate(one: Plane, other: Plane) -> bool:
    """Whether the correlation is above CORRELATION. The sums are exact, so all machines agree."""
    x, y = (len(one) * row.astype(np.int64) - row.sum() for row in (one, other))
    return int(x @ y) > CORRELATION * float(np.sqrt(float(x @ x) * float(y @ y)))


def _differ_evenly(one: Plane, other: Plane) -> bool:
    """Whether no spot stands out, as a defect would."""
    difference, contrast = one - other, np.minimum(_contrast(one), _contrast(other))
    return bool((np.abs(difference) <= NOISE + DEVIATIONS * difference.std() + EDGE_SHARE * contrast).all())


def _contrast(plane: Plane) -> Plane:
    """The range of the three by three pixels around each pixel."""
    padded, side = np.pad(plane, 1, mode="edge"), len(plane)
    contrast: Plane = np.ptp([padded[y : y + side, x : x + side] for y in range(3) for x in range(3)], axis=0)
    return contrast
