"""Your own images in folders."""

import operator
from pathlib import Path
from typing import Self

from pydantic import Field, model_validator

from quorate.data.images import Images, OnUnreadable
from quorate.data.reading.class_folders import Expected
from quorate.data.reading.layouts import check_layout
from quorate.data.reading.loader import load_images
from quorate.data.reading.old_keys import Rules
from quorate.data.reading.path_patterns import PathPattern, Pattern
from quorate.data.reading.recipe import Recipe, RoleTexts, parse_roles
from quorate.data.reading.row_images import Match
from quorate.data.reading.tables import Join
from quorate.data.reading.unknown_labels import UnknownLabels
from quorate.data.reading.unsure import Names
from quorate.schemas.base import Frozen, Label, Plugin


class Folder(Plugin):
    """Image files in `<root>/<domain>/<class>/<file>`, in `<root>/<class>/<file>`, or in any `layout`.

    Folders called train, val and test are kept as the split.
    """

    class Params(Frozen):
        """root: the folder with the images.

        layout: patterns that say what the paths mean, e.g. `"{owner}/{class}/{group}/*.dcm"` or `"{class}_*.jpg"`.
        exclude: patterns of files and folders to leave out. split_lists: text files that list the images of each part,
        one at the start of each line, e.g. `"{split}.txt"`.
        domains: without a layout, the folders of each domain: `{Real_World: [Real World]}`; the first that exists
        counts. Folders that are not named here are ignored.
        classes: names for the classes, by the names of their folders: `{"0": bird}`.
        expect: what must be there: `{classes: 7, images: {photo: 1670}}`.
        on_unreadable: `fail` stops at a file that is not an image; `skip` leaves it out and counts it. To skip, every
        file is decoded once more when a worker begins with a run.
        groups: what ties images together, so that they stay in one part of the split: patterns for their names, such
        as `"{group}_frame*"`; neighbours in number or time: `{neighbours: 20}`, `{neighbours: 5min}`; or, in older
        experiments, columns of tables under `root`: `{table: slides.csv, image: file, column: slide}`.
        roles: the fields that give the class, labels, caption, owner, domain, group or split, whatever the layout
        says, e.g. `{class: "patients.csv:grade", group: folder1}`. `{caption: "*.txt"}` reads the lines of a file
        beside each image.
        tables: how the tables of these fields are joined to the images, by their paths from `root`, e.g.
        `{patients.csv: {key: id, matches: folder1}}`. An entry also takes `header`, `encoding`, `any_extension` and
        `skip_tables`, as in `csv`. To look up class numbers in a list of names, join that list with
        `{rows_from: 0, matches: "train.csv:label", header: false}`. If ids repeat across folders, a table describes
        the folder that contains it, or the one that it is named after. `prefix` is cut off the start of each key, and
        `match` overrules the key of that name for one table.
        unknown_labels: as in `csv`, if the role `labels` joins columns of 0 and 1: `"t.csv:mass+t.csv:cyst"`.
        match: for a row with a label whose path leads to no image: `name` searches `root` for it, and `path` counts it
        as missing. With null, the reading stops if a search would find one. A table without labels and a split list may
        always hold bare names.
        only_bare_names: `match: name` takes only names without folders that fit one image each, and stops at any other
        row that needs a search. `init` sets it if it has matched such names without a question.
        keep: doubtful labels that count: `hidden` or `struck` rows, rows with a cell such as `status=rejected`, or a
        class such as `NA`. The reading stops at each until this key or the next names it.
        drop: those that are left out. It also takes any other class.
        lenient: take every name and every doubtful label unasked. Quorate sets it for a stored run that did so.
        """

        root: Path
        layout: tuple[Pattern, ...] = ()
        exclude: tuple[Pattern, ...] = ()
        split_lists: Pattern | None = None
        domains: dict[Label, tuple[str, ...]] | None = None
        classes: dict[Label, Label] = {}
        expect: Expected | None = None
        on_unreadable: OnUnreadable = "fail"
        groups: Rules = Field(default=(), exclude_if=lambda rules: not rules)
        roles: RoleTexts = Field(default={}, exclude_if=lambda roles: not roles)
        tables: dict[str, Join] = Field(default={}, exclude_if=lambda tables: not tables)
        unknown_labels: UnknownLabels = Field(default={}, exclude_if=lambda meanings: not meanings)
        match: Match | None = Field(default=None, exclude_if=operator.not_)
        only_bare_names: bool = Field(default=False, exclude_if=operator.not_)
        keep: Names = Field(default=(), exclude_if=operator.not_)
        drop: Names = Field(default=(), exclude_if=operator.not_)
        lenient: bool = Field(default=False, exclude_if=operator.not_)

        def recipe(self) -> Recipe:
            """How these parameters read the images. Raises ValueError."""
            values = {name: getattr(self, name) for name in Folder.Params.model_fields}
            values["roles"] = parse_roles(self.roles, self.tables)
            return Recipe(**values)

        @model_validator(mode="after")
        def _check_patterns(self) -> Self:
            has_labels = self.recipe().target in self.roles
            if not has_labels and any("class" not in PathPattern(text).fields for text in self.layout):
                raise ValueError('a layout needs {class}, as in "{class}/{owner}/*"')
            check_layout(self.layout)
            self.recipe().check_unknown_labels()
            if self.layout and self.domains is not None:
                raise ValueError("give either `layout` or `domains`")
            if self.split_lists and PathPattern(self.split_lists).fields != ["split"]:
                raise ValueError('split_lists needs {split} and no other field, as in "*_{split}.txt"')
            return self

    params: Params

    def images(self, cache: Path) -> Images:
        """All images under root. Raises DataError."""
        return load_images(self.params.recipe())
