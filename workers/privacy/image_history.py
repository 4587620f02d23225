"""Remembers which images a site had in its last runs, and says how those of a new run differ.

Each version is a text file in the site's private folder, with one line for each image. The lines hold hashes of files,
so they never leave the site.
"""

import hmac
import json
import os
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import NamedTuple, Self

import numpy as np
import structlog

from quorate.data.image_contents import short_hash
from quorate.data.images import Indices
from quorate.data.splitting.owners import Owner, Owners
from quorate.infra.disk.file_status import matching
from quorate.infra.disk.files import read_whole, write_whole
from quorate.learning.linear.cca import SET_ASIDE
from quorate.schemas.image_changes import KEPT_VERSIONS, ImageChanges
from quorate.schemas.splits import FOLDS

FOLDER = ".images"
LARGEST = 2**30
"""Bytes of the largest version that is read."""

UNTRAINED = -1
WITHOUT_FOLD = FOLDS

log = structlog.get_logger()


class Row(NamedTuple):
    """An image. content, name, captions: hashes. fold: its number, WITHOUT_FOLD or UNTRAINED."""

    content: str
    name: str
    fold: int
    validates: bool
    labels: tuple[str, ...]
    captions: str

    @classmethod
    def parse(cls, line: str) -> Self:
        """Read a line of a version."""
        content, _, rest = line.partition("\t")
        name, fold, validates, labels, captions = json.loads(rest)
        return cls(content, name, fold, validates, tuple(labels), captions)

    def __str__(self) -> str:
        return f"{self.content}\t{json.dumps(self[1:])}"


@dataclass(frozen=True)
class Version:
    """The images of a site in one run, as the sorted lines of their rows."""

    lines: list[str]

    @classmethod
    def of(cls, owners: Owners) -> Self:
        """Return the version that these owners train on."""
        return cls(sorted(str(row) for owner in owners.clients.values() for row in _rows(owner)))

    @cached_property
    def data(self) -> bytes:
        """The content of its file."""
        return "\n".join(self.lines).encode()

    @cached_property
    def contents(self) -> set[str]:
        """The hashes of all its images."""
        return {line.partition("\t")[0] for line in self.lines}

    @cached_property
    def has_folds(self) -> bool:
        """Whether its run cross-validates."""
        return any(0 <= Row.parse(line).fold < FOLDS for line in self.lines)

    def digest(self, secret: bytes) -> str:
        """Return its `Digests.version`."""
        return hmac.digest(secret, self.data, "sha256").hex()[:16]

    def rows_not_in(self, other: "Version") -> list[Row]:
        """Return the rows that the other version lacks."""
        return [Row.parse(line) for line in (Counter(self.lines) - Counter(other.lines)).elements()]


def validation_images(owner: Owner) -> Indices:
    """Return the images that `cca.with_validation` validates with."""
    return owner.parts.val if len(owner.parts.val) else owner.parts.train[::SET_ASIDE]


def _rows(owner: Owner) -> Iterator[Row]:
    images = owner.images
    has_captions = images.objective == "captions"
    folds = np.full(len(images), UNTRAINED)
    folds[owner.parts.train] = WITHOUT_FOLD
    for number, members in enumerate(owner.parts.whole_folds):
        folds[members] = number
    validating = set(validation_images(owner).tolist()) if has_captions else set()
    for i, path in enumerate(images.paths):
        name = short_hash(os.fsencode(f"{path.parent.name}/{path.stem}"))
        texts = tuple(sorted(images.texts[i])) if images.texts else (images.classes[images.labels[i]],)
        captions = short_hash(json.dumps(texts).encode()) if has_captions else ""
        yield Row(images.contents[i], name, int(folds[i]), i in validating, () if has_captions else texts, captions)


# --- the versions on disk


def changes_since_earlier_runs(
    private: Path, secret: bytes, now: Version, *, has_labels: bool
) -> dict[str, ImageChanges]:
    """Keep a version, and compare it with the others by their digests. has_labels: an image may have several."""
    folder = private / FOLDER
    try:
        _keep(folder / now.digest(secret), now)
    except OSError as e:
        log.warning("cannot record the images, so later runs cannot tell how they have changed", error=str(e))
    earlier = dict(_kept(folder, secret))
    earlier.pop(now.digest(secret), None)
    return {digest: compare(before, now, has_labels=has_labels) for digest, before in earlier.items()}


def _keep(file: Path, version: Version) -> None:
    file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    write_whole(file, version.data)
    for outdated in _newest_first(file.parent)[KEPT_VERSIONS:]:
        outdated.unlink(missing_ok=True)


def _newest_first(folder: Path) -> list[Path]:
    return sorted(matching(folder, "[0-9a-f]" * 16), key=lambda file: -file.stat().st_mtime_ns)


def _kept(folder: Path, secret: bytes) -> Iterator[tuple[str, Version]]:
    """A file that is damaged, or from before the site got a new secret, no longer fits its name."""
    try:
        for file in _newest_first(folder)[:KEPT_VERSIONS]:
            version = Version(read_whole(file, LARGEST).decode(errors="replace").splitlines())
            if version.digest(secret) == file.name:
                yield file.name, version
    except OSError as e:
        log.warning("cannot read the images of earlier runs", error=str(e))


# --- the comparison

Pictures = dict[str, list[Row]]
"""The rows that only one of two versions has, by a key that is the same for the same picture in both."""


def compare(before: Version, now: Version, *, has_labels: bool = False) -> ImageChanges:
    """Return how a version differs from an earlier one. A file that keeps its folder and name counts as edited."""
    old_rows = before.rows_not_in(now)
    new_rows = now.rows_not_in(before)
    edited = _names(old_rows, without=now.contents) & _names(new_rows, without=before.contents)
    shared = before.contents & now.contents
    old = _by_picture(old_rows, shared, edited)
    new = _by_picture(new_rows, shared, edited)
    altered = {key for key in {*old, *new} & {*shared, *edited} if _looks(old[key]) != _looks(new[key])}
    plain_old = [row for key, rows in old.items() if key not in altered for row in _trained(rows)]
    plain_new = [row for key, rows in new.items() if key not in altered for row in _trained(rows)]
    per_fold = _unmatched(plain_old, plain_new)
    in_total = _unmatched(map(_without_fold, plain_old), map(_without_fold, plain_new))
    is_new_collection = not (shared or edited) and _label_counts(old_rows) != _label_counts(new_rows)
    added = [row for row in plain_new if row.content not in shared]
    removed = [row for row in plain_old if row.content not in shared]
    return ImageChanges(
        added=len(added),
        removed=len(removed),
        shrinks_class=bool(_class_counts(removed) - _class_counts(added)),
        altered=sum(max(len(_trained(old[key])), len(_trained(new[key]))) for key in altered),
        classes=_classes(in_total),
        altered_classes=_classes(row for key in altered for row in _trained(old[key] + new[key])),
        filled_folds=_filling_classes(per_fold, has_labels=has_labels) if now.has_folds and before.has_folds else None,
        validation=len(_unmatched(_validating(old_rows), _validating(new_rows))),
        is_disjoint=is_new_collection,
    )


def _names(rows: Iterable[Row], *, without: Collection[str]) -> set[str]:
    return {row.name for row in rows if row.content not in without}


def _by_picture(rows: Iterable[Row], shared: Collection[str], edited: Collection[str]) -> Pictures:
    pictures: Pictures = defaultdict(list)
    for row in rows:
        is_edited = row.content not in shared and row.name in edited
        pictures[row.name if is_edited else row.content].append(row)
    return pictures


def _looks(rows: Iterable[Row]) -> Counter[object]:
    """What a picture adds to a sum, wherever the split puts it."""
    return Counter((row.content, row.labels, row.captions) for row in rows)


def _label_counts(rows: Iterable[Row]) -> Counter[object]:
    """If these agree, the same pictures may have been saved again under other names."""
    return Counter((row.labels, row.captions) for row in rows)


def _trained(rows: Iterable[Row]) -> list[Row]:
    return [row._replace(validates=False) for row in rows if row.fold != UNTRAINED]


def _validating(rows: Iterable[Row]) -> list[Row]:
    return [_without_fold(row) for row in rows if row.validates]


def _without_fold(row: Row) -> Row:
    return row._replace(fold=WITHOUT_FOLD)


def _unmatched(old: Iterable[Row], new: Iterable[Row]) -> list[Row]:
    """The rows that do not cancel in the difference of two sums. Names do not count."""
    counts = Counter(row._replace(name="") for row in new)
    counts.subtract(row._replace(name="") for row in old)
    return [row for row, count in counts.items() for _ in range(abs(count))]


def _class_counts(rows: Iterable[Row]) -> Counter[str]:
    return Counter(label for row in rows for label in row.labels)


def _classes(rows: Iterable[Row]) -> tuple[str, ...]:
    return tuple(sorted(_class_counts(rows)))


def _filling_classes(rows: Collection[Row], *, has_labels: bool) -> tuple[str, ...]:
    """As `split_gaps.filled_folds`. With several labels, each fold also needs an image that lacks the label."""
    filling = set(_classes(rows))
    for fold in range(FOLDS):
        labels = [set(row.labels) for row in rows if row.fold == fold]
        filling &= set[str]().union(*labels)
        if has_labels and labels:
            filling -= labels[0].intersection(*labels)
    return tuple(sorted(filling))
