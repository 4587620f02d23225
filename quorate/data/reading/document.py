"""What a file of `formats` gets, and what it returns."""

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from quorate.data._opened_once import remembered
from quorate.infra.disk.files import os_errors, read_whole
from quorate.infra.formats import json_tables
from quorate.infra.formats.tables import LARGEST, Table, open_table
from quorate.infra.formats.text_encoding import decode
from quorate.schemas.errors import DataError

SUFFIXES = (*json_tables.SUFFIXES, ".xml")
"""The extensions of the files that are offered to the formats, besides those of tables and lists."""

Record = dict[str, Any]
"""A row by its titles, or an object of JSON. Nested keys become columns such as `meta.site`."""


@dataclass(frozen=True)
class Export:
    """name: of the format. records: one for each row. An empty one is skipped, and keeps the numbers of the others.

    image: the key with the image's path. label: that with its label; empty leaves this to the titles.
    has_several_labels: an image has the labels of all its records, and an empty one means that it has none.
    has_unique_names: no two images in the world share a name, so they are found in any folder.
    prefix: a pattern for what the tool writes before a file's name, and what is no folder of the user.
    """

    name: str
    records: Sequence[Record]
    image: str
    label: str = ""
    has_several_labels: bool = False
    has_unique_names: bool = False
    prefix: str = ""

    def without_prefix(self, cell: str) -> str:
        """Return the cell of an image without the tool's own prefix."""
        return re.sub(f"^(?:{self.prefix})", "", cell)


class Document:
    """A file that may have labels. Each view is read when it is first used, and is empty if it does not fit."""

    def __init__(self, file: Path, encoding: str | None) -> None:
        self.file = file
        self.is_json = file.suffix.lower() in json_tables.SUFFIXES
        self._encoding = encoding

    @cached_property
    def data(self) -> bytes:
        """Its bytes. Raises DataError."""
        with os_errors(DataError, f"cannot read {self.file}"):
            return read_whole(self.file, 2 * LARGEST)

    @property
    def has_boxes(self) -> bool:
        """Whether it has COCO's instances, which take long to parse."""
        return b'"bbox"' in self.data and b'"category_id"' in self.data

    @cached_property
    def json(self) -> Any:
        """The value of JSON, or the list of JSON Lines."""
        if self.is_json and not self.has_boxes:
            with suppress(ValueError, RecursionError):
                return json_tables.parse(self.data)
        return None

    @cached_property
    def lines(self) -> list[str]:
        """The lines of a text file, without blanks at their ends."""
        if self.file.suffix.lower() in (".txt", ".lst"):
            with suppress(UnicodeDecodeError):
                return [line.strip() for line in decode(self.data, self._encoding or "utf-8").text.splitlines()]
        return []

    @cached_property
    def table(self) -> Table | None:
        """A CSV file or a sheet, whose top is its widest row."""
        with suppress(DataError):  # raised again when it is read as a plain table
            return None if self.is_json else open_table(self.file, len, self._encoding)
        return None

    @cached_property
    def titles(self) -> list[str]:
        """The cells in that row."""
        with suppress(DataError):
            return next(self.table.rows(self.table.top), (0, []))[1] if self.table else []
        return []

    @cached_property
    def first(self) -> Record:
        """The first record. It is enough to recognise most formats."""
        if self.is_json:
            return next(iter(self.records), {})
        with suppress(DataError):
            if self.table and not self.table.formatting:  # a format would lose what a workbook hides
                cells = next(self.table.rows(self.table.top + 1), (0, []))[1]
                return dict(zip(self.titles, cells, strict=False))
        return {}

    @cached_property
    def records(self) -> list[Record]:
        """The rows of a CSV file, or the objects in a list of JSON. Raises DataError for a broken row."""
        if self.table:
            return self._rows(self.table)
        values = self.json if isinstance(self.json, list) else [self.json]
        return values if all(isinstance(value, dict) for value in values) else []

    @property
    def is_complete(self) -> bool:
        """False if the last row of a table has no line end, and so may be cut off."""
        return self.table is None or self.table.ended

    def _rows(self, table: Table) -> list[Record]:
        records: list[Record] = []
        for number, cells in table.rows(table.top + 1):
            if len(cells) != len(self.titles):
                message = f"{self.file}: row {number}: {len(cells)} cells for {len(self.titles)} columns"
                raise DataError(message, hint="export the file again")
            records += [{}] * (number - 2 - len(records))
            records.append(dict(zip(self.titles, cells, strict=True)))
        return records


open_document = remembered(Document)
