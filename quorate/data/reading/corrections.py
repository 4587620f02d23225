"""Lays the table of a review over the images of any data set. It changes labels and leaves images out, nothing else."""

import os
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import compress, count
from pathlib import Path

import numpy as np

from quorate.data.findings import Finding, Level, examples, left_out
from quorate.data.image_contents import with_contents
from quorate.data.images import NO_CLASS, Images
from quorate.data.new_names import new_name
from quorate.data.reading.image_texts import with_classes
from quorate.data.reading.review_tables import Labels, Row, file_keys, read_review, separator_for
from quorate.schemas.collected_errors import raise_or_skip
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Data
from quorate.schemas.names import matching_name
from quorate.schemas.objective import IN_WORDS

_FINDINGS = {
    "corrected": ("corrected labels", ""),
    "correction moved": ("corrections that follow a moved file", ""),
    "correction without image": ("corrections of images that the data lack", "restore the files, or delete the rows"),
    "correction outdated": ("unused corrections, because the source has a newer label", "review again to decide"),
    "corrected file edited": ("corrections that still count for files that have changed", "look, and review again"),
    "correction unchecked": ("unchecked rows that overrule the source", "delete outdated ones, and review again"),
}
"""The text and the cure for each kind. Without a cure it is a note."""


class Corrections:
    """What a table says about the images of a source. Raises DataError.

    places: the image of each row that has one. changed: the new labels by image. checked: the images that a person
    has checked, unless the source has given them another label since.
    """

    def __init__(self, source: Images, data: Data, file: Path) -> None:
        self.table = read_review(file, separator_for(source.classes, data))
        if source.objective != ("multi_label" if "labels" in self.table.header else "single_label"):
            hint = "correct one label per image in a column `label`, and several in `labels`"
            raise DataError(f"{file} cannot correct data with {IN_WORDS[source.objective]}", hint=hint)
        self._source = with_contents(source) if any(row.original for row in self.table.rows) else source
        self._labels, self._keys = labels_of(source), file_keys(source.paths)
        self.places = _located(self.table.rows, self._keys, self._source.contents)
        self.changed: dict[int, Labels] = {}
        self.checked: set[int] = set()
        self._adopted: set[int] = set()  # the source has taken over these corrections
        self._hold_out = data.hold_out
        self._files = defaultdict[str, list[str]](list)
        names = self._present_names()
        for row in self.table.rows:
            if row in self.places:
                self._take(row, self.places[row], names)
            elif row.is_correction:
                self._files["correction without image"].append(str(row.path))

    def applied(self) -> Images:
        """Return the corrected images in their order, with findings on what was done. Raises DataError."""
        source = self._counted()
        if not self.changed:
            return source.with_findings(*self.findings())
        labels = [self.changed.get(place, own) for place, own in enumerate(self._labels)]
        if not any(labels):
            raise DataError(f"{self.table.file} leaves no image with a label", hint="fill in its labels")
        without_images = set(source.classes).difference(*self._labels)
        images = replace(with_classes(source, labels, without_images), texts=tuple(labels) if source.texts else ())
        images = replace(images, unknown=_still_unknown(source.unknown, labels))
        if source.objective == "single_label":
            images = images.keeping(np.flatnonzero(images.labels != NO_CLASS))
        return images.with_findings(*self.findings())

    def findings(self) -> Iterator[Finding]:
        """Yield what the table changes, and which of its corrections need a look."""
        name = self.table.file.name
        yield from left_out(self._files["left out"], "in a review")
        for kind, (text, fix) in _FINDINGS.items():
            if paths := self._files[kind]:
                level: Level = "warning" if fix else "note"
                yield Finding(kind, f"{name}: {text}: {examples(paths)}", fix, level=level, paths=paths)
        if new := sorted(set().union(*self.changed.values()) - set(self._source.classes)):
            text = f"{name}: classes that the source lacks: {examples(list(map(repr, new)))}"
            yield Finding("correction adds class", text, "if that is a typo, correct it in the table")

    def _counted(self) -> Images:
        """Return the source with the marks of the review, which a report counts."""
        source, marked = self._source, {*self.changed, *self._adopted}
        if not marked:
            return source
        marked.update(compress(count(), source.corrected))
        dropped = [] if source.texts else [place for place, labels in self.changed.items() if not labels]
        return replace(
            source,
            corrected=tuple(place in marked for place in range(len(source))),
            dropped=source.dropped + len(dropped),
            dropped_from_training=_never_tested(source, dropped, self._hold_out),
        )

    def _take(self, row: Row, place: int, names: Mapping[str, str]) -> None:
        """Let the row count, unless the source has changed the label since: the later decision wins."""
        now = self._labels[place]
        wanted = _renamed(row.labels, names)
        before = _renamed(row.original.labels, names) if row.original else now
        if row.is_checked and now in (before, wanted):
            self.checked.add(place)
        if before != wanted == now:
            self._adopted.add(place)
        if wanted in (before, now):
            return
        kinds = ["correction outdated"]
        if before == now:
            self.changed[place] = wanted
            kinds = ["corrected" if wanted or self._source.texts else "left out"]
            if row.key != self._keys[place]:
                kinds.append("correction moved")
            elif row.original and row.original.content != self._source.contents[place]:
                kinds.append("corrected file edited")
            elif not (row.original or row.is_checked):
                kinds.append("correction unchecked")
        for kind in kinds:
            self._files[kind].append(str(self._source.paths[place]))

    def _present_names(self) -> dict[str, str]:
        """Map the table's classes to the source's. A class that is gone has the name that most of its images gained."""
        classes, sizes, gained = set(self._source.classes), Counter[str](), defaultdict[str, Counter[str]](Counter)
        for row, place in self.places.items():
            before = set(row.original.labels if row.original else ())
            for name in before - classes:
                sizes[name] += 1
                gained[name].update(set(self._labels[place]) - before)
        typed = {name for row in self.places for name in row.labels} - classes
        spelled = {name: matching_name(name, classes) or name for name in typed}
        renamed = {old: new for old, names in gained.items() if (new := new_name(names, sizes[old]))}
        return spelled | renamed


def labels_of(images: Images) -> list[Labels]:
    """Return the sorted labels of each image."""
    return [tuple(sorted(own)) for own in images.texts] or [(images.classes[i],) for i in images.labels.tolist()]


def _never_tested(images: Images, places: Sequence[int], hold_out: Sequence[str]) -> int:
    """Count the images at these places that a given split keeps for training. Folds test an owner without a test."""
    if not images.parts or any(matching_name(name, images.splits) for name in hold_out):
        return 0
    domains = ["" if domain in images.splits else domain for domain in images.domains]
    owners = images.clients or domains
    with_test = {owner for owner, part in zip(owners, images.parts, strict=True) if part == "test"}
    with_training = (i for i in places if images.parts[i] != "test" and not matching_name(domains[i], hold_out))
    return sum(owners[i] in with_test for i in with_training)


def _still_unknown(unknown: Sequence[Labels], labels: Sequence[Labels]) -> tuple[Labels, ...]:
    """The unknown labels of each image, without those that a correction has given it."""
    pairs = zip(unknown, labels, strict=False)
    left = tuple(tuple(name for name in names if not matching_name(name, own)) for names, own in pairs)
    return left if any(left) else ()


def _renamed(labels: Labels, names: Mapping[str, str]) -> Labels:
    return tuple(sorted({names.get(name, name) for name in labels}))


def _common_ending(one: str, other: str) -> int:
    return len(os.path.commonprefix([one[::-1], other[::-1]]))  # noqa: RUF071  characters are meant


def _located(rows: Sequence[Row], keys: Sequence[str], contents: Sequence[str]) -> dict[Row, int]:
    """Find each row's image: its unchanged file, else that file elsewhere, else what has its path. Raises DataError."""
    first: dict[str, Row] = {}
    for row in rows:
        if first.setdefault(row.key, row).labels != row.labels:
            message = f"{row.at}{row.path} has another label in an earlier row"
            raise_or_skip(DataError(message, hint="delete one of them"))
    found: dict[int, Row] = {}
    unclaimed = defaultdict(list)
    for place, key in enumerate(keys):
        if (own := first.get(key)) and (not own.original or own.original.content == contents[place]):
            found[place] = first.pop(key)
        elif contents:
            unclaimed[contents[place]].append(place)
    for row in list(first.values()):
        if row.original and (copies := unclaimed[row.original.content]):
            _, place = max((_common_ending(keys[i], row.key), i) for i in copies)
            copies.remove(place)
            found[place] = first.pop(row.key)
    edited = {place: first[key] for place, key in enumerate(keys) if key in first}
    return {row: place for place, row in (edited | found).items()}
