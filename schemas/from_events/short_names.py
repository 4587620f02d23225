"""The names by which people know owners: `bccd` for the id `bccd-0`, if that owner has the whole folder `bccd`.

Seeds, stored data and JSON have ids. Output is shortened once, just before it is laid out.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from functools import partial
from typing import Any, cast

from pydantic import BaseModel

from quorate.schemas.advice import edited
from quorate.schemas.events import DescribedEvent, StartedEvent, first
from quorate.schemas.run_records import Event

_ID = re.compile(r"(?<![\w./-])[\w.-]+-0(?![\w/-]|\.\w)")
"""A whole word, and not part of a path or of a task's id."""
_OTHER_NAMES = {"run", "experiment", "group", "mistakes"}
"""Fields with names of runs, variants and files, which may look like ids."""


def short_names(
    data: Mapping[str, Any] | None, clients: Collection[str], held_out: Iterable[str] = (), classes: Iterable[str] = ()
) -> dict[str, str]:
    """Return the short name for each id. There are none unless each domain is one owner, and no name is ambiguous.

    data: that section of the experiment.
    """
    partition = (data or {}).get("partition") or {}
    if partition.get("name") != "by_domain" or partition.get("params", {}).get("clients_per_domain", 1) != 1:
        return {}
    names = {client: client.removesuffix("-0") for client in clients if client.endswith("-0")}
    is_ambiguous = {*names.values()} & {*clients, *held_out} or names.keys() & classes
    return {} if is_ambiguous else names


def short_names_in(events: Collection[Event]) -> dict[str, str]:
    """Return the short names of a run, given at least the beginning of its journal."""
    found = first(events, DescribedEvent)
    return short_names(
        first(events, StartedEvent).experiment.get("data"), found.clients, found.held_out, found.classes or ()
    )


def owner_id(name: str, ids: Collection[str]) -> str:
    """Return the id that a typed name stands for, or else the name. An id always stands for itself."""
    return f"{name}-0" if name not in ids and f"{name}-0" in ids and f"{name}-1" not in ids else name


def shortened[T](value: T, names: Mapping[str, str]) -> T:
    """Return a text, a record or a collection of them with short names in place of ids."""

    def short(part: Any) -> Any:
        match part:
            case str():
                return edited(part, partial(_ID.sub, lambda found: names.get(found[0], found[0])))
            case list() | tuple():
                return type(part)(map(short, part))
            case dict():
                pairs = ((key, inner if key in _OTHER_NAMES else short(inner)) for key, inner in part.items())
                return {key if short(key) in part else short(key): inner for key, inner in pairs}
            case BaseModel():
                return part.model_copy(update=short(dict(part)))
        return part

    return cast(T, short(value)) if names else value
