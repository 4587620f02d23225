"""Says which columns and lists are worth showing. The user can choose the others too."""

import re
from collections import Counter
from collections.abc import Sequence

from quorate.data.multimaps import lists_by_key
from quorate.data.reading.cells import are_marks
from quorate.data.reading.layouts import matching_files
from quorate.data.reading.part_names import parts_within
from quorate.data.reading.path_patterns import has_fields
from quorate.discovery.propose.columns import divide_alike
from quorate.discovery.propose.fields import MOST, ColumnField, Field
from quorate.discovery.propose.tables import NOT_LABELS, Family
from quorate.infra.formats.json_tables import ALL_CHOICES

COVERED = 1 / 3
"""A table is listed if it names this share of the images that the fullest table of labels names."""

FEW_MEASUREMENTS = 3
"""If a table has more columns with fractions, they are not listed."""

MOST_ALIKE = 3
"""Listed tables with the same columns, if one of these is called like `prediction`."""

FEWEST_ROWS = 10
"""A table with numbers may name fewer images by chance."""

FRACTION = re.compile(r"-?\d*\.0*[1-9]\d*(e-\d+)?")


def listed_columns(
    fields: Sequence[ColumnField], families: Sequence[Family], in_paths: Sequence[Field]
) -> list[ColumnField]:
    """The columns, table by table, and then the lists that do not repeat a field of the paths."""
    merged = {field.title.removesuffix(ALL_CHOICES) for field in fields if field.title.endswith(ALL_CHOICES)}
    fields = [field for field in fields if field.title.removesuffix(".choices") not in merged]
    columns = _outside_patterns([field for field in fields if field.column])
    tables = lists_by_key((field.table, field) for field in columns)
    covered = {table: sum(map(any, zip(*(f.values for f in own), strict=True))) for table, own in tables.items()}
    best = max((covered.get(family.file, 0) for family in families), default=0)
    found, alike = list[ColumnField](), Counter[object]()
    for table, own in tables.items():
        kind = tuple(field.title for field in own)
        alike[kind] += any(map(NOT_LABELS.search, kind))
        if alike[kind] > MOST_ALIKE:
            continue
        names_few = covered[table] < (1 - MOST) * len(own[0].values)
        is_chance = names_few and (not own[0].family or covered[table] < FEWEST_ROWS)
        if not is_chance and (covered[table] >= COVERED * best or parts_within(table.name)):
            useful = _without_measurements([field for field in own if field.divides or _has_marks(field)])
            found += [field for field in useful if field.family or not any(_repeats(field, other) for other in found)]
    lists = _outside_patterns([field for field in fields if not field.column])
    return found + [field for field in lists if _adds_to(field, in_paths)]


def _outside_patterns(fields: list[ColumnField]) -> list[ColumnField]:
    """Without the fields of `train.csv`, if there are some of `{split}.csv`."""
    patterns = {field.table for field in fields if has_fields(str(field.table)) and not field.family}
    members = {file for pattern in patterns for file in matching_files(pattern)}
    return [field for field in fields if field.table not in members]


def _repeats(field: ColumnField, other: ColumnField) -> bool:
    """Whether a column of another table has the same title, and says the same about all images of this one."""
    pairs = zip(field.values, other.values, strict=True)
    return field.title == other.title and all(own in ("", value) for own, value in pairs)


def _has_marks(field: ColumnField) -> bool:
    """Whether a column has an X for some images, and nothing for the others."""
    return bool(field.counts) and are_marks(field.counts) and not field.is_filled


def _without_measurements(fields: list[ColumnField]) -> list[ColumnField]:
    others = [field for field in fields if not any(map(FRACTION.fullmatch, field.counts))]
    return others if len(fields) - len(others) > FEW_MEASUREMENTS else fields


def _adds_to(field: ColumnField, others: Sequence[Field]) -> bool:
    if len(field.counts) < 2 and field.join.matches and not parts_within(field.table.name):
        return False  # the names of some classes, for example
    if len(field.counts) < 2:
        return 0 < field.counts.total() < MOST * len(field.values)
    return not any(divide_alike(field.values, other.values) for other in others if other.gives_split)
