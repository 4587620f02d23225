"""Finds the group of each image from the fields with that role, and checks the ids."""

import re
from collections import Counter, defaultdict
from collections.abc import Container, Iterator, Sequence
from functools import reduce

from quorate.data.disjoint_sets import connected
from quorate.data.findings import Finding, examples
from quorate.data.reading.cells import id_key, loose_id
from quorate.data.reading.field_values import FieldValues
from quorate.data.reading.fields import Source, columns_in, parts_of_field
from quorate.data.reading.group_rules import are_patients_apart, joined
from quorate.data.reading.name_words import words
from quorate.data.reading.path_fields import Place
from quorate.schemas.names import reading

LARGE_SHARE, TIMES_MEDIAN = 0.1, 3
"""An id with this share of the images, and this many times the median, may stand for a missing value."""

STAND_IN = re.compile(r"\D+|[01]|9+")
"""Such ids after `id_key`: a word, 0, -1 or 999."""


def of_several_patients(fields: Sequence[Source], values: FieldValues) -> set[str]:
    """The images that `patients_apart` leaves out."""
    columns = columns_in(*fields) if are_patients_apart() else ()
    rows = (row for column in columns for row in zip(values.index.images, values.all_of(column), strict=True))
    return {path for path, cells in rows if len(_keys(cells)) > 1}


def group_ids(fields: Sequence[Source], values: FieldValues, used: Container[str]) -> Sequence[str]:
    """The group of each image; empty if it has none, or is not used. Raises DataError."""
    found = []
    for field in fields:
        parts = [_ids(part, values, is_alone=len(fields) == 1) for part in parts_of_field(field)]
        rows = zip(values.index.images, *parts, strict=True)
        found.append(["/".join(ids) if all(ids) and path in used else "" for path, *ids in rows])
    return reduce(_merged, found[1:], found[0])


def _ids(field: Source, values: FieldValues, *, is_alone: bool) -> list[str]:
    """The ids in one field. Folders alone count as spelled. Several groups of one image become one."""
    if isinstance(field, Place):
        is_folder = field.level and not field.below and is_alone
        return list(map(reading if is_folder else words, values.of(field)))
    keys = list(map(_keys, values.all_of(field)))
    return [min(own, default="") for own in keys] if are_patients_apart() else connected(keys)


def _keys(cells: Sequence[str]) -> set[str]:
    return set(map(id_key, cells)) - {""}


def _merged(groups: Sequence[str], keys: Sequence[str]) -> Sequence[str]:
    """The groups of two fields. Their ids name the same patients only if no image has both fields."""
    if any(map(all, zip(groups, keys, strict=True))):
        return joined(groups, keys)
    return [group or key for group, key in zip(groups, keys, strict=True)]


def check_ids(ids: Sequence[str], groups: Sequence[str], fix: str) -> Iterator[Finding]:
    """Warnings for a patient in two groups, and for a group of unknown patients.

    ids: what the data call the group of each image. groups: those that the images really have.
    fix: how to get the usual rule for ids.
    """
    spellings = defaultdict[str, dict[str, str]](dict)
    for name, group in sorted(set(zip(ids, groups, strict=True))):
        if key := loose_id(name):
            spellings[key][group] = name
    if divided := [" and ".join(map(repr, own.values())) for own in spellings.values() if len(own) > 1]:
        text = f"a patient may be both trained and tested on, because one id gives several groups: {examples(divided)}"
        yield Finding("divided groups", text, fix)
    sizes = Counter(filter(None, ids)).most_common()
    have_digits = 2 * sum(any(map(str.isdecimal, name)) for name, _ in sizes) > len(sizes)
    for name, size in sizes:
        is_large = have_digits and size >= max(LARGE_SHARE * len(ids), TIMES_MEDIAN * sizes[len(sizes) // 2][1])
        if size > 1 and (not id_key(name) or (is_large and STAND_IN.fullmatch(id_key(name)))):
            shown = "1 or -1" if name == "1" else repr(name)
            text = f"{size:,} images form the group {shown}, which may stand for a missing value"
            yield Finding("missing id", text, "if so, leave these ids empty" if id_key(name) else fix)
