"""Stops a reading that could give an image a label which nobody meant, until the user has chosen.

A doubt has a name, such as `hidden`, `status=rejected` or `NA`. The parameters `keep` and `drop` list these names.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from statistics import median
from typing import NamedTuple

from quorate.data.findings import Finding
from quorate.data.multimaps import lists_by_key
from quorate.data.reading.cells import EMPTY, FLAGS, MAYBE_MISSING, NO_LABEL, UNCERTAIN, UNLABELLED
from quorate.data.reading.fields import Column, columns_in
from quorate.data.reading.join import JoinedTable
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.row_images import has_folders
from quorate.data.reading.sheet_findings import DITTO_MARKS
from quorate.data.reading.stored_hashes import BOOKKEEPING
from quorate.data.reading.tables import ANNOTATOR, TableFile, TableRow, plain
from quorate.data.reading.unsure import Params, Unsure
from quorate.data.selection import SELECTION_COLUMN
from quorate.infra.terminal.formatting import counted
from quorate.schemas.collected_errors import is_skipping, raise_or_skip
from quorate.schemas.names import reading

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

CHECKS = re.compile(rf"{ALLOWS.pattern}|correct|checked|review(ed)?|ok|verdict|qc")
"""As a title or as the usual cell, it shows that somebody has checked the rows."""

MISTAKE = re.compile(r"\bmis ?(label|class|diagnos|annotat)")
"""A remark or a title that names a mistake of the labelling."""

SIGNATURE = re.compile(r"((Prof|[A-Z][^\W\dA-Zaeiou]{0,2})\. ?)+[^\W\da-z][\w'-]+( [^\W\da-z][\w'-]+)?")
"""A name after an abbreviation or initials, such as `Dr. Smith` but not `No. Dog`. It says who has checked a row."""

NUMBER = re.compile(r"[-+]?\d+([.,]\d+)?")
INFINITY = re.compile(r"[-+]?inf(inity)?", re.IGNORECASE)

RARER = 3
"""The usual number has at least so many times the images of a stray cell."""

MOST_STRAYS = 3
"""More texts among numbers are classes, such as the letters beside digits."""

FEWEST_OF_CLASS = 5
"""Among numbers, any text with fewer images may be a stray cell."""

LONGEST_REMARK = 6
"""In words. A longer text describes the image."""

MOST_VERDICTS = 8
"""A column with more unusual cells has free text."""

MOST_NAMED = 3
"""If more different cells of a column cancel, as dates do, they are one doubt called `TITLE=*`."""


class Doubt(NamedTuple):
    """text: what was seen. rows: those that it is about; none for a class.

    is_remark: its cell only hints at a wrong label, so `quorate init` asks, and a run warns.
    is_needed: no image is left if it is dropped together with the others.
    """

    name: str
    text: str
    rows: Sequence[TableRow] = ()
    is_remark: bool = False
    is_needed: bool = False


def dropped(doubts: Sequence[Doubt], keep: Collection[str], drop: Collection[str]) -> list[Doubt]:
    """Return the doubts whose rows or images the user leaves out. Raises Unsure for those that are still open."""
    if unsettled := [doubt for doubt in _unsettled(doubts, [*keep, *drop]) if not doubt.is_remark]:
        raise_or_skip(_unsure(unsettled))
    unwanted = set(map(reading, drop))
    return [doubt for doubt in doubts if reading(doubt.name) in unwanted or doubt in unsettled]


def _unsettled(doubts: Sequence[Doubt], answered: Collection[str]) -> list[Doubt]:
    names = set(map(reading, answered))
    return [doubt for doubt in doubts if reading(doubt.name) not in names]


def _unsure(doubts: Sequence[Doubt]) -> Unsure:
    """Return the error with the readings that leave some images."""
    names = tuple(dict.fromkeys(doubt.name for doubt in doubts))
    needed = tuple(dict.fromkeys(doubt.name for doubt in doubts if doubt.is_needed))
    readings: list[tuple[Params, str]] = [({"keep": names}, "take their labels as they are")]
    if others := tuple(name for name in names if name not in needed):
        readings.insert(0, ({"drop": others} | ({"keep": needed} if needed else {}), "leave these out"))
    return Unsure("; ".join(doubt.text for doubt in doubts), readings)


def is_like_no_label(name: str) -> bool:
    """Whether programs or people write this for a missing label."""
    return bool(LIKE_NO_LABEL.fullmatch(name)) or name in MAYBE_MISSING | UNCERTAIN | DITTO_MARKS


def about_classes(counts: Mapping[str, int], *, are_several: bool) -> Iterator[Doubt]:
    """Yield the classes that may stand for a missing label. Among several labels, `None` is a real finding."""
    are_all_doubtful = all(map(is_like_no_label, counts))
    for name, count in sorted(counts.items()):
        is_sign = name in UNCERTAIN and counts.keys().isdisjoint(("0", "0.0"))  # as in -1 and 1
        is_finding = are_several and name.lower() == "none"
        if is_like_no_label(name) and not (is_sign or is_finding):
            text = f"the class {name!r} of {counted(count, 'image')} may mean that there is no label"
            yield Doubt(name, text, is_needed=are_all_doubtful and count == max(counts.values()))


def words_among_numbers(classes: Collection[str]) -> list[str]:
    """Return the classes that are text, if several others are numbers. A grade such as `4a` or `5+` is neither."""
    if sum(bool(NUMBER.fullmatch(name)) for name in classes) < 2:
        return []
    return [name for name in classes if re.search(r"[^\W\d_]{3}|^\D+$", name)]


def about_strays(counts: Mapping[str, int], answered: Collection[str]) -> Iterator[Finding]:
    """Warn of stray cells in a column of labels that otherwise has numbers. `quorate init` asks about them.

    If one text is a proper class, the column mixes names and numbers, and the other texts are classes too.
    """
    numbers = {name: count for name, count in counts.items() if NUMBER.fullmatch(name)}
    texts = {name: counts[name] for name in sorted(words_among_numbers(counts)) if not is_like_no_label(name)}
    if len(texts) > MOST_STRAYS or 2 * sum(numbers.values()) <= sum(counts.values()):
        return
    if not all(_is_stray(*own, numbers) for own in texts.items()):
        return
    doubts = [
        Doubt(name, f"the class {name!r} of {counted(count, 'image')} may be a stray cell among numbers")
        for name, count in texts.items()
    ]
    if unsettled := _unsettled(doubts, answered):
        yield _unsure(unsettled).as_warning("stray cells")


def _is_stray(text: str, count: int, numbers: Mapping[str, int]) -> bool:
    """Whether a text is rare, and either too rare for a class, or infinite, or one of the numbers with a remark."""
    start = NUMBER.match(text)
    has_stray_form = bool(INFINITY.fullmatch(text) or (start and start[0] in numbers))
    return RARER * count <= median(numbers.values()) and (count < FEWEST_OF_CLASS or has_stray_form)


def settle_rows(tables: Mapping[str, JoinedTable], recipe: Recipe, images: Collection[str]) -> dict[str, list[str]]:
    """Remove the doubtful rows that the user drops. Raises Unsure for those that the user does not keep either.

    Returns the images that have lost their labels, by the name of the doubt.
    """
    found = []
    for name, table in tables.items():
        doubts = _with_needed(list(_about_table(table, name, recipe, images)), table, recipe, images)
        found += [(name, doubt) for doubt in doubts]
        if remarks := [doubt for doubt in _unsettled(doubts, [*recipe.keep, *recipe.drop]) if doubt.is_remark]:
            table.unsettled.append(_unsure(remarks).as_warning("remarks"))
    unwanted = {doubt.name for doubt in dropped([doubt for _, doubt in found], recipe.keep, recipe.drop)}
    lost: dict[str, list[str]] = {name: [] for name in sorted(unwanted)}
    for name, doubt in found:
        paths = tables[name].drop(doubt.rows) if doubt.name in unwanted else []
        if paths and name in recipe.label_tables:
            lost[doubt.name] += paths
    return lost


def _with_needed(doubts: list[Doubt], table: JoinedTable, recipe: Recipe, images: Collection[str]) -> list[Doubt]:
    """Return the doubts about a table. If no row is free of them, the largest open one is needed."""
    unsettled = _unsettled(doubts, [*recipe.keep, *recipe.drop])
    doubtful = {id(row) for doubt in _unsettled(doubts, recipe.keep) for row in doubt.rows}
    if not unsettled or any(id(row) not in doubtful for path in images for row in table.rows.get(path, ())):
        return doubts
    largest = max(unsettled, key=lambda doubt: len(doubt.rows))
    return [doubt._replace(is_needed=doubt.name == largest.name) for doubt in doubts]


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
            unused = file.unused_columns([*read, *BOOKKEEPING, ANNOTATOR])
            labels = [own.title for own in columns_in(*recipe.roles.get(recipe.target, ())) if own.table == name]
            yield from _about_columns(rows, unused, of_one_image, labels, recipe)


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
    rows: Sequence[TableRow],
    titles: Collection[str],
    of_one_image: Sequence[Sequence[TableRow]],
    labels: Sequence[str],
    recipe: Recipe,
) -> Iterator[Doubt]:
    """Yield the rows whose cell in one of these unused columns may take their label back.

    of_one_image: the rows of each image that has several. A yes or no in which they differ is about their labels.
    labels: the titles of the columns that have these. A cell that `drop` names counts, whatever the other rows say.
    """
    for title in titles:
        name = plain(title)
        cells = [row.cell(name) for row in rows]
        is_of_labels = {cell.lower() for cell in set(cells)} <= YES | NO and _differ(of_one_image, name)
        cancelling = _cancelling(title, set(cells), is_of_labels=is_of_labels)
        are_one = len(cancelling) > MOST_NAMED
        if is_skipping():  # nobody is asked, so no row may cast a doubt on another
            cancelling = _cancelling(title, set(cells) - {""}, is_of_labels=False)
            are_one = reading(f"{title}=*") in map(reading, (*recipe.keep, *recipe.drop))
        yield from _about_cells(rows, title, cancelling, are_one=are_one)
        remarks = _remarks(rows, title, labels, has_cancelling=bool(cancelling))
        remarks |= _named(title, set(cells), recipe.drop)
        yield from (doubt._replace(is_remark=True) for doubt in _about_cells(rows, title, remarks - cancelling))


def _about_cells(rows: Sequence[TableRow], title: str, cells: set[str], *, are_one: bool = False) -> Iterator[Doubt]:
    """Yield a doubt for the rows with each of these cells in a column, or one for all of them."""
    name = plain(title)
    pairs = ((row.cell(name), row) for row in rows if cells)
    found = [("*" if are_one else cell, row) for cell, row in pairs if cell in cells and not _is_answered(row, cell)]
    for cell, own in lists_by_key(found).items():
        text = f"{own[0].at}{title} is {own[0].cell(name)!r}, which may cancel its label{_others(own)}"
        yield Doubt(f"{title}={cell}", text, own)


def _named(title: str, cells: Collection[str], names: Collection[str]) -> set[str]:
    """Return the cells of a column that these names of doubts mean."""
    own = {name for name in map(reading, names) if name.startswith(reading(f"{title}="))}
    return {cell for cell in cells if reading(f"{title}={cell}") in own} if own else set()


def _remarks(rows: Sequence[TableRow], title: str, labels: Sequence[str], *, has_cancelling: bool) -> set[str]:
    """Return the cells of a column that hint at a wrong label. A subtype, which only some classes have, does not."""
    name = plain(title)
    cells = [row.cell(name) for row in rows]
    counts = Counter(cells)
    if found := _objections(counts, labels):
        return set() if _follows_labels(rows, cells, labels) else found
    found = set() if has_cancelling else _exceptions(title, counts, labels)
    values = list(map(bool, cells)) if "" in counts else cells
    return set() if found and _follows_labels(rows, values, labels) else found


def _objections(counts: Counter[str], labels: Sequence[str]) -> set[str]:
    """Return the short remarks that speak of the label or begin by taking it back, if a minority of rows has them."""
    if 2 * len(counts) > counts.total():  # names, measurements or free text
        return set()
    titles = {word for title in labels for word in _words(title).split()}
    found = {cell for cell in counts if _is_objection(cell, titles)}
    return found if 2 * sum(counts[cell] for cell in found) < counts.total() else set()


def _is_objection(cell: str, titles: Collection[str]) -> bool:
    words = [word for word in _words(cell).split() if not word.isdecimal()]
    if len(words) > LONGEST_REMARK or _approves(cell):
        return False
    if MISTAKE.search(" ".join(words)) or (words[1:] and any("label" in word for word in words)):
        return not has_folders(cell)
    rest = FILLERS.sub("", " ".join(word for word in words if word not in titles)).strip()
    return bool(re.match(rf"(?:{CANCELS.pattern})(ly)?\b", rest))


def _exceptions(title: str, counts: Counter[str], labels: Sequence[str]) -> set[str]:
    """Return the unusual cells of a column whose cells are mostly empty or the same, if they may be verdicts.

    In any language, that is a numbered phrase among empty cells, or one with the title of the labels. Any other cell
    may be a fact about the image, so the title or the usual cell must show that somebody has checked the rows.
    """
    usual, count = next(iter(counts.most_common(1)), ("", 0))
    if 2 * count <= counts.total():
        return set()
    others = counts.keys() - {usual, ""}
    if MISTAKE.search(_words(title)):
        return {cell for cell in others if not _says_no(cell)}
    if len(others) > MOST_VERDICTS:
        return set()
    verdicts = {cell for cell in others if _subject(cell) and not _approves(cell)}
    if any(CHECKS.fullmatch(_subject(text)) for text in (title, usual)):
        return {cell for cell in verdicts if not SIGNATURE.fullmatch(cell)}
    phrases = set(filter(_is_phrase, verdicts))
    of_labels = {cell for cell in phrases if any(f" {_words(own)} " in f" {_words(cell)} " for own in labels)}
    return of_labels if usual else of_labels | {cell for cell in phrases if cell[0].isdecimal()}


def _is_phrase(cell: str) -> bool:
    """Whether a cell has a few words, and not just one with a number, a unit or a letter, as `1 early` has."""
    words = [word for word in cell.split() if re.search(r"[^\W\d_]{3}", word)]
    return 1 < len(words) <= LONGEST_REMARK and not has_folders(cell)


def _follows_labels(rows: Sequence[TableRow], values: Sequence[object], labels: Sequence[str]) -> bool:
    """Whether a value for each row only says in other words what its labels say."""
    names = list(map(plain, labels))
    pairs = {(tuple(map(row.cell, names)), value) for row, value in zip(rows, values, strict=True)}
    return 2 * len(pairs) <= len(rows) and len(pairs) == len(dict(pairs))


def _approves(cell: str) -> bool:
    return cell.lower() in YES or bool(CONFIRMS.fullmatch(_subject(cell)))


def _subject(text: str) -> str:
    """Return the words of a title or a cell without numbers and FILLERS."""
    return FILLERS.sub("", re.sub(r"\b\d+\b", "", _words(text)).strip()).strip()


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
