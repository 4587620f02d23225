"""The formats of labelling tools and published data sets. Each file here turns one of them into a plain table.

To add a format, write one file with a function `read(document: Document) -> Export | None`. It returns None unless the
document has the format's own keys. Otherwise it returns a record for each label that somebody gave, and says which keys
have the image and the label. `prodigy.py` is a short example. Every command and every site then reads the format.
"""

import importlib
import pkgutil
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from quorate.data._opened_once import remembered
from quorate.data.reading.document import Document, Export, open_document
from quorate.infra.formats import json_tables
from quorate.infra.formats.tables import Table


@dataclass(frozen=True, kw_only=True)
class NamedTable(Table):
    """The table that a format has made of a file."""

    export: Export


@remembered
def named_table(file: Path, encoding: str | None) -> NamedTable | None:
    """Return the table of a file in one of the formats; None for any other file. Raises DataError."""
    document = open_document(file, encoding)
    for read in _readers():
        if export := read(document):
            data = json_tables.flattened(file, list(export.records))
            return NamedTable(file, data, ended=document.is_complete, export=export)
    return None


@cache
def _readers() -> list[Callable[[Document], Export | None]]:
    names = [module.name for module in pkgutil.iter_modules(__path__)]
    names.sort(key=lambda name: name == "captions")  # last, because it takes any record with a phrase
    return [importlib.import_module(f"{__name__}.{name}").read for name in names]
