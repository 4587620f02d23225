"""Applies a recipe: one row for each image, with its labels, owner, group and split, or why it is left out."""

import os
import re
from collections import Counter
from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, compress

from quorate.data.findings import Finding, examples, left_out
from quorate.data.images import NO_DOMAIN, Part
from quorate.data.reading import doubts
from quorate.data.reading.cells import MISSING, NO_LABEL, SEPARATORS, TEST_OF_ALL, whole_numbers
from quorate.data.reading.field_values import find_images
from quorate.data.reading.fields import MAIN, Column, Placeholder, Source, columns_in
from quorate.data.reading.group_ids import group_ids, of_several_patients
from quorate.data.reading.image_index import ImageIndex
from quorate.data.reading.join import JoinedTable
from quorate.data.reading.label_columns import LabelColumns, has_label_columns
from quorate.data.reading.layouts import split_names
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.role_values import RoleValues, Values
from quorate.data.reading.selection_column import SelectionColumn, ignored_selections
from quorate.data.reading.tables import (
    Join,
    TableFile,
    TableRow,
    check_column,
    check_last_name,
    plain,
    raise_row_errors,
)
from quorate.data.train_test_split import PARTS
from quorate.infra.formats.tables import GARBLED
from quorate.schemas.collected_errors import is_skipping, raise_or_skip, skippable
from quorate.schemas.errors import DataError
from quorate.schemas.names import matching_name, reading

COVERED = 0.9
"""A role that a smaller share of the labelled images has may not be meant."""

FILLED = ("class", "owner", "domain", "group", "split")
"""The roles for which an empty cell means nothing."""

UNLABELLED = ("no label", "no class")
"""The reasons to leave out an image that lacks its label."""

FEW_DISPUTED = 0.01
"""Up to this share of the images, rows with different labels are slips. More suggest several labels for each."""


@dataclass(slots=True)
class ImageRow:
    """One image. path: from the root. labels: its class, its labels or its captions. left_out: why it is not used.

    unknown: the labels that it may or may not have. selection: how it came to be labelled.
    """

    path: str
    labels: Sequence[str] = ()
    owner: str = ""
    domain: str = NO_DOMAIN
    group: str = ""
    split: Part | None = None
    left_out: str = ""
    unknown: tuple[str, ...] = ()
    selection: str = ""


class ImageRows:
    """The rows that a recipe gives. It opens no image. Raises DataError.

    all: those of all listed images. used: those that are not left out, by path. split_names: what the parts are called.
    label_columns: those that give several labels, if any. The rows then have their labels under the new names.
    selection: the column of `quorate label`, if there is one. `recipe` then also has that table's patients.
    """

    def __init__(self, recipe: Recipe) -> None:
        self.found, self.fields = find_images(recipe)
        self.selection = SelectionColumn.find(recipe, self.fields)
        self.recipe = self.selection.with_patients(recipe) if self.selection else recipe
        self.main = self.fields.tables.get(MAIN)
        self.all = [ImageRow(path) for path in self.found.images]
        self.used = {row.path: row for row in self.all}
        self.split_names = self.found.parts
        self.findings = list(self.found.findings)
        self._values = RoleValues(self.recipe, self.fields)
        self.label_columns: LabelColumns | None = None
        self._check_main_table()
        self._read_selection(recipe)
        self._read_split_lists()
        self._skip()
        self._settle_row_doubts()
        self._read_labels()
        self._settle_class_doubts()
        self._read_owners()
        self._read_split()
        self._read_groups()
        raise_row_errors(self._values.errors)
        self._leave_out_damaged()
        self.findings += self._table_findings()
        self.findings += self.label_columns.findings(self.used) if self.label_columns else ()

    def drop(self, table: JoinedTable, wrong: Sequence[TableRow]) -> None:
        """Leave out the images that have only these rows in a table. Raises DataError if none is left."""
        paths = table.drop(wrong) if wrong else ()
        self._leave_out([self.used[path] for path in paths if path in self.used], "a damaged or missing row")
        self._require_images("no image has a row that can be used")

    def _table_findings(self) -> list[Finding]:
        recipe, findings = self.recipe, list(self._values.findings)
        filled = [own for role in FILLED for own in recipe.roles.get(role, ())[-1:] if isinstance(own, Column)]
        filled += recipe.old_groups
        for name, table in self.fields.tables.items():
            titles = [own.title for own in recipe.columns if own.table == name]
            findings += table.findings(titles, [own.title for own in filled if own.table == name])
        return findings

    def _check_main_table(self) -> None:
        if not self.main:
            return
        self._values.errors += self.main.errors
        self._require_images(f"{self.recipe.file} lists no images", "add a row for each, below the header path,label")
        for role in (self.recipe.target, "owner", "domain"):
            for file in self.main.files if (title := self.recipe.main_column(role)) else ():
                check_column([file], title)
            if title and role != "caption":
                _check_end(self.main.files, title, has_lists=role == "labels")

    def _read_selection(self, given: Recipe) -> None:
        """In such a table most images have no label yet, which needs no line."""
        self.findings += ignored_selections(given, self.fields)
        if not self.selection:
            return
        for row in self.all:
            row.selection = self.selection.of(row.path)
        self.findings = [own for own in self.findings if own.kind != "not in the table"]
        self.findings += self.selection.findings(given)

    def _read_split_lists(self) -> None:
        if not (pattern := self.recipe.split_lists):
            return
        index = ImageIndex(self.fields.index.root, self.found.images)
        join = Join(key=("column1",), header=False)
        lists = JoinedTable(join, index, "list", matching=self.recipe.matching()).read(pattern)
        lists.drop(row for row, _ in lists.errors)  # only where errors are skipped
        self.findings += lists.unsettled
        parts = split_names([file.fields for file in lists.files])
        self.split_names = {file.text.file.name: parts[file.name] for file in lists.files}
        for path, (first, *others) in lists.rows.items():
            self.used[path].split = part = parts[first.table.name]
            if other := next((row for row in others if parts[row.table.name] != part), None):
                raise_or_skip(DataError(f"{other.at}{path} is also in the list for {part}", hint="keep it in one list"))
                self.used[path].split = None
        for row in self.all:
            row.split = row.split or ("train" if row.selection else None)
        self._leave_out([row for row in self.all if not row.split], "in no split list")
        self._require_images(f"the lists {index.root / pattern} name none of the images at the start of a line")

    def _skip(self) -> None:
        for field in self.recipe.roles.get("skip", ()):
            self._leave_out([row for row, values in self._with(self.fields.all_of(field)) if values], str(field))
            self._require_images(f"the role skip leaves out all images: {field}")

    def _settle_row_doubts(self) -> None:
        """Raises Unsure for hidden, struck or cancelled rows, unless the user keeps or drops them."""
        recipe = self.recipe
        if recipe.lenient:
            return
        names = dict.fromkeys([*recipe.label_tables, *(column.table for column in recipe.columns)])
        tables = {name: self.fields.table(name) for name in names}
        for name, paths in doubts.settle_rows(tables, recipe, self.used).items():
            self._leave_out([self.used[path] for path in dict.fromkeys(paths) if path in self.used], name)
            self._require_images(f"dropping {name} leaves out all images")

    def _settle_class_doubts(self) -> None:
        """Raises Unsure for a class such as `NA`, unless the user has named it in any way. `label` gives real ones."""
        recipe = self.recipe
        if recipe.lenient or recipe.target == "caption" or self.label_columns:
            return
        counts = Counter(label for row in self.used.values() for label in row.labels)
        given = {label for row in self.used.values() if row.selection for label in row.labels}
        named = [*recipe.keep, *recipe.classes, *recipe.classes.values(), *given]
        doubts.dropped(list(doubts.about_classes(counts, are_several=recipe.target == "labels")), named, recipe.drop)
        if recipe.label_tables:  # nobody makes a folder by a slip
            self.findings += doubts.about_strays(counts, [*named, *recipe.drop])
        for name in filter(None, (matching_name(name, counts) for name in recipe.drop)):
            self._leave_out([row for row in self.used.values() if name in row.labels], f"class {name}")
            self._require_images(f"dropping {name} leaves out all images")

    def _read_labels(self) -> None:
        role = self.recipe.target
        values = self._read_label_columns() if has_label_columns(self.recipe, self.fields) else self._read(role)
        self._settle_annotators()
        for row, labels in self._required(role, values):
            row.labels = labels[:1] if role == "class" else labels
        if self.main and (name := plain(self.recipe.main_column("class"))):
            for path, rows in self.main.rows.items():  # a row without a label gives no other role either
                if len(rows) > 1:
                    self.main.rows[path] = [row for row in rows if row.cell(name) not in NO_LABEL]

    def _read_label_columns(self) -> list[Values]:
        self.label_columns = self._values.read_label_columns(self.used)
        answers = [self.label_columns.answer(row.path) for row in self.all]
        for row, answer in zip(self.all, answers, strict=True):
            row.unknown = answer.unknown if answer else ()
        return [answer.present if answer else None for answer in answers]

    def _settle_annotators(self) -> None:
        disputed = [row for row in self.used.values() if row.path in self._values.disputed]
        if not disputed:
            return
        paths = [row.path for row in disputed]
        is_kept = self.recipe.old and self.recipe.target == "labels"
        result = "get the labels of all" if is_kept else "are left out"
        text = f"images on which the annotators disagree {result}: {examples(paths)}"
        self.findings.append(Finding("annotators disagree", text, "keep only the right row of each", paths=paths))
        if not is_kept:
            self._leave_out(disputed, "rows with different labels")
            self._require_images(text, "keep only the right row of each")

    def _read_owners(self) -> None:
        """Read owners and domains. An owner is also the domain, unless that is named or the main table gives it."""
        roles, placeholders = self.recipe.roles, self.recipe.placeholders
        is_in_main = bool(self.recipe.main_column("owner"))
        if "owner" in {*roles, *placeholders}:
            owners = self._required("owner", self._read("owner"))
            counts = Counter(names[0] for _, names in owners)
            commonest = {name.lower(): name for name, _ in reversed(counts.most_common())}
            for row, (name, *_) in owners:
                row.owner = commonest[name.lower()]  # `cat/Lab` and `dog/lab` have one owner
                row.domain = NO_DOMAIN if is_in_main else row.owner
        if is_in_main and "owner" in placeholders:
            for row, names in self._with(self._read("domain", Placeholder("owner"))):
                row.domain = names[0] if names else NO_DOMAIN
        if "domain" in roles:
            for row, (name, *_) in self._required("domain", self._read("domain")):
                row.domain = name
        elif "domain" in placeholders or self.recipe.has_usual_folders:
            for row, names in self._with(self._read("domain")):
                row.domain = names[0] if names and names[0] != NO_DOMAIN else row.domain

    def _read_split(self) -> None:
        """Read the parts. An image that is in two stays in the later one, so that no test image is trained on."""
        roles = self.recipe.roles
        is_chosen = bool(roles.keys() & {"split", *PARTS})
        if not is_chosen and (self.recipe.split_lists or not self.split_names):
            return
        given = self._selected_parts() if roles.keys() & PARTS else self._named_parts()
        is_new = [bool(row.selection) for row in self.all]  # labelled after the split was made
        given = [own or (["train"] if new else None) for own, new in zip(given, is_new, strict=False)]
        found = self._required("split", given)
        for row, parts in found:
            row.split = PARTS[max(map(PARTS.index, parts))]
        if several := [row.path for row, parts in found if len(parts) > 1]:
            text = f"in several parts of the split, and so not trained on: {examples(several)}"
            self.findings.append(Finding("several parts", text, paths=several))
        present = {row.split for row in self.used.values()}
        names: Mapping[str, Part] = {part: part for part in PARTS} if is_chosen else self.split_names
        self.split_names = {name: part for name, part in names.items() if part in present}
        if is_chosen and present == {"train"} and not self.recipe.main_column("split"):
            text = "the chosen split is not used, because it has only training images"
            self.findings.append(Finding("only training images", text, "name the role test"))

    def _named_parts(self) -> Sequence[Values]:
        fields = [self._values.read("split", field, self._needing_part(field)) for field in self._fields_of("split")]
        if len(fields) == 1:
            return fields[0]
        return [list(set(chain(*filter(None, own)))) or None for own in zip(*fields, strict=True)]

    def _needing_part(self, field: Source) -> Container[str]:
        """The images whose cell of the split must be right. A new label may have none."""
        if not self.selection:
            return self.used
        return {row.path for row, values in self._with(self.fields.all_of(field)) if values or not row.selection}

    def _selected_parts(self) -> list[Values]:
        """The parts that selections give. Other images are for training, or the test if only `train` is selected."""
        roles = self.recipe.roles
        parts = [set[str]() for _ in self.fields.index.images]
        for part in PARTS:
            for field in roles.get(part, ()):
                for own in compress(parts, self.fields.all_of(field)):
                    own.add(part)
        rest = None if "train" in roles else ["train"]
        if not roles.keys() & {"val", "test"}:
            rest = ["test"]
        return [list(own) or rest for own in parts]

    def _read_groups(self) -> None:
        """Read the groups. The role wins over the old column, and that over a placeholder."""
        in_paths = [Placeholder("group")] if "group" in self.recipe.placeholders else []
        for field in in_paths + self.recipe.old_groups:
            found = [(row, names) for row, names in self._with(self._read("group", field)) if names]
            self._refuse_second_rows("group", [row for row, names in found if len(names) > 1])
            for row, names in found:
                row.group = names[0] or row.group
        if fields := self.recipe.roles.get("group"):
            shared = of_several_patients(fields, self.fields)
            self._leave_out([row for row in self.used.values() if row.path in shared], "rows with different patients")
            self._require_images("each image has rows with different patients")
            for row, group in zip(self.all, group_ids(fields, self.fields, self.used), strict=False):
                row.group = group or row.group

    def _leave_out_damaged(self) -> None:
        """Where errors are skipped, leave out the images that have a wrong row, or whose patient's row is lost.

        Without its patient, an image would be a unit of privacy beside that patient's other images. An empty cell is
        not lost, but says that the image has no patient.
        """
        if not is_skipping():
            return
        tables = self.fields.tables.values()
        errors = list(chain(self._values.errors, *(table.errors for table in tables)))
        wrong = {(row.table, row.number) for row, _ in errors}
        columns = columns_in(*self.recipe.roles.get("group", ()), *self.recipe.old_groups)

        def is_damaged(image: ImageRow) -> bool:
            rows = (row for table in tables for row in table.rows.get(image.path, ()))
            cells = [self._cells(image.path, column) for column in columns]
            is_lost = not image.group and any(not own or (MISSING - NO_LABEL).intersection(own) for own in cells)
            is_garbled = any(GARBLED in cell for own in cells for cell in own)
            return is_lost or is_garbled or any((row.table, row.number) in wrong for row in rows)

        self._leave_out(list(filter(is_damaged, self.used.values())), "a damaged or missing row")
        example = "".join(f"; {row.at}{error.message}" for row, error in errors[:1])
        self._require_images(f"no image has a row that can be used{example}")

    def _cells(self, path: str, column: Column) -> list[str]:
        """The cells of an image in a column. A row that is too short has none."""
        name = plain(column.title)
        rows = self.fields.table(column.table).rows.get(path, ())
        return [row.cell(name) for row in rows if row.table.columns.get(name, 0) < len(row.cells)]

    def _fields_of(self, role: str) -> Sequence[Source]:
        return self.recipe.roles.get(role) or [Placeholder(role)]

    def _read(self, role: str, *given: Source) -> Sequence[Values]:
        """For each image the values of the first field that it has, with one spelling for each number."""
        fields = given or self._fields_of(role)
        values, *fallbacks = (self._values.read(role, field, self.used) for field in fields)
        for others in fallbacks:
            values = [other if own is None else own for own, other in zip(values, others, strict=True)]
        names = set(chain(*filter(None, values)))
        numbers = whole_numbers(names) if self.main or not isinstance(fields[0], Placeholder) else {}
        if numbers and is_skipping():  # one row must not rename a class, so the commoner spelling wins
            counts = Counter(chain(*filter(None, values)))
            pairs = (sorted(pair, key=counts.__getitem__) for pair in numbers.items())
            numbers = {rarer: commoner for rarer, commoner in pairs}
        if fallbacks:  # the folder `007` is the 7 of a table
            short = {name: name.lstrip("0") or "0" for name in names if name.isdecimal()}
            numbers |= {name: number for name, number in short.items() if number in names}
        if not numbers:
            return values
        return [own and list(dict.fromkeys(numbers.get(name, name) for name in own)) for own in values]

    def _required(self, role: str, values: Sequence[Values]) -> list[tuple[ImageRow, Sequence[str]]]:
        """The rows with their values, after leaving out those that lack a role or disagree on it. Raises DataError."""
        pairs = self._with(values)
        lacking = [row for row, own in pairs if own is None]
        is_target = role == self.recipe.target
        if is_target or role in self.recipe.roles or (role == "split" and self.recipe.roles.keys() & PARTS):
            self._leave_out(lacking, "no label" if is_target and self.main else f"no {role}")
        else:  # a missing file stays, and is reported as that
            root = self.fields.index.root
            self._leave_out([row for row in lacking if os.path.lexists(root / row.path)], "outside the layout")
        self._settle_rows(role, [(row, own) for row, own in pairs if own and len(own) > 1])
        if is_target and self.recipe.file and (self.recipe.main_column(role) or self.label_columns):
            hint = "write them as text, not as colours; or name another column"
            self._require_images(f"{self.recipe.file}: no row has a label", hint)
        unread = next(compress(self.fields.index.images, values), None)
        hint = f"; only unread images have it, such as {unread}" if unread and len(lacking) == len(pairs) else ""
        self._require_images(f"none of the images has the chosen {role}", f"one is {pairs[0][0].path}{hint}")
        if not is_target and len(self.used) < COVERED * len(pairs):
            text = f"the chosen {role} covers only {len(self.used):,} of {len(pairs):,} images"
            self.findings.append(Finding("partial role", text))
        return [(row, own) for row, own in pairs if own is not None and not row.left_out]

    def _settle_rows(self, role: str, several: Sequence[tuple[ImageRow, Sequence[str]]]) -> None:
        """Leave out or refuse the images that have several values for a role that takes one."""
        field = self._fields_of(role)[0]
        is_strict = self._values.is_strict(role, field)
        if role in ("labels", "caption") or (role == "split" and not is_strict):
            return
        if not (is_strict or isinstance(field, Placeholder)):
            self._leave_out([row for row, _ in several], f"its rows differ in the {role}")
            return
        disputed = [row for row, values in several if len(set(map(reading, values))) > 1]
        if role == "class" and len(disputed) <= FEW_DISPUTED * len(self.used):
            self._leave_out(disputed, "rows with different labels")
        else:
            self._refuse_second_rows(role, disputed)

    def _refuse_second_rows(self, role: str, rows: Iterable[ImageRow]) -> None:
        hint = "keep one row for it, or name the column as `labels` if it has several"
        if role != "class":
            hint = "all rows of an image must agree on its group, domain, owner and split"
        if role == "owner":
            hint += "; " + TEST_OF_ALL
        for row in rows:
            error = DataError(f"{self.fields.index.root / row.path} is listed twice", hint=hint)
            self._values.errors.append((self.fields.table(MAIN).rows[row.path][-1], error))

    def _with(self, values: Sequence[Values]) -> list[tuple[ImageRow, Values]]:
        """The rows that are still used, each with its values. Those of unlisted images come last."""
        return [(row, own) for row, own in zip(self.all, values, strict=False) if not row.left_out]

    def _leave_out(self, rows: Sequence[ImageRow], reason: str) -> None:
        for row in rows:
            row.left_out = reason
            del self.used[row.path]
        if not (self.selection and reason in UNLABELLED):
            self.findings += left_out([row.path for row in rows], reason)

    def _require_images(self, message: str, hint: str = "") -> None:
        """Raise DataError if no image is left. Wrong cells are the likelier cause, so they come first."""
        if not self.used:
            raise_row_errors(self._values.errors)
            raise DataError("; ".join([message, *(own.text for own in self._table_findings())]), hint=hint)


def _check_end(files: Sequence[TableFile], title: str, *, has_lists: bool) -> None:
    """Raise DataError if the main table seems to be cut off within this column."""
    name, last = plain(title), files[-1]
    if not last.text.ended and last.columns[name] == len(last.header) - 1:
        rows = [row for file in files for row in file.rows()]
        cells = [row.cell(name) for row in rows]
        names = [own.strip() for cell in cells for own in re.split(f"[{SEPARATORS}]", cell)] if has_lists else cells
        if names[-1] not in NO_LABEL:
            with skippable():
                check_last_name(rows[-1], names)
