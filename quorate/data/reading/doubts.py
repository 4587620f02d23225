"""Stops a reading that could give an image a label which nobody meant, until the user has chosen.

A doubt has a name, such as `hidden`, `status=rejected` or `NA`. The parameters `keep` and `drop` list these names.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from quorate.data.multimaps import lists_by_key
from quorate.data.reading.cells import EMPTY, FLAGS, MAYBE_MISSING, NO_LABEL, UNCERTAIN, UNLABELLED
from quorate.data.reading.fields import Column, columns_in
from quorate.data.reading.join import JoinedTable
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.sheet_findings import DITTO_MARKS
from quorate.data.reading.stored_hashes import BOOKKEEPING
from quorate.data.reading.tables import ANNOTATOR, TableFile, TableRow, plain
from quorate.data.reading.unsure import Unsure
from quorate.data.selection import SELECTION_COLUMN
from quorate.infra.terminal.formatting import counted
from quorate.schemas.names import reading
from quorate.schemas.skipped_errors import raise_or_skip

LIKE_NO_LABEL = re.compile(
    rf"{UNLABELLED.pattern}|[\W_]*(un|not?[ _-]?)(known|sure|clear|set|assigned|categori[sz]ed|class|available)[\W_]*"
    r"|[\W_]*(skip(ped)?|to[ _-]?(do|label|sort|be[ _-]?(label+|sort)ed)|not[ _-]?label+ed[ _-]?yet|uncertain"
    r"|ignored?|discard(ed)?|tbd|missing|undefined|pending|rejected|n[./]?a\.?|nan|null|none)[\W_]*"
    r"|[?_.\N{EN DASH}\N{EM DASH}-]+",
    re.IGNORECASE,
)

CANCELS = re.compile(
    r"(reject|ignor|skipp?|cancell?|delet|discard|exclud|remov|declin|withdraw|retract|revok|refut|disput|negat)(e|ed|n)?"
    r"|invalid|wrong|incorrect|unusable|void|obsolete|superseded|draft|pending|un(verified|confirmed)"
    r"|(not|do ?n.?t|do not) (present|use|verified|confirmed|approved|accepted|valid)|false positive|ruled out"
)
"""A word that takes a label back: as a cell, or as the title of a column that says yes."""

ALLOWS = re.compile(r"verified|valid(ated)?|accept(ed)?|approved?|confirmed|keep|use|usable|included?")
"""The title of a column that may take a label back if it says no, or nothing."""

CONFIRMS = re.compile(
    rf"{ALLOWS.pattern}|confidence|presen(t|ce)|correct|checked|review(ed)?|ok|status|answer|verdict|assertion|active|qc"
)
"""The same if it says no."""

FILLERS = re.compile(r"\b(is|was|has|at|on|labels?|annotations?|image|row|task|final|review(?= )|qc(?= ))\b| by .*")
"""Words that leave the meaning of such a title as it is. Others make it a fact about the image: `smoking status`."""

NO = {cell for cell, is_set in FLAGS.items() if not is_set} | {"n", "-1", "absent", "negative", "bad", "fail", "failed"}
YES = {cell for cell, is_set in FLAGS.items() if is_set} | {"y", "x", "✓", "present", "positive"}

MOST_NAMED = 3
"""If more different cells of a column cancel, as dates do, they are one doubt called `TITLE=*`."""


class Doubt(NamedTuple):
    """text: what was seen. rows: those that it is about; none for a class."""

    name: str
    text: str
    rows: Sequence[TableRow] = ()


def dropped(doubts: Sequence[Doubt], keep: Collection[str], drop: Collection[str]) -> list[Doubt]:
    """Return the doubts whose rows or images the user leaves out. Raises Unsure for those that are still open."""
    kept = set(map(reading, keep))
    unwanted = set(map(reading, drop))
    if unsettled := [doubt for doubt in doubts if reading(doubt.name) not in kept | unwanted]:
        names = tuple(dict.fromkeys(doubt.name for doubt in unsettled))
        readings = [({"drop": names}, "leave these out"), ({"keep": names}, "take their labels as they are")]
        raise_or_skip(Unsure("; ".join(doubt.text for doubt in unsettled), readings))
    return [doubt for doubt in doubts if reading(doubt.name) in unwanted or doubt in unsettled]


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
    has_row_labels = recipe.target != "caption" and not table.join.matches
    of_one_image = [own for path in images if has_row_labels and len(own := table.rows.get(path, ())) > 1]
    label = recipe.roles.get("class", ())
    for file, rows in lists_by_key((row.table, row) for row in distinct.values()).items():
        rows.sort(key=lambda row: row.number)
        if len(label) == 1 and isinstance(label[0], Column) and label[0].table == name:
            rows[:] = [row for row in rows if row.cell(plain(label[0].title)) not in NO_LABEL]
        yield from _about_formatting(file, rows, read)
        if name in recipe.label_tables:
            yield from _about_columns(rows, file.unused_columns([*read, *BOOKKEEPING, ANNOTATOR]), of_one_image)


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


def _about_columns(
    rows: Sequence[TableRow], titles: Collection[str], of_one_image: Sequence[Sequence[TableRow]]
) -> Iterator[Doubt]:
    """Yield the rows whose cell in one of these unused columns may take their label back.

    of_one_image: the rows of each image that has several. A yes or no in which they differ is about their labels.
    """
    for title in titles:
        name = plain(title)
        cells = [row.cell(name) for row in rows]
        is_of_labels = {cell.lower() for cell in set(cells)} <= YES | NO and _differ(of_one_image, name)
        cancelling = _cancelling(title, set(cells), is_of_labels=is_of_labels)
        pairs = zip(cells, rows, strict=True) if cancelling else ()
        found = [(cell, row) for cell, row in pairs if cell in cancelling and not _is_answered(row, cell)]
        for cell, own in lists_by_key(
            ("*" if len(cancelling) > MOST_NAMED else cell, row) for cell, row in found
        ).items():
            text = f"{own[0].at}{title} is {own[0].cell(name)!r}, which may cancel its label{_others(own)}"
            yield Doubt(f"{title}={cell}", text, own)


def _is_answered(row: TableRow, cell: str) -> bool:
    """Whether a cell only says that a label is still to come, and `quorate label` has given it since."""
    return cell.lower() in ("", "pending") and bool(row.cell(SELECTION_COLUMN))


def _differ(sets: Sequence[Sequence[TableRow]], name: str) -> bool:
    return any(len({row.cell(name) for row in rows}) > 1 for rows in sets)


def _cancelling(title: str, cells: set[str], *, is_of_labels: bool) -> set[str]:
    subject = FILLERS.sub("", _words(title)).strip()
    if CANCELS.fullmatch(subject) or subject == "absent":
        return {cell for cell in cells if not (cell.lower() in EMPTY or _says_no(cell))}
    found = {cell for cell in cells if CANCELS.fullmatch(cell.lower().replace("_", " ").removesuffix(" label"))}
    if ALLOWS.fullmatch(subject) and any(cells):
        found |= cells & {""}
    return found | set(filter(_says_no, cells)) if is_of_labels or CONFIRMS.fullmatch(subject) else found


def _says_no(cell: str) -> bool:
    return cell.lower() in NO or bool(re.fullmatch(r"0[.,]0+", cell))


def _words(text: str) -> str:
    return " ".join(re.findall(r"[^\W_]+", re.sub(r"(?<=[a-z])(?=[A-Z])", " ", text).lower()))


def _others(rows: Sequence[TableRow]) -> str:
    return f" ({len(rows):,} such rows)" if rows[1:] else ""
