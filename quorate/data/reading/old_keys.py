"""Translates the keys of older experiments: `columns`, and tables in `groups`. They keep the splits that they had."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from difflib import get_close_matches
from itertools import islice, product
from pathlib import Path
from typing import Annotated, Any, Literal, get_args

from pydantic import BeforeValidator, Field

from quorate.data.findings import Finding, examples
from quorate.data.images import Images
from quorate.data.reading.cells import id_key
from quorate.data.reading.fields import MAIN, Column
from quorate.data.reading.group_rules import NamePattern, as_tuple
from quorate.data.reading.image_index import ImageIndex
from quorate.data.reading.join import JoinedTable
from quorate.data.reading.layouts import matching_files
from quorate.data.reading.name_words import stem, words
from quorate.data.reading.neighbours import NeighbourRule
from quorate.data.reading.path_patterns import placeholders_in
from quorate.data.reading.recipe import OBJECTIVES, OldRules, Recipe
from quorate.data.reading.tables import (
    Join,
    TableFile,
    check_column,
    flag_columns,
    open_by_columns,
    plain,
    table_files,
)
from quorate.data.train_test_split import PARTS
from quorate.infra.formats.tables import Table
from quorate.pixels.decoding import SUFFIXES
from quorate.schemas.base import Frozen
from quorate.schemas.errors import DataError
from quorate.schemas.objective import Objective
from quorate.schemas.validation_errors import shorten

ColumnKey = Literal["path", "label", "domain", "client", "split", "labels", "caption", "group"]
COLUMNS: tuple[ColumnKey, ...] = get_args(ColumnKey)
REQUIRED = COLUMNS[:2]
TARGETS: dict[ColumnKey, Objective] = {"label": "single_label", "labels": "multi_label", "caption": "captions"}
"""The columns that say what an image shows. One is read: that which the user names, else the first that exists."""


SAMPLE = 100
"""Rows that are looked at for a hint."""


ROLE_OF = {"label": "class", "client": "owner"}
"""The keys of `columns` whose roles have other names."""

Titles = Mapping[ColumnKey, str | None]
"""The parameter `columns`."""


def with_columns(recipe: Recipe, titles: Titles, *, complete_split: bool) -> Recipe:
    """The recipe with the roles that these columns of its main table give. Its own roles win."""
    for key, title in titles.items():
        role = ROLE_OF.get(key, key)
        rivals = OBJECTIVES.keys() if key in TARGETS else {role, *(PARTS if role == "split" else ())}
        if title and key not in ("path", "group") and not recipe.roles.keys() & rivals:
            recipe = recipe.with_role(role, Column(MAIN, title))
    group = Column(MAIN, title) if (title := titles.get("group")) else None
    keeps_split = not complete_split and recipe.main_column("split") == titles.get("split")
    in_table = {ROLE_OF.get(key, key) for key, title in titles.items() if title} | placeholders_in(str(recipe.file))
    needs_layout = bool(placeholders_in(*recipe.layout) & ({"owner", "split"} - in_table))
    return replace(recipe, old=OldRules(group, keeps_split, needs_layout))


def with_named_columns(recipe: Recipe, titles: Titles) -> Recipe:
    """The same beside `key`, where these columns win. So `--set` changes a new experiment as it did an older one."""
    for key, title in titles.items():
        role = ROLE_OF.get(key, key)
        if key != "path" and (title or recipe.main_column(role)):
            recipe = recipe.with_role(role, Column(MAIN, title)) if title else recipe.with_role(role)
    return recipe


def default_titles(recipe: Recipe, given: Titles) -> dict[ColumnKey, str]:
    """The titles to look for. Columns such as `label` and `split` count without being named."""
    titles: dict[ColumnKey, str | None] = {key: key for key in COLUMNS if key != "group"}
    named = [key for key in TARGETS if given.get(key)]
    if not recipe.tables[MAIN].header and not given.keys() & TARGETS:
        titles["label"] = "2"
    titles |= {**given, "path": recipe.tables[MAIN].key[-1]}
    has_labels = recipe.target in recipe.roles or placeholders_in(*recipe.layout) & {"class", "subclass"}
    unused = [key for key in TARGETS if has_labels or (named and key not in named)]
    return {key: title for key, title in titles.items() if title is not None and key not in unused}


def find_titles(recipe: Recipe, file: Path, given: Titles) -> Titles:
    """Those of the default titles that the tables with this pattern have. Raises DataError."""
    titles, join = default_titles(recipe, given), recipe.tables[MAIN]
    files = table_files(file, join.skip_tables)
    first, *others = files
    found = {path: find_in_table(path, join, titles, recipe.flags)[1] for path in files}
    for other in others:
        if differing := sorted(found[first].keys() ^ found[other].keys()):
            message = f"only one of {first} and {other} has a column {differing[0]!r}"
            raise DataError(message, hint=f"add it, or set `columns: {{{differing[0]}: null}}`")
    return found[first]


def find_in_table(
    file: Path, join: Join, titles: Mapping[ColumnKey, str], flags: Sequence[str]
) -> tuple[TableFile, dict[ColumnKey, str]]:
    """A table, and those of the titles that it has. Raises DataError for one that is required or misspelt."""
    targets = [key for key in TARGETS if key in titles]
    wanted = [[title] for key, title in titles.items() if key not in TARGETS]
    table = open_by_columns(file, {}, join, [*wanted, flags or [titles[key] for key in targets]])
    target = max(targets, key=lambda key: plain(titles[key]) in table.columns, default=None)
    names = {key: plain(title) for key, title in titles.items() if key == target or key not in TARGETS}
    others = table.unused_columns([*names.values(), *flags])
    at = f"{file}: row {table.text.top}: "
    for key, name in names.items():
        if list(map(plain, table.header)).count(name) > 1:
            raise DataError(f"{at}column {name!r} is there twice")
        if name not in table.columns and (hint := _hint(table.text, table.header, key, name, others)):
            raise DataError(f"{at}no column {name!r}", hint=hint)
    return table, {key: titles[key] for key, name in names.items() if name in table.columns}


def _hint(table: Table, header: Sequence[str], column: ColumnKey, name: str, others: Sequence[str]) -> str:
    """What to do about a missing column. Empty if it is neither required nor misspelt."""
    by_name = {plain(other): other for other in others}
    is_required = column in (*REQUIRED, *TARGETS, "group")
    if near := get_close_matches(name, by_name, n=1, cutoff=0.6 if is_required else 0.82):
        other = shorten(by_name[near[0]])
        hint = f"did you mean {other!r}? Then rename it, or set `columns: {{{column}: {other}}}`"
        return hint + ("" if is_required else f", or `{column}: null` if it is something else")
    if not is_required:
        return ""
    if not others or any(suffix in other.lower() for other in others for suffix in SUFFIXES):  # it is an image
        return "add a row above the images that names the columns, or set `header: false`"
    rows = [cells for _, cells in islice(table.rows(table.top + 1), SAMPLE)] if column == "label" else []
    if rows and len(flags := flag_columns(header, rows)) > 1:
        listed = shorten(", ".join(flags), 200)
        return f"for a column per class set `label_columns: [{listed}]`, and `one_hot: true` if each image has one"
    example = f"`columns: {{{column}: {shorten(others[0], 20)}}}`"
    return f"say which of these it is, e.g. {example}: {shorten(', '.join(others), 200)}"


class TableRule(Frozen):
    """table: its path from the root. image: the columns that together name a file. column: that of the groups."""

    table: str
    image: Annotated[tuple[str, ...], BeforeValidator(as_tuple)] = Field(min_length=1)
    column: str
    encoding: str | None = None

    @property
    def field(self) -> Column:
        """The column of the groups."""
        return Column(self.table, self.column)

    def groups_of(self, images: Images, root: Path) -> tuple[list[str], list[Finding]]:
        """The group of each image, and a warning if the usual join finds more. Raises DataError.

        An image takes the rows that share most words with the end of its path. If none does, the usual join counts.
        """
        join = Join.model_construct(key=self.image, encoding=self.encoding, any_extension=True)
        titles = [[title] for title in (*self.image, self.column)]
        files = [open_by_columns(file, {}, join, titles) for file in matching_files(root / self.table)]
        for file, (title,) in product(files, titles):
            if plain(title) not in file.columns:
                check_column([file], title)
        paths = [path.as_posix() for path in images.paths]
        ids = self._by_words(files, paths)
        usual = ids if all(ids) else self._by_join(files, join, paths)
        if not (any(ids) or any(usual)):
            hint = f"the cells of {' and '.join(self.image)} must spell the name of a file"
            raise DataError(f"groups: {root / self.table} gives no image a group", hint=hint)
        if not any(ids):
            return usual, []
        missed = [path for path, own, other in zip(paths, ids, usual, strict=True) if other and not own]
        if not missed:
            return ids, []
        text = f"a patient may be both trained and tested on, because `groups` misses rows: {examples(missed)}"
        return ids, [Finding("divided groups", text, "name the column in `roles`, and its table in `tables`")]

    def _by_words(self, files: Sequence[TableFile], paths: Sequence[str]) -> list[str]:
        ids = defaultdict[str, set[str]](set)
        column, image = plain(self.column), list(map(plain, self.image))
        for row in (row for file in files for row in file.rows()):
            for tail in _tails(" ".join(map(row.cell, image)).replace("\\", "/")):
                ids[tail].add(id_key(row.cell(column).lstrip("#")))  # `#REF!` has always been a group here
        found = (next((ids[tail] for tail in _tails(path) if tail in ids), set()) for path in paths)
        return [min(own) if len(own) == 1 else "" for own in found]

    def _by_join(self, files: Sequence[TableFile], join: Join, paths: Sequence[str]) -> list[str]:
        rows = (
            JoinedTable(join, ImageIndex(Path(), {path: {} for path in paths}), "list", matching="lenient")
            .add(files)
            .rows
        )
        return [max((id_key(row.cell(plain(self.column))) for row in rows.get(path, ())), default="") for path in paths]


def _tails(path: str) -> Iterator[str]:
    """The ends of a path, the longest first."""
    *folders, name = path.rsplit("/", 4)[-4:]
    names = [*map(words, folders), words(stem(name))]
    return ("/".join(names[i:]) for i in range(len(names)))


def parse_rule(value: Any) -> str | TableRule | NeighbourRule:
    """A rule as an experiment writes it. Raises ValueError with the faults of only the kind that is meant."""
    if isinstance(value, str):
        return NamePattern(value).text
    if isinstance(value, dict):
        return (NeighbourRule if "neighbours" in value else TableRule).model_validate(value)
    if isinstance(value, TableRule | NeighbourRule):
        return value
    kinds = '"{group}_*", {neighbours: 20} or {table: slides.csv, image: file, column: slide}'
    raise ValueError(f"{shorten(str(value))} is no rule such as {kinds}")


Rule = Annotated[str | TableRule | NeighbourRule, BeforeValidator(parse_rule)]


Rules = Annotated[tuple[Rule, ...], BeforeValidator(as_tuple)]
