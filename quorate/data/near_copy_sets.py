"""Finds the near copies that pixels show, such as the frames of a video or a mirrored picture, before a split is made.

Two images of one class are near copies if their outlines are very alike, and far more alike than each is to the crowd
around it. So pictures that all resemble each other, as X-rays do, are none. Neither are the frames of a long and still
video, which are a crowd themselves. After the training, `_near_copies` therefore searches for what has remained.
"""

from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np
import numpy.typing as npt

from quorate.data.disjoint_sets import DisjointSets
from quorate.data.images import Images, Indices, Mask
from quorate.data.path_list import PathList
from quorate.data.thumbnails import _OUTLINE_SIDE, Thumbnails

NEAR, CLOSER, CROWD = 0.8, 0.4, 24
"""A near copy has this correlation, and at most this share of the distance to the 24th closest image."""

NEAR_IN_SERIES, CLOSER_IN_SERIES = 0.7, 0.6
"""The same if most images have a near copy. They then come in series, and a missed link would cut one in two."""

FLAT = 3
"""An outline whose standard deviation is below so many levels shows nothing."""

BLOCK = 2048
"""Only so many neighbours by class and name are compared with each other, so the time is linear."""

LENGTH = 2048
"""Outlines are whole numbers in vectors of this length. Their products are exact, so all machines agree."""

Matrix = npt.NDArray[np.float32]


def with_near_copies(
    images: Images, cache: Path, sides: Mapping[str, Hashable], sources: Sequence[Hashable] = ()
) -> Images:
    """Return images that come `with_copies`, with one key in `copies` for each set of near copies.

    Images with a group are left alone: a few chance likenesses would chain all patients together.
    sides: by content, where an earlier run had an image. Two that it has parted are not joined, so they stay there.
    sources: where each image comes from, if only those of one source are joined. None goes with every source.
    """
    sets = DisjointSets()
    for block, likeness in compared_blocks(images, cache, fewest=CROWD + 1):
        for one, other in block[near_pairs(likeness, images.labels[block])].tolist():
            are_parted = len({sides.get(images.contents[i]) for i in (one, other)} - {None}) > 1
            are_foreign = bool(sources) and len({sources[one], sources[other]} - {None}) > 1
            if not (are_parted or are_foreign):
                sets.join(images.copies[one], images.copies[other])
    return replace(images, copies=tuple(map(sets.root, images.copies)))


def compared_blocks(images: Images, cache: Path, *, fewest: int) -> Iterator[tuple[Indices, Matrix]]:
    """Yield the images without a group in blocks, each with the likeness of its pairs; none if they are too few."""
    compared = _compared(images)
    if len(compared) < fewest:
        return
    thumbnails = Thumbnails(cache)
    files = PathList(images.paths).strings
    for block in np.array_split(compared, -(-len(compared) // BLOCK)):
        outlines = thumbnails.outlines({images.contents[i]: files[i] for i in block})
        yield block, _likeness(b"".join(outlines.get(images.contents[i], bytes(_OUTLINE_SIDE**2)) for i in block))


def _compared(images: Images) -> Indices:
    """One image of each set of copies that has no group, in the order of the classes."""
    first: dict[str, int] = {}
    for i, key in enumerate(images.copies):
        if not (images.groups and images.groups[i]):
            first.setdefault(key, i)
    found = np.fromiter(first.values(), np.int64)
    return found[np.argsort(images.labels[found], kind="stable")]


def _likeness(outlines: bytes) -> Matrix:
    """The correlation of each two outlines, if one may be mirrored and turned by right angles. A flat one has 0."""
    grey = np.frombuffer(outlines, np.uint8).reshape(-1, _OUTLINE_SIDE, _OUTLINE_SIDE).astype(np.float64)
    grey -= grey.mean(axis=(1, 2), keepdims=True)
    lengths = np.linalg.norm(grey, axis=(1, 2), keepdims=True)
    lengths[lengths < FLAT * _OUTLINE_SIDE] = np.inf
    grey = (grey * LENGTH / lengths).round().astype(np.float32)
    rows = grey.reshape(len(grey), -1)
    best = np.zeros((len(grey),) * 2, np.float32)
    for side in (grey, grey.mT):
        for turned in (side, side[:, ::-1], side[:, :, ::-1], side[:, ::-1, ::-1]):
            np.maximum(best, turned.reshape(rows.shape) @ rows.T, out=best)
    return best / np.float32(LENGTH**2)


def _crowd(likeness: Matrix, labels: Indices) -> Matrix:
    """How alike each image is to the crowd around it.

    Half of its class is a crowd too. Otherwise a small class of round cells would pass for copies of one picture.
    """
    crowd = np.partition(likeness, -CROWD - 1)[:, -CROWD - 1]
    for label in np.unique(labels):
        own = np.flatnonzero(labels == label)
        in_class = np.sort(likeness[np.ix_(own, own)])[:, -(len(own) // 2) - 1]
        crowd[own] = np.maximum(crowd[own], in_class)
    return crowd


def near_pairs(likeness: Matrix, labels: Indices) -> Indices:
    """The places of each two images that are near copies: (pairs, 2).

    Look-alikes, such as handwritten digits, can chain a whole class together. A fold would then lack that class. So the
    limits for series hold only if their sets are smaller than a crowd, and no set may have over half of its class.
    """
    crowd = _crowd(likeness, labels)[:, None]
    may_pair = (labels[:, None] == labels) & ~np.eye(len(labels), dtype=np.bool_)

    def links(near: float, closer: float) -> Mask:
        stands_out = (likeness >= near) & (1 - likeness < closer * (1 - crowd))
        return np.asarray(stands_out & stands_out.T & may_pair)

    found = links(NEAR, CLOSER)
    half_of_class = (labels[:, None] == labels).sum(axis=1) / 2
    if found.any(axis=1).mean() > 0.5:
        in_series = links(NEAR_IN_SERIES, CLOSER_IN_SERIES)
        sizes = _set_sizes(in_series)
        are_look_alikes = (sizes > np.maximum(1, half_of_class)).any() or (sizes > CROWD).mean() > 0.5
        found = found if are_look_alikes else in_series
    return np.argwhere(np.triu(found) & (_set_sizes(found) <= half_of_class))


def _set_sizes(links: Mask) -> Indices:
    """For each image, how many the links chain it to, with itself."""
    sets = DisjointSets((str(one), str(other)) for one, other in np.argwhere(np.triu(links)).tolist())
    _, numbers, sizes = np.unique(
        [sets.root(str(i)) for i in range(len(links))], return_inverse=True, return_counts=True
    )
    return sizes[numbers]
