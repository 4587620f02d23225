"""A recipe says how to read some images: where they are, and which fields give their labels and other roles."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain
from pathlib import Path
from typing import Annotated, Literal, Self

from pydantic import BeforeValidator, Field

from quorate.data.images import OnUnreadable
from quorate.data.reading.class_folders import Expected
from quorate.data.reading.fields import (
    BESIDE,
    MAIN,
    Beside,
    Column,
    Combined,
    Flags,
    Source,
    columns_in,
    parse_field,
    parse_selection,
    parts_of_field,
)
from quorate.data.reading.group_rules import GroupRule, as_tuple
from quorate.data.reading.path_patterns import placeholders_in
from quorate.data.reading.row_images import Match, Matching
from quorate.data.reading.tables import Join
from quorate.data.reading.unknown_labels import Meanings
from quorate.data.train_test_split import PARTS
from quorate.schemas.collected_errors import raise_or_skip
from quorate.schemas.errors import DataError
from quorate.schemas.names import matching_name
from quorate.schemas.objective import Objective
from quorate.schemas.validation_errors import suggestion

Role = Literal["class", "labels", "caption", "owner", "domain", "group", "split", "train", "val", "test", "skip"]
RoleTexts = dict[Role, Annotated[tuple[str, ...], BeforeValidator(as_tuple), Field(min_length=1)]]
"""The parameter `roles` of a data set."""

OBJECTIVES: dict[str, Objective] = {"class": "single_label", "labels": "multi_label", "caption": "captions"}
"""The roles that say what an image shows. A recipe has one of them."""

SELECTIONS = (*PARTS, "skip")
"""The roles whose fields are written with some values: `fold=1,2`."""


@dataclass(frozen=True)
class OldRules:
    """How the parameter `columns` reads a table, so that older experiments keep their splits.

    A wrong cell of the split or of a label column is refused, and the labels of all annotators count.
    group: a column whose ids count as they are spelled. keeps_split: parts that a column lacks are not added.
    needs_layout: rows for images outside the layout are left out, even if `roles` gives them all that it would.
    """

    group: Column | None = None
    keeps_split: bool = False
    needs_layout: bool = False


@dataclass(frozen=True)
class Recipe:
    """The data sets `folder` and `csv` explain these attributes.

    file: the main table, whose join is `tables[MAIN]`. Without one, the images are those under `root`.
    roles: the fields of each role. A role that is not among them comes from a placeholder, if there is one.
    """

    file: Path | None = None
    root: Path | None = None
    layout: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ()
    roles: Mapping[str, tuple[Source, ...]] = field(default_factory=dict)
    tables: Mapping[str, Join] = field(default_factory=dict)
    groups: tuple[GroupRule, ...] = ()
    split_lists: str | None = None
    classes: Mapping[str, str] = field(default_factory=dict)
    separator: str | None = None
    domains: Mapping[str, Sequence[str]] | None = None
    expect: Expected | None = None
    on_unreadable: OnUnreadable = "fail"
    old: OldRules | None = None
    unknown_labels: Meanings = field(default_factory=dict)
    match: Match | None = None
    only_bare_names: bool = False
    keep: tuple[str, ...] = ()
    drop: tuple[str, ...] = ()
    lenient: bool = False

    @property
    def label_tables(self) -> list[str]:
        """The main table, those with the labels, and those through which they are joined."""
        names = [column.table for column in columns_in(*self.roles.get(self.target, ()))]
        return list(needed_tables([*names, *({MAIN} & self.tables.keys())], self.tables))

    def matching(self, table: str | None = None) -> Matching:
        """How the rows of a table, or of a split list, find their images."""
        if self.lenient:
            return "lenient"
        if table is not None and (own := self.tables[table].match):
            return own
        match: Matching | None = "bare" if self.match == "name" and self.only_bare_names else self.match
        if table in self.label_tables:
            return match or "ask"
        return "name" if match == "name" else "warn"

    @property
    def target(self) -> str:
        """The role that says what an image shows."""
        return next((role for role in OBJECTIVES if role in self.roles), "class")

    @property
    def flags(self) -> tuple[str, ...]:
        """The columns with 0 or 1 that give the labels, if there are any."""
        return next((own.titles for own in self.roles.get(self.target, ()) if isinstance(own, Flags)), ())

    @property
    def label_columns(self) -> list[Column]:
        """The columns that may have 0 or 1 for one of several labels each: the flags, or columns that `+` joins."""
        match self.roles.get("labels"):
            case (Flags() | Combined() as own,):
                columns = [column for column in columns_in(own) if column.title]
                return columns if len(columns) == len(parts_of_field(own)) else []
        return []

    @property
    def has_usual_folders(self) -> bool:
        """Whether the names of the folders decide which of them are domains, classes and the split."""
        return not (self.file or self.layout or self.target in self.roles)

    @property
    def placeholders(self) -> set[str]:
        """The roles that the layout and the pattern of the main table name."""
        return placeholders_in(str(self.file or ""), *self.layout)

    @property
    def old_groups(self) -> list[Column]:
        """The column of the groups that the parameter `columns` names, or none."""
        return [self.old.group] if self.old and self.old.group else []

    @property
    def columns(self) -> list[Column]:
        """The columns that have a role."""
        return columns_in(*chain(*self.roles.values()), *self.old_groups)

    @property
    def needs_root(self) -> bool:
        """Whether a recipe with a main table uses folders or other tables too."""
        parts = [part for own in chain(*self.roles.values()) for part in parts_of_field(own)]
        return len(self.tables[MAIN].key) > 1 or not all(isinstance(own, Column) and own.table == MAIN for own in parts)

    def main_column(self, role: str) -> str:
        """The title of the main table's column that gives a role alone; empty if there is none."""
        match self.roles.get(role):
            case (Column(table, title),) if table == MAIN:
                return title
        return ""

    def new_names(self, labels: set[str]) -> dict[str, str]:
        """The new name of each label that `classes` renames. Raises DataError for a key that is not a label."""
        names = {}
        for key, name in self.classes.items():
            spellings = (matching_name(text, labels) for text in (key, f"{key}.0", key.removesuffix(".0")))
            if label := next(filter(None, spellings), None):
                names[label] = name
            elif not matching_name(name, labels):  # the data may have the new name already
                problem = f"{key!r} is not a label" if self.file else f"there is no class folder {key!r}"
                hint = suggestion(key, sorted(labels))
                raise_or_skip(DataError(f"{self.file or self.root}: classes: {problem}", hint=hint))
        return names

    def check_unknown_labels(self) -> None:
        """Raise ValueError if unknown labels have a meaning, but there can be none."""
        if self.unknown_labels and not self.label_columns:
            raise ValueError("unknown_labels needs several labels per image, with a column of 0 and 1 for each")

    def with_role(self, role: str, *fields: Source) -> Self:
        """The recipe with these fields for a role, or without that role. One kind of labels replaces the others."""
        replaced = OBJECTIVES.keys() if role in OBJECTIVES else {role}
        others = {name: own for name, own in self.roles.items() if name not in replaced}
        return replace(self, roles=others | {role: fields} if fields else others)


def parse_roles(texts: RoleTexts, tables: Mapping[str, Join]) -> dict[str, tuple[Source, ...]]:
    """The fields in the parameter `roles`. Raises ValueError."""
    if "split" in texts and texts.keys() & PARTS:
        raise ValueError("give either the role split, or the roles train, val and test")
    if len(texts.keys() & OBJECTIVES) > 1:
        raise ValueError("give only one of the roles class, labels and caption")
    needed_tables(tables, tables)
    roles: dict[str, tuple[Source, ...]] = {}
    for role, names in texts.items():
        parse = parse_selection if role in SELECTIONS else parse_field
        roles[role] = tuple(
            Beside(name[1:]) if role == "caption" and BESIDE.fullmatch(name) else parse(name, tables) for name in names
        )
    return roles


def needed_tables(names: Iterable[str], tables: Mapping[str, Join], later: Sequence[str] = ()) -> dict[str, Join]:
    """These tables, and those through which they are joined. Raises ValueError for a circle or a wrong field."""
    found = {}
    for name in names:
        if name in later:
            raise ValueError(f"the table {name} is joined to itself")
        found[name] = join = tables[name]
        if join.matches:
            others = [column.table for column in columns_in(parse_field(join.matches, tables))]
            found |= needed_tables(others, tables, (*later, name))
    return found
