"""Your own images, listed in a file."""

from pathlib import Path
from typing import Annotated, Self

from pydantic import AfterValidator, Field, model_validator

from quorate.infra.formats.text_encoding import text_encoding
from quorate.schemas.base import Frozen, Label, Plugin
from quorate.workers.data.images import Images, OnUnreadable
from quorate.workers.data.reading.field_roles import FieldRoles, RoleFields
from quorate.workers.data.reading.group_rules import Rules
from quorate.workers.data.reading.image_tables import (
    TARGETS,
    Column,
    ImageTable,
    index_images,
    open_image_table,
    read_table,
)
from quorate.workers.data.reading.joined_tables import Join
from quorate.workers.data.reading.layouts import check_layout, with_split
from quorate.workers.data.reading.path_patterns import PathPattern, Pattern


class Csv(Plugin):
    """Image files listed in a table with columns `path` and `label`, and optionally `domain`, `client` and `split`.

    The table is a CSV file or a workbook. `client` names the owner of an image and replaces a partition; `split` says
    what it is for (train, val, test). In the place of `label`, `labels` has several labels, and `caption` a text.
    """

    class Params(Frozen):
        """file: the table, or a pattern for several: `"{owner}/labels.csv"`, `"{split}.csv"`.

        root: a folder in which images are found by id or name; null: paths start at the table's folder.
        layout: patterns for the images under `root`, with what the table lacks: `"{owner}/{group}/*"`. It may have
        `{class}` if `columns` has `label: null`.
        exclude: patterns of files and folders under `root` to leave out. on_unreadable: as in `folder`.
        columns: the table's names or numbers for columns, e.g. `{path: 1, label: class, group: patient_id}`; null: it
        has no such column. header: whether a row names the columns; without one, spaces may separate them.
        classes: names for labels, e.g. `{"0": cat, "1": dog}`. encoding: of a text without a byte-order mark, e.g.
        cp1252; null is UTF-8. separator: between the labels in a cell of `labels`; null is a vertical bar, a semicolon,
        a comma or a line break. label_columns: columns with 0 or 1 for one class each, in the place of `labels`.
        one_hot: each image has exactly one of these classes. complete_split: add the parts that the column `split`
        lacks, as for folders. groups: as in `folder`; without `root`, the paths of its tables start at the
        folder of `file`. roles: as in `folder`; it needs `root`. tables: as in `folder`.
        skip_tables: tables that `file` matches but that are not read, such as a `test.csv` without labels.
        folder_columns: columns that name a folder above the image, if names repeat under `root`.
        """

        file: Path
        root: Path | None = None
        layout: tuple[Pattern, ...] = ()
        exclude: tuple[Pattern, ...] = ()
        on_unreadable: OnUnreadable = "fail"
        columns: dict[Column, str | None] = {}
        header: bool = True
        classes: dict[Label, Label] = {}
        encoding: Annotated[str, AfterValidator(text_encoding)] | None = None
        separator: str | None = Field(default=None, min_length=1)
        label_columns: tuple[Label, ...] = ()
        one_hot: bool = False
        complete_split: bool = False
        groups: Rules = Field(default=(), exclude_if=lambda rules: not rules)
        roles: RoleFields = Field(default={}, exclude_if=lambda roles: not roles)
        tables: dict[str, Join] = Field(default={}, exclude_if=lambda tables: not tables)
        skip_tables: tuple[str, ...] = Field(default=(), exclude_if=lambda names: not names)
        folder_columns: tuple[str, ...] = Field(default=(), exclude_if=lambda names: not names)

        @property
        def has_classes_in_paths(self) -> bool:
            """Whether the layout or `roles` gives the classes, and the table only the other roles."""
            return "class" in self.roles or any(
                {"class", "subclass"} & set(PathPattern(text).fields) for text in self.layout
            )

        def open(self, file: Path) -> ImageTable:
            """One of the tables, with its columns found. Raises DataError."""
            options = {"header": self.header, "has_labels": not self.has_classes_in_paths}
            options["may_lack_flags"] = file != self.file
            table = open_image_table(file, self.columns, self.encoding, self.label_columns, **options)
            return table.with_folders(self.folder_columns)

        @model_validator(mode="after")
        def _one_target(self) -> Self:
            if sum(map(bool, [self.label_columns, *map(self.columns.get, TARGETS)])) > 1:
                raise ValueError("name only one of columns.label, columns.labels, columns.caption and label_columns")
            if self.one_hot and not self.label_columns:
                raise ValueError("one_hot needs label_columns")
            return self

        @model_validator(mode="after")
        def _check_patterns(self) -> Self:
            if (self.layout or self.exclude) and self.root is None:
                raise ValueError("layout and exclude need `root`, the folder with the images")
            if (self.roles or self.folder_columns) and self.root is None:
                raise ValueError("roles and folder_columns need `root`, the folder with the images")
            has_labels = self.columns.get("label", "label") or any(map(self.columns.get, TARGETS)) or self.label_columns
            if self.has_classes_in_paths and has_labels:
                hint = "write * in the place of {class}, or set `columns: {label: null}`"
                raise ValueError(f"the table gives the classes: {hint}")
            check_layout(self.layout)
            FieldRoles(self.roles, self.tables)
            return self

    params: Params

    def images(self, cache: Path) -> Images:
        """All images that the file lists. Raises DataError, naming the row."""
        p = self.params
        images = read_table(
            p.file,
            p.on_unreadable,
            p.columns,
            p.encoding,
            p.classes,
            separator=p.separator,
            label_columns=p.label_columns,
            one_hot=p.one_hot,
            header=p.header,
            index=index_images(p.root, p.layout, p.exclude) if p.root else None,
            groups=p.groups,
            skip_tables=p.skip_tables,
            folder_columns=p.folder_columns,
            roles=FieldRoles(p.roles, p.tables, p.exclude),
            has_labels=not p.has_classes_in_paths,
        )
        return with_split(images, {part: part for part in images.parts}) if p.complete_split else images
