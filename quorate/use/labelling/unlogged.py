"""Logs the answers and the batch that a migration finds beside a table."""

from collections.abc import Mapping
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Any

from quorate.infra.disk.files import os_errors, read_whole
from quorate.schemas.errors import StoreError
from quorate.schemas.migrations.labelling import JOURNAL, Unlogged, unlogged
from quorate.use.labelling.events import Assignment, Entry, Event, Picture, Row
from quorate.use.labelling.labellers import PAGE
from quorate.use.labelling.labels import Labels, Target
from quorate.use.labelling.log_file import beside
from quorate.use.labelling.new_rows import NewRows
from quorate.use.labelling.record import LARGEST, Record


def read_unlogged(table: Path, record: Mapping[str, Any]) -> Unlogged:
    """Return what is stored beside a table, and not in its log. record: its JSON. Raises StoreError."""
    file = beside(table, JOURNAL)
    journal = b""
    with os_errors(StoreError, f"cannot read {file}"), suppress(FileNotFoundError):
        journal = read_whole(file, LARGEST)
    return unlogged(record, journal)


def log_the_rest(labels: Labels, table: Path, found: Unlogged, record: Record, new_rows: NewRows) -> None:
    """Append it to the log. Raises StoreError."""
    with labels.updating():
        if found.entries:
            labels.append(Event(kind="edit", rows=_rows(labels, found, new_rows)))
        with os_errors(StoreError, f"cannot write beside {table}"):
            beside(table, JOURNAL).unlink(missing_ok=True)
        if found.images and not labels.history.claims:
            images, turns = (
                tuple(_target(labels, name).picture for name in own) for own in (found.images, found.turns)
            )
            batch = Assignment(images=images, turns=turns, size=record.size, model=record.model)
            labels.append(Event(kind="batch", by=PAGE, batch=batch))


def _rows(labels: Labels, found: Unlogged, new_rows: NewRows) -> dict[int, Row]:
    new_keys = count(labels.history.next_key)
    rows = {}
    for name, entry in found.entries.items():
        target = _target(labels, name)
        key = labels.key(target)
        others = () if target.image is None else new_rows.values(target.image)
        rows[next(new_keys) if key is None else key] = Row(target.picture, Entry(*entry), others)
    return rows


def _target(labels: Labels, name: str) -> Target:
    image = labels.listing.places.get(name)
    return Target(Picture(labels.cells.cell_for(name)) if image is None else labels.picture(image), image)
