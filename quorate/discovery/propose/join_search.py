"""Finds how a table or a list can be joined to the images."""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Literal

from quorate.data.reading.image_index import ImageIndex, shared_folders
from quorate.data.reading.join import key_of
from quorate.data.reading.name_words import stem
from quorate.data.reading.tables import Join, numbered, plain
from quorate.discovery.propose.fields import Field
from quorate.discovery.propose.sheets import Sheet, lists_folders, sample, shape
from quorate.infra.formats import json_tables
from quorate.infra.formats.tables import ALL_SEPARATORS, SEPARATORS, open_table, with_joined_header
from quorate.schemas.errors import DataError

MOST_KEYS = 12
"""The first columns of a table are tried as its key."""

SOME, NEARLY_ALL = 0.3, 0.9
"""A table must name some of a field's values. Plain numbers may match by chance, so they must be nearly the same."""

MOSTLY = 0.8
"""With this share of different cells, a column has one row for each key, apart from slips."""

INDEX_NAME = re.compile(r"|unnamed: ?0|index|row", re.IGNORECASE)
ID_NAME = re.compile(r"id\b|patient|subject|case|image|img|file|class|label|code", re.IGNORECASE)
"""The name of a column whose numbers are meant as keys."""


_Found = tuple[tuple[float, ...], Join]
"""A score, and the join that has it."""


class JoinSearch:
    """The ways to join one file. key: the column that the user has named. Raises DataError if it is no table."""

    def __init__(self, file: Path, encoding: str | None, key: str | None = None) -> None:
        self._key = key
        self._encoding, self._is_json = encoding, file.suffix.lower() in json_tables.SUFFIXES
        self._sheets = [_sheet(file, encoding, SEPARATORS)]
        if file.suffix.lower() in (".txt", ".lst") or len(self._sheets[0].header) == 1:
            with suppress(DataError):
                self._sheets += [_sheet(file, encoding, [own]) for own in ALL_SEPARATORS[len(SEPARATORS) :]]

    @property
    def is_list(self) -> bool:
        """Whether it has a single column."""
        return not any(len(sheet.header) > 1 and _is_even(sheet) for sheet in self._sheets)

    def to_images(self, index: ImageIndex) -> Join | None:
        """The join by a column that names images."""
        return _best(found for sheet, column in self._columns() for found in self._by_name(sheet, column, index))

    def to_names(self, names: Sequence[str]) -> Join | None:
        """The join by one or two columns whose words spell some names of files: `12` and `left` for `12_Left.png`."""
        sheet, keys = self._sheets[0], set(map(key_of, names))
        known = {word for key in keys for word in key.split()}
        cells = {i: sheet.values(i) for i in range(len(sheet.header)) if not sheet.has_measurements(i)}
        columns = [i for i, own in cells.items() if own[0] and known & set(key_of(" ".join(sample(own))).split())]
        singles = [(i,) for i in columns if not cells[i][-1].isdecimal()]  # any column of numbers fits `1.png`
        starts, ends = ({key.split(" ")[place] for key in keys} for place in (0, -1))
        first = [i for i in columns if starts & {key_of(cell).split(" ")[0] for cell in set(cells[i])}]
        last = [i for i in columns if ends & {key_of(cell).split(" ")[-1] for cell in set(cells[i])}]
        for key in (*singles, *((i, j) for i in first[:MOST_KEYS] for j in last[:MOST_KEYS] if i != j)):
            title, *rows = (key_of(" ".join(row)) for row in zip(*(cells[i] for i in key), strict=True))
            if title not in keys and len(keys.intersection(rows)) >= SOME * len(keys):
                return Join(key=tuple(cells[i][0] for i in key), matches="name", encoding=self._encoding)
        return None

    def to_folders(self, folders: Collection[str]) -> Join | None:
        """The join by a column with the paths of some of these folders, such as those of studies."""
        for sheet, column in self._columns():
            cells = sample(sheet.values(column))
            places = [_place_of(cell, folders) for cell in cells]
            place, count = Counter(places).most_common(1)[0]
            if place and count > 1 and 2 * count > len(cells):
                prefix, depth = place
                levels = "+".join(f"folder{level}" for level in range(1, depth + 1))
                join = self._join(sheet, column, levels, is_known=bool(places[0]))
                return join.model_copy(update={"prefix": prefix})
        return None

    def to_fields(self, targets: Sequence[Field], *, may_be_part: bool) -> Join | None:
        """The join by a column with the values of a field. may_be_part: it may have only a few, as for the test."""
        columns = ((sheet, column) for sheet, column in self._columns() if _is_even(sheet))
        return _best(own for sheet, column in columns for own in self._by_value(sheet, column, targets, may_be_part))

    def by_row_numbers(self, fields: Mapping[str, set[str]]) -> Join | None:
        """The join of a table that has a row for each of the numbers of a field. fields: the keys of each."""
        sheet, starts = self._sheets[0], list[Literal[0, 1]]([0, 1])
        if self._key or (len(sheet.rows) > 1 and _only_counts_rows(sheet, 0)):
            return None  # its rows have ids of their own
        is_title = len(sheet.rows) > 1 and all(cell not in sheet.values(i)[1:] for i, cell in enumerate(sheet.rows[0]))
        has_repeats = len(set(map(tuple, sheet.rows))) < len(sheet.rows)
        headers = [True] if self._is_json else [False, *([True] if is_title and has_repeats else [])]
        for header in headers:
            for start in starts:
                numbers = set(map(str, range(start, start + len(sheet.rows) - header)))
                if name := next((name for name, keys in fields.items() if keys == numbers and len(keys) > 1), None):
                    return Join(rows_from=start, matches=name, header=header, encoding=self._encoding)
        return None

    def _columns(self) -> Iterator[tuple[Sheet, int]]:
        for sheet in (sheet for sheet in self._sheets if sheet.rows):
            titles = list(map(plain, sheet.rows[0]))
            if self._key and plain(self._key) in titles:
                yield sheet, titles.index(plain(self._key))
            else:
                first = range(min(MOST_KEYS, len(titles)))
                yield from ((sheet, i) for i in first if not (_only_counts_rows(sheet, i) or sheet.has_measurements(i)))

    def _by_name(self, sheet: Sheet, column: int, index: ImageIndex) -> Iterator[_Found]:
        cells = sample(sheet.values(column))
        named = {found[0]: cell for cell in cells if cell and (found := index.named(cell))}
        are_numbers = all(map(str.isdecimal, named.values()))
        if len(named) < max(min(2, len(cells)), (NEARLY_ALL * (len(cells) - 1) if are_numbers else len(cells) / 50)):
            return
        if lists_folders(replace(sheet, rows=sheet.rows[1:], path=column), index):
            return
        folders = sum(shared_folders(cell.split("/")[:-1], path) for path, cell in named.items())
        score = (not are_numbers, len(named), folders, len(sheet.header) > 1)
        yield score, self._join(sheet, column, None, is_known=bool(index.named(cells[0])))

    def _by_value(self, sheet: Sheet, column: int, targets: Sequence[Field], may_be_part: bool) -> Iterator[_Found]:
        cells = sheet.values(column)
        keys = set(map(key_of, set(cells))) - {""}
        is_unique = len(keys) >= MOSTLY * len(cells)
        for target in (target for target in targets if len(keys.intersection(target.sampled_keys)) > 1):
            join = self._join(sheet, column, str(target.source), is_known=key_of(cells[0]) in target.keys)
            shared = keys & target.keys
            likeness = len(shared) / max(1, len(keys | target.keys) - join.header)
            are_words, is_named = not "".join(shared).isdecimal(), bool(join.header and ID_NAME.search(cells[0]))
            is_part = (may_be_part or are_words) and is_unique and len(shared) >= NEARLY_ALL * (len(keys) - join.header)
            share = sum(key in keys for key in target.sampled_keys) / len(target.sampled_keys)
            fits = share >= SOME and (are_words or likeness >= (SOME if is_named and is_unique else NEARLY_ALL))
            above = _folder_above(sheet, column, target, targets, is_unique=len(keys) == len(cells)) if fits else None
            if above:
                title = (sheet.rows[0] if join.header else sheet.header)[above[0]]
                join = join.model_copy(update={"key": (title, *join.key), "matches": f"{above[1]}+{target.source}"})
            said = _determined(sheet, column)
            if is_part or (fits and (said or is_unique or above)):
                is_namesake = str(target.source).endswith(f":{join.key[0]}")
                is_key, is_meant = is_unique or bool(above), is_named or are_words
                yield (is_key, is_meant, round(likeness, 1), min(said, 2), is_namesake, share), join

    def _join(self, sheet: Sheet, column: int, matches: str | None, *, is_known: bool) -> Join:
        """is_known: the first row has the key of an image. If not, that image may only be missing."""
        first, *others = sheet.values(column)
        header = self._is_json or not (is_known or stem(first) != first or shape(first) in map(shape, sample(others)))
        key = (first or str(column + 1)) if header else sheet.header[column]
        return Join(key=(key,), matches=matches, header=header, encoding=self._encoding)


def _sheet(file: Path, encoding: str | None, separators: Sequence[str]) -> Sheet:
    """All rows but the titles, with the header as the first if there is one. Raises DataError."""

    def width(cells: Sequence[str]) -> int:
        return min(3, any(cells) + sum(map(bool, cells[1:])))

    table = with_joined_header(open_table(file, width, encoding, 3, separators), width)
    rows = [cells for _, cells in table.rows()]
    below = [cells for _, cells in table.rows(table.top)] if table.top > 1 else rows
    are_titles = sum(sum(map(bool, cells)) > 1 for cells in rows[: len(rows) - len(below)]) < 3
    if separators == SEPARATORS and are_titles and len(set(map(len, below))) == 1 and len(below) > len(rows) / 2:
        rows = below
    if separators == [" "] and min(map(len, rows), default=0) == 2:
        rows = [[cells[0], " ".join(cells[1:])] for cells in rows]
    return Sheet(file, numbered(max(map(len, rows), default=0)), rows)


def _place_of(cell: str, folders: Collection[str]) -> tuple[str, int] | None:
    """For a path that ends in one of these folders: what stands before that folder, and its depth."""
    path = cell.replace("\\", "/").rstrip("/")
    if "/" not in path:
        return None
    starts = [0, *(slash.end() for slash in re.finditer("/", path))]
    return next(((cell[:start], path.count("/", start) + 1) for start in starts if path[start:] in folders), None)


def _folder_above(
    sheet: Sheet, key: int, target: Field, targets: Sequence[Field], *, is_unique: bool
) -> tuple[int, str] | None:
    """For ids that begin anew at each owner: the column that tells their rows apart, and its level of folders.

    is_unique: no two rows have one id. The folders must then repeat some, and a further column must remain.
    """
    for column in (own for own in range(min(MOST_KEYS, len(sheet.header))) if own != key):
        names = set(map(key_of, set(sheet.values(column)[1:])))
        pairs = set(zip(sheet.values(column), sheet.values(key), strict=True))
        for folder in targets if len(pairs) == len(sheet.rows) else ():
            if re.fullmatch(r"folder\d+", str(folder.source)) and folder is not target and names <= folder.keys:
                places = {own for own in zip(folder.values, target.values, strict=True) if all(own)}
                if not is_unique or (len(places) > len(target.counts) and len(sheet.header) > 2):
                    return column, str(folder.source)
    return None


def _only_counts_rows(sheet: Sheet, column: int) -> bool:
    """Whether a column is the index that pandas writes, beside a real id."""
    title, first, *_ = *sheet.values(column), ""
    return bool(INDEX_NAME.fullmatch(title)) and first.isdecimal() and len(sheet.header) > 2


def _is_even(sheet: Sheet) -> bool:
    """Whether the rows are equally long, unlike lines of prose that spaces or commas cut."""
    lengths = Counter(map(len, sheet.rows[:200]))
    return max(lengths.values(), default=0) >= NEARLY_ALL * lengths.total()


def _determined(sheet: Sheet, key: int) -> int:
    """How many other columns have a single value for each key."""
    keys, columns = sheet.values(key), set(range(min(MOST_KEYS, len(sheet.header)))) - {key}
    return sum(len(set(zip(keys, sheet.values(i), strict=True))) == len(set(keys)) for i in columns)


def _best(found: Iterator[_Found]) -> Join | None:
    _, join = max(found, key=lambda own: own[0], default=((), None))
    return join
