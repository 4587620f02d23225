"""Finds the pictures that look like copies of each other, such as the frames of a video, to ask their owner about them.

Different pictures can have one outline, as the cells of a solar panel do. So likeness counts only with one of three
signs: a picture that was saved again, a burst of frames that hardly differ, or a near copy for most of the pictures.
A few videos with much motion among many photographs show none of these, and are missed.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np

from quorate.data.disjoint_sets import DisjointSets
from quorate.data.image_copies import with_copies
from quorate.data.images import Images, Indices
from quorate.data.near_copy_sets import CROWD, Matrix, compared_blocks, near_pairs

STILL, BURST = 0.01, 5
"""A burst has so many frames, with at most this share of the usual distance between pictures from one to the next."""

MOVING = 0.05
"""That share for the other frames of its video."""

MOST = 2 / 3
"""If this share of the pictures has a near copy, they come in series. Different solar cells have reached a half."""

Pair = tuple[str, str]


def with_look_alikes(images: Images, cache: Path) -> Images:
    """Return the images with one key in `copies` for each set that looks alike.

    An image with a group is joined only with its exact copies, and those that were saved again.
    """
    images = with_copies(images, cache)
    still, moving, near = list[Pair](), list[Pair](), list[Pair]()
    compared = 0
    for block, likeness in compared_blocks(images, cache, fewest=2):
        keys = [images.copies[i] for i in block]
        still += _named(keys, _close_pairs(likeness, STILL))
        moving += _named(keys, _close_pairs(likeness, MOVING))
        near += _named(keys, near_pairs(likeness, images.labels[block])) if len(block) > CROWD else ()
        compared += len(block)
    sets = DisjointSets([*moving, *near])
    signs = {*_saved_again(images), *_in_bursts(still)}
    if len(in_series := _members([*moving, *near])) > MOST * compared:
        signs |= in_series
    alike = set(map(sets.root, signs))
    return replace(images, copies=tuple(root if (root := sets.root(key)) in alike else key for key in images.copies))


def _close_pairs(likeness: Matrix, share: float) -> Indices:
    """The pairs whose distance is below this share of the usual one. A video may have most of a block: (pairs, 2)."""
    usual = 1 - np.quantile(likeness, 0.25, axis=1)
    return np.argwhere(np.triu(1 - likeness < share * np.minimum.outer(usual, usual), 1))


def _named(keys: Sequence[str], pairs: Indices) -> Iterator[Pair]:
    return ((keys[one], keys[other]) for one, other in pairs.tolist())


def _members(pairs: Iterable[Pair]) -> set[str]:
    return {key for pair in pairs for key in pair}


def _saved_again(images: Images) -> Iterator[str]:
    """Yield the keys that different files have."""
    files = Counter(key for key, _ in set(zip(images.copies, images.contents, strict=False)))
    return (key for key, count in files.items() if count > 1)


def _in_bursts(pairs: Sequence[Pair]) -> Iterator[str]:
    """Yield a key of each burst."""
    sizes = Counter(map(DisjointSets(pairs).root, _members(pairs)))
    return (key for key, size in sizes.items() if size >= BURST)
