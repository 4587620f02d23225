"""The images of a data set: their files, classes and domains, and clients and a split if the data set has them.

The package `reading` builds them.
"""

import gc
import os
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Literal, NamedTuple

import numpy as np
import numpy.typing as npt

from quorate.data._opened_once import remembered
from quorate.data.findings import Finding
from quorate.data.path_list import PathList
from quorate.data.plain_headers import plain_header
from quorate.data.selection import ACTIVE
from quorate.pixels import image_files
from quorate.schemas.collected_errors import ErrorCollector, is_skipping, raise_or_skip
from quorate.schemas.errors import DataError
from quorate.schemas.names import alike, difference, normalise_name, reading
from quorate.schemas.objective import Objective

Indices = npt.NDArray[np.int64]
"""Positions in an Images, int64."""

Mask = npt.NDArray[np.bool_]
"""One value for each image."""

OnUnreadable = Literal["fail", "skip"]
"""What to do about a file that is not an image: refuse the data set, or leave the file out and count it."""

Part = Literal["train", "val", "test"]
"""What an image is for."""

NO_DOMAIN = "all"
"""The domain of all images in a data set without domains."""

NO_CLASS = -1
"""The label of an image that has captions, or none of several labels."""

UNREADABLE_HINT = "repair the file, or leave such files out: data.params.on_unreadable: skip"

_PER_IMAGE = (
    "domains", "clients", "parts", "groups", "texts", "unknown", "names", "contents", "stamps", "copies", "corrected",
    "selection", "near_copies", "pictures",
)  # fmt: skip


@dataclass(frozen=True)
class Images:
    """N image files. labels: int64 (N,), indices into classes; domains: one name per image.

    clients, parts: the owner of each image and what it is for, if the data set says so; else empty.
    groups: the group of each image, or empty. The usual split keeps a group together: variants of one drawing, say.
    group_spellings: other names of the groups, by which the records of earlier runs may know them.
    skipped: files that were left out because they cannot be read. They are not moved.
    unusable: sentences on the files and rows that a site at the level `noise` has passed over.
    ignored: the number of files and folders that do not belong to the data. notes: sentences on how the data were read.
    warnings: sentences on what may be wrong with that. findings: both with their kinds; not in a stored list.
    splits: domains with the name of a part of a split, e.g. `test`. They may be either.
    texts: all labels or all captions of each image, unless the objective is `single_label`. `labels` then only serves
    to divide the images.
    unknown: for each image the labels of which the data do not say whether it has them; empty if there are none.
    recorded: all labels that have a column, also those that no image has. Any other label is unknown for all images.
    Empty if a label that the data never name is absent, as in a list of labels. `label_matrix` applies both.
    names: the original name of each file, if the data set is not in their order.
    contents, stamps: a hash of each file, and a sign of its last change. Empty until `image_contents` adds them.
    pictures: a hash of each image's pixels; blank if it cannot be decoded. Empty until `pictures` adds them.
    copies: a key for each image, which is the same for copies of one picture. Empty until `image_copies` adds them.
    near_copies: the same for sets of near copies, if the sides of the images are fixed. Otherwise `copies` has these.
    is_val_added: the data give a split, but Quorate chose its validation images.
    is_pinned: results on these images are stored or published, so they are divided as they were then: copies do not
    count, and groups only in the stratified split of each client.
    corrected: whether a review has changed the labels of each image; empty if it has changed none.
    dropped: how many images of the whole data set it has left out. dropped_from_training: those of them that a given
    split keeps out of the test. has_uncounted_review: the labels come from a review whose changes are not on record.
    selection: how each image came to be labelled (see `selection`); empty if the data do not say.
    """

    paths: Sequence[Path]
    labels: Indices
    domains: tuple[str, ...]
    classes: tuple[str, ...]
    clients: tuple[str, ...] = ()
    parts: tuple[Part, ...] = ()
    groups: tuple[str, ...] = ()
    skipped: tuple[Path, ...] = ()
    ignored: int = 0
    notes: tuple[str, ...] = ()
    splits: tuple[str, ...] = ()
    objective: Objective = "single_label"
    texts: tuple[tuple[str, ...], ...] = ()
    names: tuple[str, ...] = ()
    contents: tuple[str, ...] = ()
    stamps: tuple[str, ...] = ()
    copies: tuple[str, ...] = ()
    near_copies: tuple[str, ...] = ()
    is_val_added: bool = False
    is_pinned: bool = False
    warnings: tuple[str, ...] = ()
    group_spellings: Mapping[str, Sequence[str]] | None = None
    findings: tuple[Finding, ...] = field(default=(), compare=False, repr=False)
    unknown: tuple[tuple[str, ...], ...] = ()
    recorded: tuple[str, ...] = ()
    corrected: tuple[bool, ...] = ()
    dropped: int = 0
    dropped_from_training: int = 0
    has_uncounted_review: bool = False
    selection: tuple[str, ...] = ()
    pictures: tuple[str, ...] = ()
    unusable: tuple[str, ...] = ()

    def __len__(self) -> int:
        return len(self.paths)

    @property
    def has_chosen(self) -> bool:
        """Whether a model chose some of the images for labelling."""
        return ACTIVE in self.selection

    @property
    def may_test(self) -> Mask:
        """For each image, whether it may test, validate and calibrate. One that a model chose may only train."""
        return np.array(self.selection) != ACTIVE if self.selection else np.ones(len(self), dtype=np.bool_)

    def with_findings(self, *findings: Finding) -> "Images":
        """The images with further findings, whose sentences are added to `notes` and `warnings`."""
        notes = (*self.notes, *(str(own) for own in findings if own.level != "warning"))
        warnings = (*self.warnings, *(str(own) for own in findings if own.level == "warning"))
        return replace(self, findings=(*self.findings, *findings), notes=notes, warnings=warnings)

    def take(self, indices: Indices) -> "Images":
        """Only these images, in this order. The classes stay."""
        return replace(self.keeping(indices), skipped=(), ignored=0, notes=(), splits=(), warnings=(), findings=())

    def keeping(self, indices: Indices) -> "Images":
        """As `take`, but still the whole data set: what was found when it was read stays too."""
        chosen = np.asarray(indices, dtype=np.int64).tolist()
        per_image: dict[str, Any] = {name: getattr(self, name) for name in _PER_IMAGE}
        per_image |= {name: tuple([values[i] for i in chosen]) for name, values in per_image.items() if values}
        paths = self.paths.strings if isinstance(self.paths, PathList) else self.paths
        return replace(self, paths=PathList([paths[i] for i in chosen]), labels=self.labels[indices], **per_image)

    def class_counts(self) -> Indices:
        """The number of images of each class."""
        if self.objective == "single_label":
            return np.bincount(self.labels, minlength=len(self.classes))
        counts = Counter(name for names in self.texts for name in names)
        return np.array([counts[name] for name in self.classes], dtype=np.int64)


class ListedImage(NamedTuple):
    """One image as a data set lists it. client, part: given for all images of a data set, or for none.

    at: where it is listed, as the beginning of an error message. name: of the original file, if `path` is a copy.
    group: its patient, part or video, if that is known.
    """

    domain: str
    label: str
    path: Path
    client: str | None = None
    part: Part | None = None
    at: str = ""
    name: str = ""
    group: str = ""


def listing_order(image: ListedImage) -> tuple[str, str, str]:
    """Sorts by domain, class and path. Paths sort like Path objects, folder by folder, but much faster."""
    return image.domain, image.label, str(image.path).replace(os.sep, "\0")


@contextmanager
def without_garbage_collection() -> Iterator[None]:
    """Listed images have no reference cycles, but looking for them takes a third of the time for a million."""
    enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if enabled:
            gc.enable()


def build_images(listed: Sequence[ListedImage], skipped: Sequence[Path] = ()) -> Images:
    """The Images of at least one listed image, sorted by domain and class, with one spelling for each name.

    Raises DataError for classes, domains or clients whose names read the same.
    """
    labels = spellings("classes", (image.label for image in listed))
    domains = spellings("domains", (image.domain for image in listed))
    clients = spellings("owners", (image.client for image in listed if image.client is not None))
    classes = tuple(sorted(set(labels.values())))
    index = {label: classes.index(spelled) for label, spelled in labels.items()}
    listed = sorted(listed, key=lambda image: (domains[image.domain], labels[image.label]))
    return Images(
        paths=tuple(image.path for image in listed),
        labels=np.array([index[image.label] for image in listed], dtype=np.int64),
        domains=tuple(domains[image.domain] for image in listed),
        classes=classes,
        clients=tuple(clients[image.client] for image in listed if image.client is not None),
        parts=tuple(image.part for image in listed if image.part is not None),
        groups=tuple(reading(image.group) for image in listed) if any(image.group for image in listed) else (),
        skipped=tuple(skipped),
        names=tuple(image.name for image in listed) if all(image.name for image in listed) else (),
    )


def spellings(kind: str, names: Iterable[str]) -> dict[str, str]:
    """The normalised spelling of each name. Raises DataError for two that still read the same."""
    spelled = {name: normalise_name(name) for name in set(names)}
    if clash := alike(spelled.values()):
        reason = "CLIP reads lower case and cannot tell them apart" if kind == "classes" else "they read the same"
        message = "{} {!r} and {!r} differ in {} only".format(kind, *clash, difference(*clash))
        raise_or_skip(DataError(message, hint=f"{reason}; use one spelling for both"))
        first = {reading(name): name for name in sorted(spelled.values(), reverse=True)}
        return {name: first[reading(own)] for name, own in spelled.items()}
    return spelled


def check_files(
    listed: Sequence[ListedImage], source: Path, on_unreadable: OnUnreadable
) -> tuple[list[ListedImage], list[Path]]:
    """The listed images whose files can be read, and the files that were left out. source: what lists them.

    `fail` reads only the beginning of each file; `skip` decodes it. Raises DataError for an unreadable file, or with
    `skip` if none is readable.
    """
    readable, skipped, errors = [], [], ErrorCollector()
    for image in listed:
        errors.raise_if_enough()
        try:
            (_check_header if on_unreadable == "fail" else _check_pixels)(image.path)
            readable.append(image)
        except DataError as e:
            if on_unreadable == "fail" and not is_skipping():
                errors.add(DataError(f"{image.at}{e.message}", hint=e.hint or UNREADABLE_HINT))
            else:
                skipped.append(image.path)
    errors.raise_errors()
    if not readable:
        example = f": {why_unreadable(skipped[0])}" if skipped else ""
        raise DataError(f"{source}: none of {len(listed)} files can be read as an image{example}")
    return readable, skipped


@remembered
def _check_header(path: Path) -> None:
    if plain_header(path) is None:
        image_files.check_header(path)


@remembered
def _check_pixels(path: Path) -> None:
    image_files.decode(path, image_files.read(path))


def why_unreadable(path: Path) -> str:
    """The error that reading an image gives, with its hint."""
    try:
        image_files.decode(path, image_files.read(path))
    except DataError as e:
        return str(e)
    return f"cannot read {path}"
