"""The fields that tables and lists give the images. Their rows name images, patients, ids or numbers of classes."""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property, partial
from itertools import islice
from pathlib import Path
from posixpath import basename, dirname

from quorate.data.reading.field_values import FieldValues
from quorate.data.reading.fields import Column
from quorate.data.reading.image_index import ImageIndex
from quorate.data.reading.join import key_of
from quorate.data.reading.layouts import matching_files
from quorate.data.reading.part_names import PART_WORD, part_named, parts_of, parts_within
from quorate.data.reading.path_fields import PATH_FIELD
from quorate.data.reading.path_patterns import Exclusions, has_fields, literal
from quorate.data.reading.recipe import Recipe, needed_tables
from quorate.data.reading.tables import Join, column_indices, plain
from quorate.discovery.propose.fields import ColumnField, PathFields, below
from quorate.discovery.propose.join_search import MOST_KEYS, JoinSearch
from quorate.discovery.propose.sheets import sample, shape
from quorate.discovery.propose.table_rows import images_of
from quorate.discovery.propose.tables import Family, TableSearch
from quorate.schemas.errors import DataError

ANY_SIZE, SIZE_PER_IMAGE = 500_000, 500
"""Bytes. A larger file is probably a log, so a join is looked for only if the user names it."""

MOST_JOINED = 30
"""Further tables, lists and JSON files for which a join is looked for."""

FIRST_TABLES = 6
"""The tables of a pattern that show how all are joined."""

MOST_COLUMNS = 60
"""The columns of such a table that become fields."""

PROBABILITY = re.compile(r"0\.0*[1-9]")
STARTS_WITH_PART = re.compile(r"(.*/)?\{split\}[^/]*(\.\w+)")


class JoinedFields:
    """Joins tables to the images. families: those that are open already, and whose rows name images.

    problems: why tables that fit the images cannot be read.
    """

    def __init__(self, tables: TableSearch, families: Sequence[Family], paths: PathFields) -> None:
        self._tree, self._index, self._paths = tables.tree, tables.all_images, paths
        self._search = partial(JoinSearch, encoding=tables.choices.encoding, key=tables.choices.columns.get("path"))
        self._exclusions = Exclusions(tables.choices.exclude)
        self._known = [field for family in families for field in _of_family(family, tables)]
        self.problems: list[DataError] = []
        joins = {field.source.table: field.join for field in self._known}
        self.joins = {table: self._without_excluded(table, join) for table, join in joins.items()}
        self.values = FieldValues(ImageIndex(self._tree.root, self._index.images), self.joins)

    def fields(self, files: Sequence[Path]) -> list[ColumnField]:
        """The fields of the families, of tables that give a split together, and of those files that can be joined."""
        largest, known = ANY_SIZE + SIZE_PER_IMAGE * len(self._tree.images), {field.table for field in self._known}
        files = [file for file in files if file not in known and file.stat().st_size <= largest]
        first_of_kind = {shape(str(file)): file for file in reversed(files)}.values()
        searches, found = {}, list[ColumnField]()
        for file in sorted(files, key=lambda file: file not in first_of_kind)[:MOST_JOINED]:
            with suppress(DataError):
                searches[below(file, self._tree.root)] = self._search(file)
        for table, search in searches.items():
            found += self._of_table(table, search.to_images(self._index) or search.to_names(sample(self._tree.images)))
        for _ in range(2):  # a table may refer to another one
            for table, search in searches.items():
                if table not in self.joins:
                    found += self._of_table(table, self._to_fields(table, search, [*self._known, *found]))
        return _with_clear_names([*self._known, *self._of_splits([*self._known, *found]), *found])

    def of_pattern(self, pattern: str) -> list[ColumnField]:
        """The fields of the tables that a user names: first that of their names. Raises DataError."""
        if pattern not in self.joins:
            files = matching_files(self._tree.root / pattern, reads_json=True)
            joins = filter(None, map(self._join_of, islice(files, FIRST_TABLES)))
            if not (join := min(joins, key=lambda own: own.header, default=None)):  # one list may begin with a remark
                raise DataError(f"{pattern} names none of the images", hint=f"one of them is {self._tree.images[0]}")
            self.joins[pattern] = self._without_excluded(pattern, join)
        return [self._field(pattern, ""), *self._columns(pattern)]

    def with_tables(self, recipe: Recipe) -> Recipe:
        """The recipe with the tables that its fields need, and with the root if it needs that."""
        names = [column.table for column in recipe.columns if column.table not in recipe.tables]
        recipe = replace(recipe, tables={**recipe.tables, **needed_tables(names, self.joins)})
        return replace(recipe, root=self._tree.root) if recipe.file and recipe.needs_root else recipe

    def _without_excluded(self, pattern: str, join: Join) -> Join:
        """The join without the tables that are excluded. If all are, the user has named them on purpose."""
        if not self._tree.excluded:
            return join
        paths = [below(file, self._tree.root) for file in join.files(self._tree.root, pattern)]
        skipped = tuple(filter(self._exclusions.covers, paths))
        return join if len(skipped) == len(paths) else join.model_copy(update={"skip_tables": skipped})

    def _join_of(self, file: Path) -> Join | None:
        if (table := below(file, self._tree.root)) in self.joins:
            return self.joins[table]
        search = self._search(file)
        return search.to_images(self._index) or self._to_fields(table, search, self._known, is_named=True)

    def _to_fields(
        self, table: str, search: JoinSearch, columns: Sequence[ColumnField], *, is_named: bool = False
    ) -> Join | None:
        columns = [field for field in columns if not any(map(PROBABILITY.match, field.counts))]  # these are no keys
        targets = [field for field in columns if field.column and len(field.counts) > 1][: 3 * MOST_KEYS]
        numbers = {str(own.source): own.keys for own in targets if "".join(own.sampled_keys).isdecimal()}
        names_part = bool(parts_within(basename(table)))
        if search.is_list and not names_part and (join := search.by_row_numbers(numbers)):
            return join  # the names of numbered classes
        join = search.to_fields([*targets, *self._paths.common], may_be_part=is_named or names_part)
        return join or search.to_folders(self._folders) or search.by_row_numbers(numbers | self._numbers_beside(table))

    @cached_property
    def _folders(self) -> set[str]:
        """The folders that contain images, at any depth."""
        lowest = set(map(dirname, self._tree.images))
        return {folder.rsplit("/", up)[0] for folder in lowest for up in range(folder.count("/") + 1)}

    def _numbers_beside(self, table: str) -> dict[str, set[str]]:
        """The keys of each field of the paths that has numbers, in the folder of a table if that has images."""
        start = f"{dirname(table)}/"
        places = [i for i, path in enumerate(self._tree.images) if path.startswith(start)]
        found = {}
        for field in self._paths.common:
            if 2 * sum(map(str.isdecimal, field.sampled_keys)) > len(field.sampled_keys):
                keys = {key_of(field.values[i]) for i in places} or field.keys
                found[field.name] = set(filter(str.isdecimal, keys))
        return found

    def _of_table(self, table: str, join: Join | None) -> list[ColumnField]:
        """Its columns; a plain list is a field itself."""
        if join:
            self.joins[table] = join
            try:
                return self._columns(table) or [self._field(table, "")]
            except DataError as e:
                self.problems.append(e)
        return []

    def _of_splits(self, single: Sequence[ColumnField]) -> Iterator[ColumnField]:
        """A field for each set of tables such as `train.txt` and `test.txt`, with their columns if these are new."""
        known = list(self.joins)
        patterns = list(dict.fromkeys(text for table in known for text in split_patterns(table)))
        wide = [f"**/{{split}}*{found[2]}" for text in patterns if (found := STARTS_WITH_PART.fullmatch(text))]
        most = 0
        for pattern in dict.fromkeys([*patterns, *wide]):
            with suppress(DataError):
                files = matching_files(self._tree.root / pattern, reads_json=True)
                if not {"train"} < {part_named(fields.get("split", "")) for fields in files.values()}:
                    continue
                whole, *columns = self.of_pattern(pattern)
                is_needless = pattern in wide and whole.counts.total() <= most
                if {"train"} < set(parts_of(whole.counts).values()) and not is_needless:
                    most = max(most, whole.counts.total())
                    tables = {whole.table, *files}
                    largest = max((f.counts.total() for f in single if f.table in tables and f.column), default=0)
                    yield whole
                    yield from (own for own in columns if own.counts.total() > largest and pattern not in known)

    def _columns(self, table: str) -> list[ColumnField]:
        header = self.values.table(table).header[:MOST_COLUMNS]
        join, indices = self.joins[table], column_indices(header)
        keys = [indices.get(plain(key)) for key in join.key if not (key.isdecimal() and join.header)]
        return [self._field(table, title) for place, title in enumerate(header) if place not in keys]

    def _field(self, table: str, column: str) -> ColumnField:
        source, name = Column(table, column), column or table
        field = ColumnField(name, self.values.of(source), source, name, self._tree.root / table, self.joins[table])
        return replace(field, short_title=self.values.table(table).files[0].text.short_titles([name])[0])


def _of_family(family: Family, search: TableSearch) -> Iterator[ColumnField]:
    """The columns of a family. Unlike a join, it gives a value even if rows disagree or fit two folders."""
    images = [images_of(columns, fields, search.index) for columns, fields in family.members]
    widest = max(family.sheets, key=lambda sheet: len(sheet.header))
    places = {family.column(widest, i): name for i, name in enumerate(widest.header) if name and i != widest.path}
    table, join = below(family.file, search.tree.root), family.join()
    short = dict(zip(widest.header, widest.short_titles, strict=False))
    for column, name in (places | {name: name for name in family.flags}).items():
        cells: dict[str, str] = {}
        for sheet, paths in zip(family.sheets, images, strict=True):
            with suppress(DataError):  # this table has fewer columns
                cells.update(zip(paths, sheet.values(sheet.index_of(column if join.header else name)), strict=True))
        values = [cells.get(path, "") for path in search.tree.images]
        title = name if join.header else column
        field = ColumnField(title, values, Column(table, column), title, family.file, join, family, all(cells.values()))
        yield replace(field, short_title=short.get(name, ""))


def _with_clear_names(fields: Sequence[ColumnField]) -> list[ColumnField]:
    """The columns, each with the name of its table if an earlier field has its title."""
    first = {plain(field.title): field.table for field in reversed(fields)}
    return [
        field
        if first[plain(field.title)] == field.table and not PATH_FIELD.fullmatch(field.title)
        else replace(field, name=field.full_name)
        for field in fields
    ]


def split_patterns(table: str) -> list[str]:
    """The path with `{split}` for each word such as `train` in turn, and for all. It may be part of a longer name."""
    if has_fields(table):
        return [table] if "{split}" in table else []
    text = literal(table)
    single = [f"{text[: word.start()]}{{split}}{text[word.end() :]}" for word in PART_WORD.finditer(text)]
    return [*single, PART_WORD.sub("{split}", text)] if single else []
