"""Pictures for the values of some fields. They show whether a field holds classes, patients or nothing of use."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from random import Random

from quorate.data.multimaps import lists_by_key
from quorate.pixels.previews import Previews
from quorate.reports.html.pictures import as_jpeg

MOST_FIELDS, ALL_VALUES, SOME_VALUES, IN_ROW = 12, 12, 4, 3
"""Fields with pictures; the values up to which all are shown; those shown otherwise; and the pictures of each."""

WORK = 150_000_000
"""Bytes and decoded pixels of all these pictures."""

SIDE, QUALITY = 96, 75


@dataclass(frozen=True)
class Value:
    """paths: those of all images with this value. jpegs: some of them in base64, by their paths."""

    name: str
    paths: Sequence[str]
    jpegs: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class FieldPictures:
    """sizes: how many images each of a field's values has, the commonest first. shown: all values, or some."""

    name: str
    sizes: Mapping[str, int]
    shown: Sequence[Value]


def field_pictures(root: Path, paths: Sequence[str], fields: Mapping[str, Sequence[str]]) -> list[FieldPictures]:
    """The first fields, with as many pictures as the bound on the work allows. fields: a value for each path."""
    found = [_without_pictures(name, paths, values) for name, values in islice(fields.items(), MOST_FIELDS)]
    previews = Previews(WORK)
    for value in (value for own in found for value in own.shown):
        for path in sorted(
            Random(value.name.encode(errors="replace")).sample(value.paths, min(len(value.paths), IN_ROW))
        ):
            if not previews.is_spent and (image := previews.read(root / path, SIDE)):
                value.jpegs[path] = as_jpeg(image, SIDE, QUALITY)
    return [own for own in found if own.shown]


def _without_pictures(name: str, paths: Sequence[str], values: Sequence[str]) -> FieldPictures:
    members = lists_by_key(zip(values, paths, strict=True))
    by_size = sorted(filter(None, members), key=lambda value: -len(members[value]))
    shared = [value for value in by_size if len(members[value]) > 1]
    shown = by_size if len(by_size) <= ALL_VALUES else shared[:: max(1, len(shared) // SOME_VALUES)][:SOME_VALUES]
    return FieldPictures(
        name, {value: len(members[value]) for value in by_size}, [Value(own, members[own]) for own in shown]
    )
