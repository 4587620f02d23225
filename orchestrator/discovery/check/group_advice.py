"""Finds the field that keeps alike images together, for the warning of `quorate init`. It only advises."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from statistics import median

from quorate.orchestrator.discovery.options import Option
from quorate.orchestrator.discovery.propose.fields import ColumnField, Field, PathField
from quorate.orchestrator.discovery.propose.files import Files
from quorate.orchestrator.discovery.propose.groups import FEWEST, can_be_split
from quorate.orchestrator.discovery.show.field_list import values_of
from quorate.orchestrator.formatting import counted
from quorate.schemas.errors import DataError
from quorate.workers.data.images import Images
from quorate.workers.data.reading.neighbours import NeighbourRule, has_numbers, has_times, neighbour_keys
from quorate.workers.data.reading.path_fields import FILE_NAME
from quorate.workers.data.reading.tables import is_group_name

NEARLY_ALL = 0.85
"""A field is as good as the best one if it keeps this share of its pairs together."""

UNEVEN = 10
"""A group that is so many times as large as the usual one is named. Its files may only be called in another way."""

BLOCKS, PAUSE = (20, 100), "5min"
"""The neighbours that are tried if no other field helps."""

Pairs = Sequence[tuple[Path, Path]]


def group_advice(pairs: Pairs, images: Images, files: Files) -> str:
    """The option that keeps most of these pairs of images together, and how many; or that there is none."""
    places = {path: place for place, path in enumerate(images.paths)}
    ties = [(places[one], places[other]) for one, other in pairs]
    fields = [_with_enough_values(field, files) for field in files.fields]
    fields = [replace(field, values=own) for field, own in zip(fields, values_of(fields, images, files), strict=True)]
    best = (
        _best(list(filter(_may_be_an_id, fields)), ties, images)
        or _best(fields, ties, images)
        or _best(list(_neighbours(images, files)), ties, images)
    )
    if best is None:
        return "no field keeps most such pairs together; if you know the groups, write them into a table"
    option = Option(roles={"group": (best.name,), **({"split": ()} if images.parts else {})})
    groups = counted(len(best.counts), "group")
    advice = f"{option} keeps {_tied(best, ties)} of {counted(len(ties), 'such pair')} together, in {groups}"
    if (largest := max(best.counts.values())) > UNEVEN * median(best.counts.values()):
        advice += f", of which one has {largest:,} images"
    if finer := _finer(best, fields, ties):
        advice += f"; so does the field {finer.name}, in {len(finer.counts):,} groups"
    return f"{advice}; to keep the present groups too, name them in a second --role" if any(images.groups) else advice


def _may_be_an_id(field: Field) -> bool:
    """A column such as `age` also keeps a patient's images together, but it is not what the user would name."""
    return not isinstance(field, ColumnField) or is_group_name(field.title) or field.title.lower().endswith("id")


def _finer(field: Field, fields: Sequence[Field], ties: Sequence[tuple[int, int]]) -> Field | None:
    """The field that keeps as many pairs together in the most groups. `name:2` joins `cat8_1` and `dog8_1`."""
    finer = (own for own in filter(_may_be_an_id, fields) if len(own.counts) > len(field.counts))
    return max((own for own in finer if _tied(own, ties) >= _tied(field, ties)), key=_units, default=None)


def _best(fields: Sequence[Field], ties: Sequence[tuple[int, int]], images: Images) -> Field | None:
    """Of the fields that keep most pairs together, that with the largest groups: a person has several videos."""
    usable = [field for field in fields if 2 * _tied(field, ties) > len(ties) and can_be_split(images, field.values)]
    enough = NEARLY_ALL * max((_tied(field, ties) for field in usable), default=0)
    return min((field for field in usable if _tied(field, ties) >= enough), key=_units, default=None)


def _neighbours(images: Images, files: Files) -> Iterator[Field]:
    times, blocks = [PAUSE] if has_times(images.paths) else [], BLOCKS if has_numbers(images.paths) else ()
    for value in (*times, *blocks):
        with suppress(DataError):
            keys, _ = neighbour_keys(NeighbourRule.model_validate({"neighbours": value}), images, files.tree.root)
            yield Field(f"neighbours:{value}", keys, "")


def _with_enough_values(field: Field, files: Files) -> Field:
    """A part of the names with few values may be a number that begins anew in each folder."""
    is_in_name = isinstance(field, PathField) and field.level == FILE_NAME
    if len(field.counts) >= FEWEST or not is_in_name or not (folder := files.paths.named("folder-1")):
        return field
    name = f"{folder.name}+{field.name}"
    return Field(name, list(map("/".join, zip(folder.values, field.values, strict=True))), name)


def _tied(field: Field, ties: Sequence[tuple[int, int]]) -> int:
    return sum(field.values[one] == field.values[other] != "" for one, other in ties)


def _units(field: Field) -> int:
    return len(field.counts) + len(field.values) - field.counts.total()
