"""The hidden file beside the table that has the options of the last session."""

import json
import os
import shutil
from pathlib import Path
from typing import Any

from pydantic import ConfigDict, ValidationError

from quorate.data.reading.row_images import Match
from quorate.infra.disk.files import os_errors, read_whole, write_whole
from quorate.schemas.base import Frozen
from quorate.schemas.errors import StoreError
from quorate.use.labelling.log_file import beside

LARGEST = 2**26
"""Bytes of a record."""


class Record(Frozen):
    """size: of a batch. model: the run or export that helps to choose."""

    model_config = ConfigDict(extra="ignore")

    classes: tuple[str, ...] = ()
    backbone: str | None = None
    groups: tuple[str, ...] | None = None
    exclude: tuple[str, ...] = ()
    columns: dict[str, str | None] = {}
    encoding: str | None = None
    match: Match | None = None
    keep: tuple[str, ...] = ()
    drop: tuple[str, ...] = ()
    size: int = 0
    model: str | None = None


def read_record(table: Path) -> tuple[Record, Any]:
    """Return the record, and its JSON as it is stored. If it is lost, the labels alone say where to go on."""
    try:
        data = read_whole(beside(table, "json"), LARGEST)
        return Record.model_validate_json(data), json.loads(data)
    except OSError, ValidationError:
        return Record(), {}


def keep_record(table: Path, record: Record, log: Path) -> None:
    """Replace the record. It gets the mode of the log, so that a colleague may go on. Raises StoreError."""

    def move(new: str, old: str | Path) -> None:
        shutil.copymode(log, new)
        os.replace(new, old)

    file = beside(table, "json")
    with os_errors(StoreError, f"cannot write {file}"):
        write_whole(file, record.model_dump_json().encode(), move)
