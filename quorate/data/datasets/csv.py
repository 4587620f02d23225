"""Your own images, listed in a file."""

import operator
from pathlib import Path
from typing import Annotated, Self

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from quorate.data.images import Images, OnUnreadable
from quorate.data.reading.fields import MAIN, Flags
from quorate.data.reading.group_rules import as_tuple
from quorate.data.reading.layouts import check_layout
from quorate.data.reading.loader import load_images
from quorate.data.reading.old_keys import (
    TARGETS,
    ColumnKey,
    Rules,
    find_titles,
    with_columns,
    with_named_columns,
)
from quorate.data.reading.path_patterns import Pattern, placeholders_in
from quorate.data.reading.recipe import OBJECTIVES, Recipe, RoleTexts, parse_roles
from quorate.data.reading.row_images import Match
from quorate.data.reading.tables import Join
from quorate.data.reading.unknown_labels import UnknownLabels
from quorate.data.reading.unsure import Names
from quorate.infra.formats.text_encoding import text_encoding
from quorate.schemas.base import Frozen, Label, Plugin


class Csv(Plugin):
    """Image files listed in a table with columns `path` and `label`, and optionally `domain`, `client` and `split`.

    The table is a CSV file or a workbook. `client` names the owner of an image and replaces a partition; `split` says
    what it is for (train, val, test). In place of `label`, use `labels` for multi-label data, or `caption` for a text.
    Give several captions of an image as a list, or in several rows. Parameters also take column numbers, from 1.
    For captions in JSON, such as COCO's, set `key: captioned_image` and `roles: {caption: caption}`.

    A workbook's hidden sheets are ignored. If it needs more than 4 GiB of memory (2 GiB on a Mac), save it as CSV.
    """

    class Params(Frozen):
        """file: the table, or a pattern for several: `"{owner}/labels.csv"`, `"{split}.csv"`.

        root: the folder with the images. Paths start there or at the table's folder, and may then lack the extension.
        layout: patterns for the images under `root`, with what the table lacks: `"{owner}/{group}/*"`. It may have
        `{class}` if `key` is given, or if `columns` has `label: null`.
        exclude: patterns of files and folders under `root` to leave out. on_unreadable: as in `folder`.
        columns: the older form of `key` and `roles`, e.g. `{path: 1, label: class, group: patient_id}`; null: there
        is no such column. This form takes group ids literally, so even `NA` names a patient.
        header: whether a row names the columns; without one, spaces may separate them.
        classes: names for labels, e.g. `{"0": cat, "1": dog}`. encoding: of a text without a byte-order mark, e.g.
        cp1252; null is UTF-8. separator: between the labels in a cell of `labels`; null is a vertical bar, a semicolon,
        a comma or a line break. label_columns: columns with 0 or 1 for one class each, in the place of `labels`.
        one_hot: each image has exactly one of these classes. complete_split: add the parts that the column `split`
        lacks, as for folders. groups: as in `folder`; without `root`, the paths of its tables start at the
        folder of `file`. tables: as in `folder`.
        key: the column that names the image, after those that name its folders, if any. With it, only the columns
        that you name are read. With `match: name`, the order of the folders is ignored.
        roles: as in `folder`, e.g. `{class: diagnosis, group: patient_id}`; other fields than
        this table's columns need `root`. any_extension: `7.dcm` also names `7.png`, unless another row does.
        skip_tables: tables that `file` matches but that are not read, such as a `test.csv` without labels.
        folder_columns: columns that name a folder above the image, if names repeat under `root`.
        unknown_labels: what the unknown labels in `label_columns` mean: `absent` or `present`, or one of these for each
        kind, e.g. `{empty: absent, uncertain: present, no_column: absent}`. The others count neither in training nor
        in scores. `no_column` also covers the labels that only other sites record.
        match, only_bare_names, keep, drop, lenient: as in `folder`.
        """

        file: Path
        root: Path | None = None
        layout: tuple[Pattern, ...] = ()
        exclude: tuple[Pattern, ...] = ()
        on_unreadable: OnUnreadable = "fail"
        columns: dict[ColumnKey, str | None] = {}
        header: bool = True
        classes: dict[Label, Label] = {}
        encoding: Annotated[str, AfterValidator(text_encoding)] | None = None
        separator: str | None = Field(default=None, min_length=1)
        label_columns: tuple[Label, ...] = ()
        one_hot: bool = False
        complete_split: bool = False
        groups: Rules = Field(default=(), exclude_if=lambda rules: not rules)
        roles: RoleTexts = Field(default={}, exclude_if=lambda roles: not roles)
        tables: dict[str, Join] = Field(default={}, exclude_if=lambda tables: not tables)
        skip_tables: tuple[str, ...] = Field(default=(), exclude_if=lambda names: not names)
        folder_columns: tuple[str, ...] = Field(default=(), exclude_if=lambda names: not names)
        key: Annotated[tuple[str, ...], BeforeValidator(as_tuple)] = Field(default=(), exclude_if=lambda key: not key)
        any_extension: bool = Field(default=False, exclude_if=lambda is_set: not is_set)
        unknown_labels: UnknownLabels = Field(default={}, exclude_if=lambda meanings: not meanings)
        match: Match | None = Field(default=None, exclude_if=operator.not_)
        only_bare_names: bool = Field(default=False, exclude_if=operator.not_)
        keep: Names = Field(default=(), exclude_if=operator.not_)
        drop: Names = Field(default=(), exclude_if=operator.not_)
        lenient: bool = Field(default=False, exclude_if=operator.not_)

        def recipe(self, *, opens_tables: bool = True) -> Recipe:
            """How these parameters read the images. Raises ValueError, and DataError if it opens the tables."""
            *folders, name = self.key or ("path" if self.header else "1",)
            key = (*(self.folder_columns or folders), self.columns.get("path") or name)
            options = self.model_dump(include={"header", "encoding", "skip_tables", "any_extension"})
            tables = {**self.tables, MAIN: Join(key=key, **options)}
            same = ("file", "root", "layout", "exclude", "groups", "classes", "separator", "on_unreadable")
            answers = ("unknown_labels", "match", "only_bare_names", "keep", "drop", "lenient")
            values = {name: getattr(self, name) for name in (*same, *answers)}
            recipe = Recipe(roles=parse_roles(self.roles, tables), tables=tables, **values)
            if self.label_columns:
                recipe = recipe.with_role("class" if self.one_hot else "labels", Flags(self.label_columns))
            if self.key:
                return with_named_columns(recipe, self.columns)
            titles = find_titles(recipe, self.file, self.columns) if opens_tables else self.columns
            return with_columns(recipe, titles, complete_split=self.complete_split)

        @model_validator(mode="after")
        def _one_target(self) -> Self:
            if sum(map(bool, [self.label_columns, *map(self.columns.get, TARGETS)])) > 1:
                raise ValueError("name only one of columns.label, columns.labels, columns.caption and label_columns")
            if self.one_hot and not self.label_columns:
                raise ValueError("one_hot needs label_columns")
            return self

        @model_validator(mode="after")
        def _check_fields(self) -> Self:
            recipe = self.recipe(opens_tables=False)
            if (self.layout or self.exclude) and self.root is None:
                raise ValueError("layout and exclude need `root`, the folder with the images")
            if recipe.needs_root and self.root is None:
                raise ValueError("fields outside the table, and columns of folders, need `root`, the folder of images")
            has_columns = self.label_columns or any(map(self.columns.get, TARGETS))
            if self.roles.keys() & OBJECTIVES and (self.label_columns or (has_columns and not self.key)):
                raise ValueError("name the labels only once: in `roles`, in `columns`, or as `label_columns`")
            in_layout = placeholders_in(*self.layout) & {"class", "subclass"}
            if in_layout and (has_columns or not (self.key or "label" in self.columns)):
                hint = "write * in the place of {class}, or set `columns: {label: null}`"
                raise ValueError(f"the table gives the classes: {hint}")
            if self.key and not (in_layout or recipe.target in recipe.roles):
                raise ValueError("name the column of the labels, as in `roles: {class: label}`")
            check_layout(self.layout)
            recipe.check_unknown_labels()
            return self

    params: Params

    def images(self, cache: Path) -> Images:
        """All images that the file lists. Raises DataError, naming the row."""
        return load_images(self.params.recipe())
