"""The table that fixes the groups of a site at the level `noise`, so that no run depends on what looks alike.

A row is about a patient, or else about a file, which it knows by its content wherever that moves. Its `group` joins it
with others. A file without a patient is used only if it has a row. The column `path` is for people.
"""

import csv
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self

import numpy as np
import structlog

from quorate.data.image_contents import with_contents
from quorate.data.images import Images
from quorate.infra.disk.files import read_whole, write_whole
from quorate.infra.formats.safe_csv import BYTE_ORDER_MARK, csv_line, without_marks
from quorate.infra.terminal.formatting import path_text
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import SiteData
from quorate.workers.governance.unit_record import TABLE, UnitRecord
from quorate.workers.privacy.weak_units import Promise

COLUMNS = ("group", "patient", "content", "path")
_LOOK_AGAIN = f"delete {TABLE} in the folder `private`, and restart the site, which then looks at its images again"

_LARGEST = 2**30

log = structlog.get_logger()


@dataclass(frozen=True)
class GroupTable:
    """of_patients: the group of each patient who is joined with others.

    of_files: by content, that of each file without a patient. It is empty for a picture that is a unit by itself.
    """

    of_patients: Mapping[str, str]
    of_files: Mapping[str, str]

    @classmethod
    def of(cls, images: Images, groups: Sequence[str]) -> Self:
        """Return the table that gives these images, which need their contents, these groups."""
        rows = list(zip(patients_of(images), images.contents, groups, strict=True))
        return cls(
            {patient: group for patient, _, group in rows if patient and patient != group},
            {content: group for patient, content, group in rows if not patient},
        )

    @classmethod
    def read(cls, private: Path) -> Self:
        """A damaged row counts as missing. Raises DataError if the whole table cannot be read."""
        path = private / TABLE
        try:
            lines = read_whole(path, _LARGEST).decode("utf-8-sig", errors="surrogateescape").split("\n")
        except OSError as e:
            raise DataError(f"cannot read {path}: {e.strerror}", hint=_LOOK_AGAIN) from None
        if _cells(lines[0]) != COLUMNS:
            raise DataError(f"{path} must begin with the line {','.join(COLUMNS)}", hint=_LOOK_AGAIN)
        rows = [cells for cells in map(_cells, lines[1:]) if len(cells) == len(COLUMNS)]
        return cls(
            {patient: group for group, patient, _, _ in rows if patient and group},
            {content: group for group, patient, content, _ in rows if not patient},
        )

    def write(self, private: Path, images: Images) -> None:
        """Write the rows of these images. Raises OSError."""
        lines = [csv_line(cells, is_read_back=True) for cells in (COLUMNS, *sorted(self._rows(images)))]
        write_whole(private / TABLE, "".join([BYTE_ORDER_MARK, *lines]).encode(errors="surrogateescape"))

    def applied(self, images: Images) -> Images:
        """Return the images with their groups, and without those that stay out. No image affects another."""
        images = with_contents(images)
        found = list(map(self._group, patients_of(images), images.contents, strict=True))
        groups = tuple(group or "" for group in found)
        kept = np.flatnonzero([group is not None for group in found])
        return replace(images, groups=groups if any(groups) else ()).keeping(kept)

    def _group(self, patient: str, content: str) -> str | None:
        return self.of_patients.get(patient, patient) if patient else self.of_files.get(content)

    def _rows(self, images: Images) -> Iterator[tuple[str, str, str, str]]:
        for patient, content, path in zip(patients_of(images), images.contents, images.paths, strict=True):
            if not patient or patient in self.of_patients:
                yield self._group(patient, content) or "", patient, content, path_text(Path(os.path.abspath(path)))


def patients_of(images: Images) -> Sequence[str]:
    """Return the group that the data name for each image; empty if they name none."""
    return images.groups or [""] * len(images)


def with_fixed_groups(images: Images, site: SiteData) -> Images:
    """Return the images as a run may use them, and tell the owner what stays out. Raises DataError."""
    try:
        record = UnitRecord.read(site.private) if Promise.of_policy(site.policy) else None
    except OSError, ValueError:
        raise DataError("the record of this site's groups cannot be read", hint="restart the site") from None
    if record and not record.has_groups and record.has_later_groups != any(images.groups):
        with suppress(OSError):  # it only words the unit
            record.model_copy(update={"has_later_groups": any(images.groups)}).write(site.private)
    if not (record and record.has_groups):
        return images
    used = GroupTable.read(site.private).applied(images)
    if count := len(images) - len(used):
        log.warning("left out later images without a group", count=count)
    return used


def _cells(line: str) -> tuple[str, ...]:
    """Each line is read by itself, so that a stray quotation mark spoils no other."""
    try:
        return tuple(map(without_marks, next(csv.reader([line]), ())))
    except csv.Error:
        return ()
