"""What `quorate label` of format 11 kept beside a table without a log: a journal, and a batch in its record."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from pydantic import TypeAdapter, ValidationError

from quorate.schemas.base import Frozen

JOURNAL = "journal"
"""The suffix of the file with the answers that the table lacked."""

_CHANGES = TypeAdapter(dict[str, tuple[str, str]])


class _Record(Frozen):
    images: tuple[str, ...] = ()
    turns: tuple[str, ...] = ()
    answers: int = 0


class Unlogged(NamedTuple):
    """Images are named by their paths from the archive.

    entries: the label and selection of the answers that the table lacks. images, turns: of the last batch.
    had_answers: the table must have the column `selection`.
    """

    entries: Mapping[str, tuple[str, str]]
    images: tuple[str, ...]
    turns: tuple[str, ...]
    had_answers: bool


def unlogged(record: Mapping[str, Any], journal: bytes) -> Unlogged:
    """Return what a record and a journal know beyond the table. Damaged parts count as empty."""
    entries: dict[str, tuple[str, str]] = {}
    for line in journal.splitlines():
        with suppress(ValidationError):
            entries |= _CHANGES.validate_json(line)
    try:
        own = _Record.model_validate({key: record[key] for key in _Record.model_fields if key in record})
    except ValidationError:
        own = _Record()
    return Unlogged(entries, own.images, own.turns, own.answers > 0)
