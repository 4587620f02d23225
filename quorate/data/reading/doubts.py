"""Stops a reading that could give an image a label which nobody meant, until the user has chosen.

A doubt has a name, such as `hidden`, `status=rejected` or `NA`. The parameters `keep` and `drop` list these names.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from quorate.data.multimaps import lists_by_key
from quorate.data.reading.cells import FLAGS, MAYBE_MISSING, NO_LABEL, UNCERTAIN, UNLABELLED
from quorate.data.reading.fields import Column, columns_in
from quorate.data.reading.join import JoinedTable
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.sheet_findings import DITTO_MARKS
from quorate.data.reading.tables import TableFile, TableRow, plain
from quorate.data.reading.unsure import Unsure
from quorate.infra.terminal.formatting import counted
from quorate.schemas.names import reading

LIKE_NO_LABEL = re.compile(
    rf"{UNLABELLED.pattern}|[\W_]*(un|not?[ _-]?)(known|sure|clear|set|assigned|categori[sz]ed|class|available)[\W_]*"
    r"|[\W_]*(skip(ped)?|to[ _-]?(do|label|sort)|tbd|missing|undefined|pending|rejected|n[./]?a\.?|nan|null|none)[\W_]*"
    r"|[?_.\N{EN DASH}\N{EM DASH}-]+",
    re.IGNORECASE,
)

CANCELS = re.compile(
    r"(reject|ignor|skipp?|cancell?|delet|discard|exclud|remov|declin|withdraw|retract|revok|refut|disput)(e|ed|n)?"
    r"|invalid|wrong|incorrect|unusable|void|obsolete|superseded|draft|pending|un(verified|confirmed)"
    r"|(not|do ?n.?t|do not) (present|use|verified|confirmed|approved|accepted|valid)|false positive|ruled out"
)
"""A word that takes a label back: as a cell, or as the title of a column that says yes."""

CONFIRMS = re.compile(
    r"confidence|conf|presen(t|ce)|verif(ied|ication)|valid(ated)?|accept(ed)?|approved?|confirmed|correct|keep|use"
    r"|usable|included?|checked|reviewed|ok|status|state|answer|verdict|decision|value|applies|exists?|agreed?|qc"
)
"""The title of a column that takes a label back if it says no."""

NO = {cell for cell, is_set in FLAGS.items() if not is_set} | {"n", "-1", "absent", "fail", "failed", "negative"}
YES = {cell for cell, is_set in FLAGS.items() if is_set} | {"y", "x", "✓"}


class Doubt(NamedTuple):
    """text: what was seen. rows: those that it is about; none for a class."""

    name: str
    text: str
    rows: Sequence[TableRow] = ()


def dropped(doubts: Sequence[Doubt], keep: Collection[str], drop: Collection[str]) -> list[Doubt]:
    """Return the doubts whose rows or images the user leaves out. Raises Unsure for those that are still open."""
    kept, unwanted = set(map(reading, keep)), set(map(reading, drop))
    if unsettled := [doubt for doubt in doubts if reading(doubt.name) not in kept | unwanted]:
        names = tuple(dict.fromkeys(doubt.name for doubt in unsettled))
        readings = [({"drop": names}, "leave these out"), ({"keep": names}, "take their labels as they are")]
        raise Unsure("; ".join(doubt.text for doubt in unsettled), readings)
    return [doubt for doubt in doubts if reading(doubt.name) in unwanted]


def is_like_no_label(name: str) -> bool:
    """Whether programs or people write this for a missing label."""
    return bool(LIKE_NO_LABEL.fullmatch(name)) or name in MAYBE_MISSING | UNCERTAIN | DITTO_MARKS


def about_classes(counts: Mapping[str, int], *, are_several: bool) -> Iterator[Doubt]:
    """Yield the classes that may stand for a missing label. Among several labels, `None` is a real finding."""
    for name, count in sorted(counts.items()):
        is_sign = name in UNCERTAIN and counts.keys().isdisjoint(("0", "0.0"))  # as in -1 and 1
        is_finding = are_several and name.lower() == "none"
        if is_like_no_label(name) and not (is_sign or is_finding):
            yield Doubt(name, f"the class {name!r} of {counted(count, 'image')} may mean that there is no label")


def settle_rows(tables: Mapping[str, JoinedTable], recipe: Recipe, images: Collection[str]) -> dict[str, list[str]]:
    """Remove the doubtful rows that the user drops. Raises Unsure for those that the user does not keep either.

    Returns the images that have lost their labels, by the name of the doubt.
    """
    found = [(name, doubt) for name, table in tables.items() for doubt in _about_table(table, name, recipe, images)]
    unwanted = {doubt.name for doubt in dropped([doubt for _, doubt in found], recipe.keep, recipe.drop)}
    lost: dict[str, list[str]] = {name: [] for name in sorted(unwanted)}
    for name, doubt in found:
        paths = tables[name].drop(doubt.rows) if doubt.name in unwanted else []
        if paths and name in recipe.label_tables:
            lost[doubt.name] += paths
    return lost


def _about_table(table: JoinedTable, name: str, recipe: Recipe, images: Collection[str]) -> Iterator[Doubt]:
    """Yield the doubts about the rows of these images in one of a recipe's tables."""
    skipping = columns_in(*recipe.roles.get("skip", ()))
    read = [*table.join.key, *(own.title for own in recipe.columns if own.table == name and own not in skipping)]
    distinct = {id(row): row for path in images for row in table.rows.get(path, ())}
    label = recipe.roles.get("class", ())
    for file, rows in lists_by_key((row.table, row) for row in distinct.values()).items():
        rows.sort(key=lambda row: row.number)
        if len(label) == 1 and isinstance(label[0], Column) and label[0].table == name:
            rows[:] = [row for row in rows if row.cell(plain(label[0].title)) not in NO_LABEL]
        yield from _about_formatting(file, rows, read)
        if name in recipe.label_tables:
            yield from _about_columns(rows, file.unused_columns(read))


def _about_formatting(file: TableFile, rows: Sequence[TableRow], titles: Collection[str]) -> Iterator[Doubt]:
    """Yield the rows that a sheet hides, or strikes through in one of these columns."""
    if not (formatting := file.text.formatting):
        return
    places = {file.columns.get(plain(title)) for title in titles}
    struck = {number for number, place in formatting.struck if place in places}
    kinds = {"hidden": ("hidden or filtered", set(formatting.hidden_rows)), "struck": ("struck through", struck)}
    for name, (words, numbers) in kinds.items():
        if found := [row for row in rows if row.number in numbers]:
            yield Doubt(name, f"{found[0].at}this row is {words}{_others(found)}", found)


def _about_columns(rows: Sequence[TableRow], titles: Collection[str]) -> Iterator[Doubt]:
    """Yield the rows whose cell in one of these unused columns may take their label back."""
    for title in titles:
        name = plain(title)
        cells = [row.cell(name) for row in rows]
        if cancelling := _cancelling(title, set(cells)):
            by_cell = lists_by_key(pair for pair in zip(cells, rows, strict=True) if pair[0] in cancelling)
            for cell, found in by_cell.items():
                text = f"{found[0].at}{title} is {cell!r}, which may cancel its label{_others(found)}"
                yield Doubt(f"{title}={cell}", text, found)


def _cancelling(title: str, cells: Collection[str]) -> set[str]:
    words = _words(title).split()
    meanings = YES if any(map(CANCELS.fullmatch, words)) else NO if any(map(CONFIRMS.fullmatch, words[-1:])) else set()
    return {cell for cell in cells if cell.lower() in meanings or (len(cell) < 20 and CANCELS.fullmatch(_words(cell)))}


def _words(text: str) -> str:
    return " ".join(re.findall(r"[^\W_]+", re.sub(r"(?<=[a-z])(?=[A-Z])", " ", text).lower()))


def _others(rows: Sequence[TableRow]) -> str:
    return f" ({len(rows):,} such rows)" if rows[1:] else ""
