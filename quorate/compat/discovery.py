"""Discovery as it was before there were recipes, when a reading held the parameters of a data set."""

import shlex
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from difflib import get_close_matches
from functools import cached_property
from pathlib import Path
from typing import Any, Self

from quorate.compat.tables import ImageIndex
from quorate.data.findings import Finding, note
from quorate.data.reading.data_params import data_of, recipe_of
from quorate.data.reading.file_tree import FileTree
from quorate.data.reading.layouts import match_layout
from quorate.data.reading.part_names import part_named
from quorate.data.reading.path_patterns import Fields
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.tables import plain
from quorate.data.train_test_split import PARTS
from quorate.discovery.propose import columns, folders, huggingface, split_lists, tables
from quorate.discovery.propose.columns import MOST_OPTIONS, ROLE_NAMES, divide_alike
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.given_table import table_family
from quorate.discovery.propose.search import readings_of
from quorate.discovery.propose.titles import label_rank
from quorate.discovery.reading import Choices
from quorate.discovery.reading import Reading as NewReading
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Data

Members = Sequence[tuple[columns.Columns, Fields]]

_SHARED = ("images", "classes", "owners", "score", "question", "dropped", "are_domains_owners")
"""The attributes that both kinds of readings have."""


@dataclass(frozen=True)
class Reading:
    """A data set with its parameters, and roughly what it would find. option: the words that choose it."""

    name: str
    params: Mapping[str, Any]
    option: tuple[str, ...]
    images: int
    classes: Counter[str] = field(default_factory=Counter)
    owners: tuple[str, ...] = ()
    score: float = 0.0
    notes: tuple[str, ...] = ()
    question: DataError | None = None
    dropped: Sequence[str] = ()
    tables: Sequence[Path] = ()
    label_column: str = ""
    other_columns: Sequence[str] = ()
    tags: Counter[str] = field(default_factory=Counter)
    are_domains_owners: bool = True

    def changed(self, params: Mapping[str, Any], *notes: str) -> Self:
        """The reading with more parameters and notes."""
        return replace(self, params={**self.params, **params}, notes=(*self.notes, *notes))


class Columns(columns.Columns):
    """The roles of a sheet's columns, also as parameters and options."""

    @property
    def other_labels(self) -> list[int]:
        """The unused columns whose names suggest labels too, and that say something else."""
        named = [i for i in self.candidates if label_rank(self.sheet.header[i])]
        return [i for i in named if self.labels and not divide_alike(self.sheet.values(i), self.labels)]

    def params(self, *, by_number: bool = False) -> dict[str, Any]:
        """The parameters of the data set `csv` for these roles, without those that have their default."""
        sheet, implied = self.sheet, ("path", "label", *ROLE_NAMES)
        titles = {key: str(i + 1) if by_number else sheet.header[i] for key, i in self.roles.items()}
        named = {key: title for key, title in titles.items() if plain(title) != key or key not in implied}
        unused = [plain(sheet.header[i]) for i in self._free]
        refused = [key for key in ROLE_NAMES if key not in titles and get_close_matches(key, unused, cutoff=0.8)]
        found = {
            "columns": named | dict.fromkeys(refused),
            "label_columns": list(self.flags),
            "one_hot": self.flags and not self.has_several_labels,
            "folder_columns": list(sheet.folders),
            "complete_split": "split" in titles and {*map(part_named, sheet.values(self.roles["split"]))} != {*PARTS},
        }
        return {key: value for key, value in found.items() if value} | ({} if sheet.has_header else {"header": False})

    def option(self, column: int) -> str:
        """The option that makes a column the labels, with some of its values."""
        return f"--column {shlex.quote(f'label={self.sheet.header[column]}')} ({self.sheet.examples(column)})"


class TableSearch(tables.TableSearch):
    """A search that returns the classes of this module."""

    def __init__(self, tree: FileTree, choices: Choices) -> None:
        super().__init__(tree, choices, ImageIndex(tree.root, {path: {} for path in tree.images}))

    @cached_property
    def index(self) -> ImageIndex:
        """The images that a table may name. Raises DataError."""
        return ImageIndex(self.tree.root, match_layout(self.tree, self.choices.layout))

    def open(self, file: Path) -> Columns | None:
        """The columns of a table; None if none names images. Raises DataError."""
        found = super().open(file)
        return _old_columns(found) if found else None

    def reading(self, file: Path, tables: Members, skipped: Sequence[str] = ()) -> Reading:  # type: ignore[override]
        """The reading of some tables, each with the fields of its path. file: their path or pattern."""
        return _with_columns(_old(super().reading(file, tables, skipped)), tables)

    def readings(self) -> list[Reading]:
        """A reading for each table in the tree, or for each set of tables that belong together."""
        return [self.reading(*family) for family in self.families()]


def search(source: Path, choices: Choices, cache: Path) -> list[Reading]:
    """The likeliest reading of a folder or a table, and then others. Raises DataError, ConfigError."""
    files, found = Files(source, choices), []
    for new in readings_of(files, cache):
        family = None if choices.roles else files.family_of(new.recipe)
        found.append(_with_columns(_old(new), family.members) if family else _old(new))
    return [replace(reading, tables=files.side_tables) for reading in found]


def table_reading(source: Path, tree: FileTree, choices: Choices) -> Reading:
    """The reading of a table, or of those that a pattern matches. Raises DataError."""
    table_search = TableSearch(tree, choices)
    return table_search.reading(*table_family(source, table_search))


def huggingface_reading(tree: FileTree, choices: Choices, cache: Path) -> Reading:
    """The reading of a data set of Hugging Face. Raises DataError, ConfigError."""
    return _old(huggingface.huggingface_reading(tree, choices, cache))


def folder_readings(tree: FileTree) -> list[Reading]:
    """The plausible layouts of the images in a tree."""
    return list(map(_old, folders.folder_readings(tree)))


def readings_of_all_depths(best: Reading, tree: FileTree) -> list[Reading]:
    """Readings for classes at uneven depths, if the best one loses many images."""
    return list(map(_old, folders.readings_of_all_depths(new_reading(best), tree)))


def reading_of(tree: FileTree, layout: Sequence[str], score: float = 0.0) -> Reading:
    """What a layout finds. Raises DataError if that is nothing."""
    return _old(folders.reading_of(tree, layout, score))


def without_usual_layout(reading: Reading) -> Reading:
    """The reading without its layout, if the data set `folder` finds the same images and classes by itself."""
    if folders.without_usual_layout(new_reading(reading)).recipe.layout:
        return reading
    return replace(reading, params={key: value for key, value in reading.params.items() if key != "layout"})


def with_lists(reading: Reading, tree: FileTree) -> Reading:
    """The reading with the split that lists give, or with notes on why they give none."""
    found = split_lists.with_lists(new_reading(reading), tree)
    if pattern := found.recipe.split_lists:
        return reading.changed({"split_lists": pattern})
    return replace(reading, notes=tuple(map(Finding.line, found.findings)))


def new_reading(old: Reading) -> NewReading:
    """The same reading with a recipe. Raises DataError."""
    data = Data(name=old.name, params=dict(old.params))
    recipe = recipe_of(data, opens_tables=old.question is None)
    return NewReading(
        recipe or Recipe(root=old.params.get("folder")),
        findings=tuple(note("note", text) for text in old.notes),
        usual_layout=old.option[1::2],
        huggingface=None if recipe else data,
        **{name: getattr(old, name) for name in _SHARED},
    )


def _old(new: NewReading) -> Reading:
    data = new.huggingface or data_of(new.recipe)
    layouts = tuple(word for text in new.layout for word in ("--layout", text))
    return Reading(
        data.name,
        data.params,
        option=(str(new.recipe.file),) if new.recipe.file else layouts,
        notes=tuple(map(Finding.line, new.findings)),
        **{name: getattr(new, name) for name in _SHARED},
    )


def _old_columns(new: columns.Columns) -> Columns:
    old = object.__new__(Columns)
    vars(old).update(vars(new))
    return old


def _with_columns(reading: Reading, members: Members) -> Reading:
    """The reading with what its tables add, and with the parameter `columns` in the place of `key` and `roles`."""
    every = [_old_columns(own) for own, _ in members]
    first = max(every, key=lambda own: own.has_several_labels)
    sheet, roles = first.sheet, first.roles
    titles = {frozenset(plain(own.sheet.header[i]) for i in own.roles.values()) for own in every}
    kept = {key: value for key, value in reading.params.items() if key not in ("key", "roles")}
    others = [*first.other_labels, *(i for i in first.candidates if not label_rank(sheet.header[i]))]
    return replace(
        reading,
        params=first.params(by_number=len(titles) > 1) | kept,
        classes=Counter() if first.has_several_labels else reading.classes,
        tags=reading.classes if first.has_several_labels else Counter(),
        owners=tuple(sorted(set(sheet.values(roles["client"])))) if "client" in roles else (),
        label_column=sheet.header[roles["label"]] if "label" in roles else "",
        other_columns=[sheet.header[i] for i in others[:MOST_OPTIONS]],
    )
