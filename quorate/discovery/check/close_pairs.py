"""Finds the most alike images that could be on both sides of the split, in a sample of bounded size.

Frames, slices and variants of one picture tend to have neighbouring names, so the sample consists mostly of runs of
neighbours. Two signs show that images are not independent: neighbours are much more alike than strangers of the same
class and owner, or many images have a near copy. The same images give the same result.
"""

import os
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, islice, pairwise, zip_longest
from random import Random

import numpy as np
import numpy.typing as npt
from PIL import Image

from quorate.data import thumbnails
from quorate.data.image_copies import are_copies
from quorate.data.images import Images
from quorate.data.multimaps import lists_by_key
from quorate.data.path_list import PathList
from quorate.data.splitting.group_split import units_of
from quorate.pixels.previews import Previews
from quorate.schemas.alike_images import Pair, Search

MOST_FILES, MOST_WORK = 480, 200_000_000
"""The size of the sample: in files, and in their bytes and decoded pixels."""

RUN, RUNS = 6, 4
"""Neighbours in a run, and runs that are drawn together from one class and owner, as strangers for each other."""

FEWEST_STRANGERS, BEATEN = 8, 0.95
"""A neighbour stands out if it is more alike than this share of at least so many strangers."""

BY_SHAPES, BY_TONES = 1 / 3, 0.75
"""So many neighbours must stand out. By chance a tenth do at most. Tones also drift with the camera and the day."""

LONGEST_SERIES = 64
"""A series is at most so many files such as `17_0` and `17_1`. It is too short to drift, so its tones count fully."""

NEAR, CLOSER, CROWD, WITH_NEAR_COPY = 0.9, 0.25, 12, 0.1
"""A near copy has this likeness, and at most this share of the distance to the 12th closest image. This share of the
images must have one."""

FEWEST_SIGNS = 12
"""Fewer neighbours that stand out, or fewer images with a near copy, are no evidence."""

MAYBE_COPY = 0.99
"""From this likeness on, two images are tested for being copies."""

_NUMBER = re.compile(r"[0-9]+")
_BEFORE_LAST_NUMBER = re.compile(r"(.*[0-9][^0-9]+)[0-9]+[^0-9]*")

Matrix = npt.NDArray[np.float32]

SIDE = 16
"""Pixels a side at which shapes are compared."""

DECODED_SIDE = 2 * thumbnails.SIDE
"""A JPEG is decoded with at least so many pixels a side."""

BLACK, MARGIN = 12, 2
"""The brightest level that is black, and how many pixels beside it do not count either."""

QUANTILES = (0.05, 0.25, 0.5, 0.75, 0.95)
WEIGHTS = (1, 3, 3, 3)
"""Of brightness, the two planes of colour, and the steps between pixels, which vary less than the brightness."""


@dataclass(frozen=True)
class Look:
    """shapes: the grey picture in its 8 turns and mirror images, each of length 1. tones: its colours and texture.

    thumbnail: as in `thumbnails`.
    """

    shapes: npt.NDArray[np.float32]
    tones: npt.NDArray[np.float32]
    thumbnail: bytes


def look_at(image: Image.Image) -> Look:
    """The look of an RGB image of any size."""
    square = image.resize((thumbnails.SIDE,) * 2, Image.Resampling.BILINEAR).convert("YCbCr")
    grey, *colours = np.asarray(square, np.float32).transpose(2, 0, 1)
    small = grey.reshape(SIDE, len(grey) // SIDE, SIDE, -1).mean(axis=(1, 3)) - grey.mean()
    small /= np.linalg.norm(small) or 1
    shapes = [side[::down, ::right].ravel() for side in (small, small.T) for down in (1, -1) for right in (1, -1)]
    inside = _inside(grey)
    planes = np.sort([plane[inside] for plane in (grey, *colours, np.hypot(*np.gradient(grey)))])
    tones = planes[:, (np.array(QUANTILES) * planes.shape[1]).astype(int)] * np.array(WEIGHTS)[:, None]
    return Look(np.array(shapes, np.float32), tones.astype(np.float32).ravel(), thumbnails.packed(square))


def _inside(grey: npt.NDArray[np.float32]) -> npt.NDArray[np.bool_]:
    """The pixels that are not at or near black, with which tools fill the corners of a picture that they turn."""
    inside = grey > BLACK
    for lines in (inside, inside.T) * MARGIN:
        lines[1:] &= lines[:-1]
        lines[:-1] &= lines[1:]
    return inside if inside.mean() > 0.1 else np.ones_like(inside)


def closest_pairs(images: Images, count: int = 10) -> list[Pair]:
    """The most alike pairs first. No image is in two of them.

    The images of a pair are not in one group. If the data give a split, they are in different parts of it. Otherwise
    they are no copies, because Quorate's own split keeps copies together.
    """
    listing = _Listing(images)
    looks = _looks(images, listing.sample())
    if len(looks) < 2:
        return []
    sample = _Sample(listing, looks if images.parts else _without_copies(looks))
    search = Search(len(looks), *sample.evidence())
    return [
        Pair(images.paths[one], images.paths[other], likeness, search)
        for one, other, likeness in islice(sample.closest(), count)
    ]


class _Listing:
    """All images, by their positions in the data set. A stratum is the images of one class and owner."""

    def __init__(self, images: Images) -> None:
        self.images, self._random = images, Random(0)
        self.units = np.unique(units_of(images), return_inverse=True)[1]
        given = ["train" if part == "val" and images.is_val_added else part for part in images.parts]
        self.sides = np.unique(given, return_inverse=True)[1] if given else self.units
        self.strata = list(zip(images.clients or images.domains, images.labels.tolist(), strict=True))
        folders, names = zip(*map(os.path.split, PathList(images.paths).strings), strict=True)
        self.stems = [_natural(name.rpartition(".")[0] or name) for name in images.names or names]
        places = [""] * len(images) if given else folders  # a given split scatters neighbours over its folders
        self.by_folder = sorted(range(len(images)), key=lambda i: (self.strata[i], places[i], self.stems[i]))
        self.by_name = sorted(self.by_folder, key=self.stems.__getitem__)
        starts = [found[1] if (found := _BEFORE_LAST_NUMBER.fullmatch(stem)) else "" for stem in self.stems]
        sizes = Counter(starts)
        self.series = [start if 1 < sizes[start] <= LONGEST_SERIES else "" for start in starts]

    def can_part(self, one: npt.ArrayLike, other: npt.ArrayLike) -> npt.NDArray[np.bool_]:
        """Whether images could be on both sides of the split."""
        i, j = np.asarray(one, np.int64), np.asarray(other, np.int64)
        return np.asarray((self.units[i] != self.units[j]) & (self.sides[i] != self.sides[j]))

    def sample(self) -> Iterator[int]:
        """All images, some of them repeatedly, in an order of which each beginning is a useful sample."""
        in_series = self._batches([i for i in self.by_folder if self.series[i]])
        by_name = _chunks(self._shuffled_runs(self._at_borders(self.by_name)), 2 * RUN)
        anywhere = _chunks(self._random.sample(self.by_name, min(len(self.by_name), MOST_FILES)), RUN)
        turns = zip_longest(in_series, self._batches(self.by_folder), by_name, anywhere, fillvalue=list[int]())
        return chain.from_iterable(chain.from_iterable(turns))

    def neighbours(self, order: Sequence[int], among: dict[int, int]) -> list[tuple[int, int]]:
        """The pairs of one stratum among some images that follow each other in an order, and could be parted."""
        pairs = (pair for pair in pairwise(order) if pair[0] in among and pair[1] in among)
        return [(i, j) for i, j in pairs if self.strata[i] == self.strata[j] and self.can_part(i, j)]

    def _batches(self, order: list[int]) -> list[list[int]]:
        """Some runs of one stratum after the other."""
        strata = lists_by_key((self.strata[i], i) for i in self._at_borders(order))
        batches = [batch for own in strata.values() for batch in _chunks(self._shuffled_runs(own), RUNS * RUN)]
        return self._random.sample(batches, len(batches))

    def _at_borders(self, order: list[int]) -> list[int]:
        """The images that could be parted from the one before or after them."""
        borders = self.can_part(order[:-1], order[1:])
        return [order[i] for i in np.flatnonzero(np.append(borders, False) | np.append(False, borders))]

    def _shuffled_runs(self, order: list[int]) -> list[int]:
        runs = _chunks(order, RUN)
        return list(chain.from_iterable(self._random.sample(runs, len(runs))))


class _Sample:
    """The images that were looked at, compared with each other. Rows and columns are in the order of `looks`."""

    def __init__(self, listing: _Listing, looks: dict[int, Look]) -> None:
        self._listing, self._images = listing, np.array(list(looks))
        self._rows = {image: row for row, image in enumerate(looks)}
        shapes, tones = np.array([x.shapes for x in looks.values()]), np.array([x.tones for x in looks.values()])
        self._shapes: Matrix = np.max([turned @ shapes[:, 0].T for turned in shapes.transpose(1, 0, 2)], axis=0)
        self._tones: Matrix = np.array([-np.abs(tones - own).sum(axis=1) for own in tones])
        self._can_part = listing.can_part(self._images[:, None], self._images)
        self._places = np.argsort(listing.by_folder)[self._images]

    def closest(self) -> Iterator[tuple[int, int, float]]:
        """Pairs of images with their likeness, which falls."""
        left = np.where(self._can_part, self._shapes, -np.inf)
        while np.isfinite(best := left.max()):
            rows = sorted(divmod(int(left.argmax()), len(left)), key=self._places.__getitem__)
            left[rows], left[:, rows] = -np.inf, -np.inf
            yield int(self._images[rows[0]]), int(self._images[rows[1]]), min(1.0, float(best))

    def evidence(self) -> tuple[str, tuple[tuple[int, int], ...]]:
        """The first sign that the images are not independent, and the pairs that show it, the most alike first."""
        listing, stems, series = self._listing, self._listing.stems, self._listing.series
        namesakes = [(i, j) for i, j in listing.neighbours(listing.by_name, self._rows) if stems[i] == stems[j]]
        neighbours = listing.neighbours(listing.by_folder, self._rows)
        in_series = [(i, j) for i, j in neighbours if series[i] and series[i] == series[j]]
        signs = {
            "alike namesakes": self._standing_out(namesakes),
            "alike series": self._standing_out(in_series, BY_SHAPES),
            "alike neighbours": self._standing_out(neighbours),
            "near copies": self._near_copies(),
        }
        for sign, pairs in signs.items():
            if pairs:
                return sign, tuple(sorted(pairs, key=lambda own: -self._shapes[self._rows[own[0]], self._rows[own[1]]]))
        return "", ()

    def _standing_out(self, pairs: Sequence[tuple[int, int]], by_tones: float = BY_TONES) -> list[tuple[int, int]]:
        """The pairs that are more alike than strangers, if chance does not explain their number."""
        strata = np.unique([repr(self._listing.strata[i]) for i in self._rows], return_inverse=True)[1]
        units = self._listing.units[self._images]
        are_strangers = (strata[:, None] == strata) & (np.abs(self._places[:, None] - self._places) > RUN)
        are_strangers &= units[:, None] != units
        rows = {(i, j): (self._rows[i], self._rows[j]) for i, j in pairs}
        rows = {pair: own for pair, own in rows.items() if are_strangers[own[0]].sum() >= FEWEST_STRANGERS}
        for likeness, share in ((self._shapes, BY_SHAPES), (self._tones, by_tones)):
            found = [pair for pair, (i, j) in rows.items() if _beats(likeness[i], j, are_strangers[i])]
            if len(found) >= max(FEWEST_SIGNS, share * len(rows)):
                return found
        return []

    def _near_copies(self) -> list[tuple[int, int]]:
        """Images with their near copies, if there are many."""
        if len(self._images) <= 2 * CROWD:
            return []
        others = np.where(self._can_part, self._shapes, -1)
        best, crowd = others.max(axis=1), np.sort(self._shapes)[:, -CROWD - 1]
        rows = np.flatnonzero((best >= NEAR) & (1 - best < CLOSER * (1 - crowd)) & (crowd < MAYBE_COPY))
        if len(rows) < max(FEWEST_SIGNS, WITH_NEAR_COPY * len(others)):
            return []
        return [(int(self._images[row]), int(self._images[others[row].argmax()])) for row in rows]


def _beats(likeness: Matrix, mate: int, are_strangers: npt.NDArray[np.bool_]) -> bool:
    """Whether an image is more like its mate than like nearly all strangers. likeness: its row."""
    is_beaten = likeness[are_strangers] < likeness[mate]
    return bool(is_beaten.sum() >= BEATEN * (len(is_beaten) - are_strangers[mate]))


def _looks(images: Images, order: Iterator[int]) -> dict[int, Look]:
    """The looks of the first readable images, as far as the bounds allow."""
    previews, looks = Previews(MOST_WORK), dict[int, Look | None]()
    for i in order:
        if len(looks) >= MOST_FILES or previews.is_spent:
            break
        if i not in looks:
            image = previews.read(images.paths[i], DECODED_SIDE)
            looks[i] = look_at(image) if image else None
    return {i: look for i, look in looks.items() if look}


def _without_copies(looks: dict[int, Look]) -> dict[int, Look]:
    """Without the images that are a copy of the most alike one before them."""
    own = list(looks.values())
    shapes = np.array([look.shapes[0] for look in own])
    earlier = np.tril(shapes @ shapes.T, -1)
    return {
        i: look
        for (i, look), row in zip(looks.items(), earlier, strict=True)
        if row.max() < MAYBE_COPY or not are_copies(look.thumbnail, own[row.argmax()].thumbnail)
    }


def _natural(name: str) -> str:
    """A key by which `a2` comes before `a10`."""
    return _NUMBER.sub(lambda number: number[0].zfill(20), name)


def _chunks(items: list[int], size: int) -> list[list[int]]:
    return [items[start : start + size] for start in range(0, len(items), size)]
