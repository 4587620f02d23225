"""Readings in which one table gives the classes, or one for each owner or part of the split."""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from posixpath import basename, splitext
from typing import NamedTuple

from quorate.data.reading import document
from quorate.data.reading.fields import MAIN, Column, Flags
from quorate.data.reading.file_tree import FileTree
from quorate.data.reading.formats import named_table
from quorate.data.reading.formats.captions import IMAGE, BadCaptions, BrokenJson
from quorate.data.reading.image_index import ImageIndex
from quorate.data.reading.layouts import match_layout, matching_files
from quorate.data.reading.old_keys import ROLE_OF
from quorate.data.reading.part_names import PART_NAME, part_named
from quorate.data.reading.path_patterns import Fields, PathPattern, literal
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.tables import Join, plain
from quorate.data.selection import GROUP_COLUMN
from quorate.discovery.propose.columns import ROLE_NAMES, Columns, divide_alike, united
from quorate.discovery.propose.levels import Level, layout_of, levels_of, role
from quorate.discovery.propose.sheets import Sheet, read_sheet, shape
from quorate.discovery.propose.table_rows import Row, parts_in, rows_of
from quorate.discovery.propose.titles import title_of
from quorate.discovery.reading import Choices, Reading
from quorate.infra.formats.tables import WrongEncoding
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import DataError

TABLE_NAME = re.compile(r".*\.(csv|tsv|txt|lst|xls[xmb]?|ods)|.*results_\d+\.token", re.IGNORECASE)
JSON_NAME = re.compile(r".*\.(jsonl?|ndjson)", re.IGNORECASE)
FORMAT_NAME = re.compile(rf".*({'|'.join(map(re.escape, document.SUFFIXES))})", re.IGNORECASE)
JOINED_NAME = re.compile(f"{TABLE_NAME.pattern}|{JSON_NAME.pattern}", re.IGNORECASE)
NOT_LABELS = re.compile(r"submission|predictions?|readme|licen[sc]e|requirements", re.IGNORECASE)
CLEAR_LABEL = re.compile(r"label|class|diagnosis|dx|target", re.IGNORECASE)
"""With such a word in its name, a column overrules folders that could be classes."""

_word = r"(?i)(?<![^\W_])(?:{})(?![^\W_])".format
"""A regular expression that finds another only as a whole word."""

MOST_TABLES = 200
"""Files that are tried as tables, the highest in the tree first."""

MOST_ALIKE = 5
"""If so many workbooks whose names differ only in numbers name no image, the others are not opened."""

LAST_RESORT = -1.5
"""The score of captions that are only read if the data have no plausible classes."""

LABELLING = 20.0
"""The score of a table of `quorate label`. It beats any other reading, although it has few of the images."""

FEW_NAMESAKES = 5
"""If more files of one type have the names of images, they are side files and not tables."""


class Family(NamedTuple):
    """Tables that one recipe reads. file: their path or pattern. members: each with its path's fields.

    skipped: the files that the pattern matches too, but that have no labels or are excluded.
    """

    file: Path
    members: Sequence[tuple[Columns, Fields]]
    skipped: Sequence[str] = ()

    @property
    def sheets(self) -> list[Sheet]:
        """The tables with all their rows."""
        return [columns.whole for columns, _ in self.members]

    @property
    def flags(self) -> list[str]:
        """The columns with 0 or 1 for one class each. A table may lack some of them."""
        titles: dict[str, str] = {}
        for columns, _ in united(self.members):
            titles |= {plain(title): title for title in columns.flags if plain(title) not in titles}
        return list(titles.values())

    @property
    def has_empty_flags(self) -> bool:
        """Whether a table has one of these columns, but no 0 or 1 in it."""
        flags = set(map(plain, self.flags))
        return any(flags & {*map(plain, own.whole.header)} - {*map(plain, own.flags)} for own, _ in self.members)

    @property
    def has_patients(self) -> bool:
        """Whether one of several tables of `quorate label` has its column of patients. The others may lack it."""
        written = (own for own, _ in self.members if own.selection is not None and "group" in own.roles)
        return any(plain(own.whole.header[own.roles["group"]]) == GROUP_COLUMN for own in written)

    def column(self, sheet: Sheet, place: int) -> str:
        """What a recipe calls a column of one of the tables: its title, or its number if the titles differ."""
        if not sheet.has_header:
            return f"column{place + 1}"
        title = sheet.header[place]
        is_shared = title and all(plain(title) in map(plain, own.header) for own in self.sheets)
        return title if is_shared or title in self.flags else str(place + 1)

    def join(self) -> Join:
        """How the rows of the tables name their images."""
        sheets = self.sheets
        return Join(
            key=(*max(sheet.folders for sheet in sheets), self.column(sheets[0], sheets[0].path)),
            header=sheets[0].has_header,
            encoding=sheets[0].encoding,
            skip_tables=tuple(self.skipped),
            any_extension=any(sheet.has_other_extensions for sheet in sheets),
        )

    def lacks_somewhere(self, flag: str) -> bool:
        """Whether this is one of these columns, and a table lacks it."""
        headers = (map(plain, own.header) for own in self.sheets)
        return flag in self.flags and any(plain(flag) not in header for header in headers)

    @property
    def has_labels_with_spaces(self) -> bool:
        """Whether some lines of `path label` have further words. A few short lines only lack a third cell."""
        lengths = [list(map(len, own.rows)) for own in self.sheets if not own.has_header and own.file.suffix != ".csv"]
        uneven = (own for own in lengths if min(own) == 2 < max(own))
        return any(own[0] < max(own) or 4 * own.count(2) > len(own) for own in uneven)


class TableSearch:
    """Finds the tables that name the images of a tree. problems: why files could not be read as tables.

    broken_json: the same for the JSON files that may have captions. They matter if another one has.
    broken: the problem of each CSV file and workbook.
    """

    def __init__(self, tree: FileTree, choices: Choices, index: ImageIndex) -> None:
        self.tree, self.choices, self.all_images = tree, choices, index
        self.problems: list[DataError] = []
        self.broken_json: list[DataError] = []
        self.broken: dict[Path, DataError] = {}
        self._opened: dict[Path, Columns | None] = {}

    @cached_property
    def index(self) -> ImageIndex:
        """The images that a table of labels may name: those in the user's layout. Raises DataError."""
        if not self.choices.layout:
            return self.all_images
        return ImageIndex(self.tree.root, match_layout(self.tree, self.choices.layout), any_extension=True)

    def families(self) -> list[Family]:
        """The tables in the tree that may have labels."""
        tables, found = self._open_all(), []
        while tables:
            found.append(family := self._largest_family(tables))
            members = {sheet.file for sheet in family.sheets}
            tables = {path: columns for path, columns in tables.items() if columns.sheet.file not in members}
        return found

    def side_table(self, file: Path) -> Family | None:
        """A table without labels, if it names images.

        One that is not UTF-8 is read byte by byte, which keeps its ids apart. Leaving it out would lose its patients,
        and refusing it would let any stray table beside the images stop the command.
        """
        columns = None
        with suppress(DataError):
            try:
                columns = self.open(file)
            except WrongEncoding:
                columns = self._read(file, self.choices.encoding or "latin-1")
        return Family(file, [(columns, {})]) if columns else None

    def open(self, file: Path) -> Columns | None:
        """The columns of a table; None if none names images. Raises DataError."""
        if file not in self._opened:
            self._opened[file] = self._read(file, self.choices.encoding)
        return self._opened[file]

    def reading(self, file: Path, tables: Sequence[tuple[Columns, Fields]], skipped: Sequence[str] = ()) -> Reading:
        """The reading of some tables, each with the fields of its path. file: their path or pattern."""
        tables = sorted(united(tables), key=lambda own: not own[0].has_several_labels)  # a short one may show one each
        first, fields = tables[0]
        rows = [row for columns, own in tables for row in rows_of(columns, own, self.index, self.choices.match)]
        paths = [row.path for row in rows]
        levels = levels_of(self.tree.root, paths) if len({path.count("/") for path in paths}) == 1 else []
        labelling = _score_of_labelling(file, tables)
        classes = {row.label for row in rows} if labelling else set()  # their folders may lie beside one of new images
        recipe = self._with_folders(self._recipe(Family(file, tables, skipped)), rows, levels, classes)
        tags = sum((columns.tags for columns, _ in tables), Counter[str]())
        return Reading(
            recipe=recipe,
            images=len(set(paths)) + sum(columns.unlabelled for columns, _ in tables),
            classes=Counter(row.label for row in rows) if "class" in recipe.roles else tags,
            labels={} if "caption" in recipe.roles or first.is_review else {row.path: row.label for row in rows},
            is_titled=first.is_titled,
            score=labelling or _score(first, rows, levels, has_fields=bool(fields)),
            question=self._about_rows(file, rows, tables) or first.question(),
        )

    def _about_rows(
        self, file: Path, rows: Sequence[Row], tables: Sequence[tuple[Columns, Fields]]
    ) -> DataError | None:
        """Return the error for tables of which no row has an image, or the question about a row that has two."""
        if not rows and self.choices.match == "path":
            hint = advise("correct the paths, or write {}", Flag("match", "name"))
            return DataError(f"{file}: no row has the path of an image", hint=hint)
        if not (row := next((row for row in rows if row.rival), None)):
            return None
        by_path = (own for columns, fields in tables for own in rows_of(columns, fields, self.index, "path"))
        return row.question(file, has_paths=any(by_path))

    def _read(self, file: Path, encoding: str | None) -> Columns | None:
        sheet = read_sheet(file, self.index, encoding, self.choices.columns.get("path"))
        return Columns(sheet, self.choices.columns) if sheet else None

    def _recipe(self, family: Family) -> Recipe:
        first = family.members[0][0]
        recipe = Recipe(family.file, tables={MAIN: family.join()}, separator=first.separator)
        for key, place in first.roles.items():
            if key != "path":
                recipe = recipe.with_role(ROLE_OF.get(key, key), Column(MAIN, family.column(first.sheet, place)))
        if family.has_patients:
            recipe = recipe.with_role("group", Column(MAIN, GROUP_COLUMN))
        if first.series:
            return recipe.with_role("caption", Column(MAIN, first.series))
        if first.flags:
            has_several = first.has_several_labels or family.has_empty_flags
            return recipe.with_role("labels" if has_several else "class", Flags(tuple(family.flags)))
        return recipe

    def _open_all(self) -> dict[str, Columns]:
        found, misses = {}, Counter[str]()
        for path in (*tables_among(self.tree), *self._in_formats()):
            if misses[shape(path)] >= MOST_ALIKE:
                continue
            try:
                columns = self.open(self.tree.root / path)
            except DataError as e:
                if not path.lower().endswith(".txt"):
                    self.problems.append(e)
                    self.broken[self.tree.root / path] = e
                continue
            if columns and self._may_have_labels(columns):
                found[path] = columns
            misses[shape(path)] += columns is None and path.lower().endswith("xlsx")
        return found

    def _in_formats(self) -> Iterator[str]:
        """The files in a named format that are no tables. Other JSON files only give fields."""
        wants_captions = "caption" in self.choices.columns or not self.choices.names_classes
        for path in tables_among(self.tree, FORMAT_NAME):
            try:
                table = named_table(self.tree.root / path, self.choices.encoding)
            except BrokenJson as e:
                self.problems += [e] if wants_captions and isinstance(e, BadCaptions) else []
                self.broken_json += [e] if wants_captions else []
            except DataError as e:
                self.problems.append(e)
            else:
                yield from [path] if table and (wants_captions or table.export.image != IMAGE) else ()

    def _may_have_labels(self, columns: Columns) -> bool:
        if IMAGE in columns.sheet.header:
            return "caption" in columns.roles
        is_unwanted = columns.has_guessed_captions and self.choices.names_classes
        return bool(columns.candidates or (columns.labels and not is_unwanted))

    def _largest_family(self, tables: Mapping[str, Columns]) -> Family:
        """The first of these tables, with as many others as one pattern matches."""
        first = next(iter(tables))
        families = [Family(self.tree.root / first, [(tables[first], {})])]
        for text in table_patterns(first, {name for path in self.tree.images for name in path.split("/")[:-1]}):
            pattern = PathPattern(text)
            files = {path: fields for path in self.tree.others if (fields := pattern.match(path))}
            own = {path: columns for path in files if (columns := self._like(tables[first], path, tables))}
            lost = [path for path in files if path not in own and part_named(files[path].get("split", "")) != "test"]
            varies = all(len({files[path][name] for path in own}) > 1 for name in pattern.fields)
            misses_labels = any(tables[path].labels for path in files if path in tables and path not in own)
            if varies and first in own and not (lost or misses_labels):
                every = (file.relative_to(self.tree.root).as_posix() for file in matching_files(self.tree.root / text))
                skipped = [path for path in every if path not in own]
                families.append(Family(self.tree.root / text, [(own[path], files[path]) for path in own], skipped))
        return max(families, key=lambda family: len(family.members))

    def _like(self, first: Columns, path: str, tables: Mapping[str, Columns]) -> Columns | None:
        """The columns of a table, if the recipe of the first can read it. It may be too short to show its roles."""
        if path in tables and tables[path].is_like(first):
            return tables[path]
        other = self._opened.get(self.tree.root / path)
        if not (other and (other.whole.header, other.whole.path) == (first.whole.header, first.whole.path)):
            return None
        names = {role: first.whole.header[place] for role, place in first.roles.items()}
        if "labels" in other.roles and other.target == first.target:
            names["labels"] = names.pop("label", names.get("labels", ""))
        columns = Columns(other.whole, {**dict.fromkeys((*ROLE_NAMES, "group")), **names})
        is_unlabelled = len(set(columns.labels)) == 1 and "test" in parts_in(path)
        return None if is_unlabelled else columns

    def _with_folders(self, recipe: Recipe, rows: Sequence[Row], levels: Sequence[Level], classes: set[str]) -> Recipe:
        """The recipe with a root if its rows need one, and with a layout if folders add to its roles.

        classes: a level of folders with one of these names has no role.
        """
        with_root = replace(recipe, root=self.tree.root, layout=self.choices.layout)
        if self.choices.layout:
            return with_root
        free = {i: level for i, level in enumerate(levels) if level.pattern is None and not classes & level.distinct}
        roles = {i: role(level, None) for i, level in free.items() if not _has_classes(level, rows)}
        layout = layout_of(levels, {i: name for i, name in roles.items() if name not in recipe.roles})
        if _crosses_folders(rows, layout):
            layout = layout.replace("{split}", "{part}")
        is_exact = all(row.is_exact for row in rows)
        if PathPattern(layout).fields or (levels and not is_exact and not all(row.is_unique for row in rows)):
            return replace(with_root, layout=(layout,))
        return recipe if is_exact and not self.choices.root else with_root


def tables_among(tree: FileTree, name: re.Pattern[str] = TABLE_NAME) -> list[str]:
    """The files that may be tables about the images, the highest first."""
    paths = [path for path in tree.others if name.fullmatch(path) and not NOT_LABELS.search(basename(path))]
    return sorted(without_side_files(paths, tree), key=lambda path: path.count("/"))[:MOST_TABLES]


def without_side_files(paths: Sequence[str], tree: FileTree) -> list[str]:
    """The files but those that belong to one image each, as `7.txt` does to `7.jpg`.

    A few namesakes are chance: a plot `labels.jpg` must not hide `labels.csv`.
    """
    stems = set(map(_stem, tree.images if paths else ()))
    namesakes = Counter(splitext(path)[1] for path in paths if _stem(path) in stems)
    return [path for path in paths if _stem(path) not in stems or namesakes[splitext(path)[1]] <= FEW_NAMESAKES]


def _stem(path: str) -> str:
    return splitext(basename(path))[0]


def _crosses_folders(rows: Sequence[Row], layout: str) -> bool:
    """Whether the table of one part names images in the folder of another, and no row needs that folder to find its.

    The folder `val2014` of COCO has images of all parts of Karpathy's split.
    """
    pattern = PathPattern(layout)
    if "split" not in pattern.fields or not all(row.is_unique for row in rows):
        return False
    return any(row.part and row.part != part_named((pattern.match(row.path) or {}).get("split", "")) for row in rows)


def _has_classes(level: Level, rows: Sequence[Row]) -> bool:
    """Whether the folders of a level only sort the images by their labels, which the table may correct."""
    pairs = {(name, row.label) for name, row in zip(level.names, rows, strict=True)}
    have_same_names = all((name, name) in pairs and not name.isdecimal() for name in level.distinct)
    are_labels = len(pairs) == len(level.distinct) or have_same_names
    return role(level, None) == "owner" and not level.names_owners and are_labels


def _score_of_labelling(file: Path, tables: Sequence[tuple[Columns, Fields]]) -> float:
    """That of the tables of `quorate label`, which also hold the earlier labels; 0 for others."""
    if all(columns.selection is None or not columns.labels for columns, _ in tables):
        return 0.0
    return LABELLING * (2 if file.name == "labels.csv" else 1)  # a batch for another tool may lie beside it


def _score(columns: Columns, rows: Sequence[Row], levels: Sequence[Level], *, has_fields: bool) -> float:
    """A table beats class folders if it names its labels as such, and says more than the folders do.

    Columns of 0 and 1 count as named if the table's name says so, or if each owner or part has such a table.
    """
    if not has_fields and parts_in(columns.sheet.file.name) == {"test"}:  # it often has no labels
        return -5.0
    if not columns.labels:
        return -2.0
    if columns.has_guessed_captions:
        return LAST_RESORT
    if any(divide_alike(level.names, [row.label for row in rows]) for level in levels):
        return 1.0 if has_fields or columns.roles.keys() & {"group", "split", "client", "domain"} else -1.0
    title = title_of(columns.sheet, columns.roles["label"]) if "label" in columns.roles else None
    is_named = columns.sheet.export or (title and title.names_labels and CLEAR_LABEL.search(str(title)))
    has_label_columns = columns.flags and (has_fields or CLEAR_LABEL.search(columns.sheet.file.name))
    return 1.0 if is_named or has_label_columns else -1.0


def table_patterns(table: str, folders: Collection[str]) -> Iterator[str]:
    """The path of a table with `{split}` for a part's name in it, with `{owner}` for a folder's name, or both."""
    with_split = re.sub(_word(PART_NAME), "{split}", literal(table))
    yield with_split
    folder, slash, name = literal(table).rpartition("/")
    yield folder + slash + re.sub(_word(PART_NAME), "{split}", name)
    for name in sorted(name for name in folders if name.lower() in table.lower() and not part_named(name)):
        yield from (re.sub(_word(re.escape(name)), "{owner}", text) for text in (literal(table), with_split))
