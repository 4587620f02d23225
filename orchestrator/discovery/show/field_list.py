"""Describes the fields for the user: their names, the roles that they have, and some of their values."""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import compress
from pathlib import Path
from posixpath import dirname
from typing import NamedTuple

from quorate.orchestrator.discovery.check.trial import Trial
from quorate.orchestrator.discovery.options import Answer, Option, either
from quorate.orchestrator.discovery.propose.columns import divide_alike
from quorate.orchestrator.discovery.propose.fields import HASH, MOST, ColumnField, Field, PathFields, below
from quorate.orchestrator.discovery.propose.files import Files
from quorate.orchestrator.discovery.propose.sheets import sample, shape
from quorate.orchestrator.discovery.propose.table_rows import rival_folders
from quorate.orchestrator.discovery.show.folder_list import folder_lines
from quorate.orchestrator.formatting import counted, listed, plain
from quorate.schemas.validation_errors import shorten
from quorate.workers.data.images import Images
from quorate.workers.data.reading.name_words import stem
from quorate.workers.data.reading.neighbours import has_numbers, has_times
from quorate.workers.data.reading.part_names import parts_within

WIDTH, LONGEST_VALUE, LONGEST_NAME = 80, 24, 24
"""Characters of a line, of a value in it, and of the first column."""

FEW_VALUES, STRAY_IMAGES = 40, 4
"""A field with at most so many values shows those that at most so many images have."""

MOST_FORMS = 4
"""Examples of the paths."""

LISTS = "the names of lists and tables"

MOST_ANSWERS, MOST_VALUES = 3, 12
"""Fields that a question offers for the classes, and values that are shown of a field."""


class Row(NamedTuple):
    """A field. role: the role whose values it has. extent: how many values it has, in words.

    table, title: those of a column; empty for other fields. join: how its table is joined, unless it names the images.
    rare: the values that hardly any image has, with their counts. field: None for neighbours.
    """

    name: str
    role: str
    extent: str
    values: Sequence[str] = ()
    table: str = ""
    title: str = ""
    join: str = ""
    rare: Sequence[str] = ()
    field: Field | None = None

    def description(self, width: int) -> str:
        """The count and as many values as fit, at least two."""
        texts = (f"{self.extent}: {_first(self.values, shown)}" for shown in range(len(self.values), 1, -1))
        shortest = f"{self.extent}: {_first(self.values, 2)}" if self.values else self.extent
        return next((text for text in texts if len(text) <= width), shortest)


def rows_of(files: Files, trial: Trial | None = None) -> list[Row]:
    """A row for each field. trial: what was read, whose roles the rows then show. Raises DataError."""
    fields, tree = _without_illustrations(files, trial) if trial else files.fields, files.tree
    roles = _roles(fields, files, trial) if trial else [""] * len(fields)
    flags = trial.reading.recipe.flags if trial else ()
    roles = ["class" if field.name in flags else role for field, role in zip(fields, roles, strict=True)]
    rows = [_row(field, role, tree.root) for field, role in zip(fields, roles, strict=True)]
    paths = [] if files.is_huggingface else [tree.root / path for path in sample(tree.images)]
    if paths and has_numbers(paths):
        rows.append(Row("neighbours:N", "", "groups of the running numbers 1 to N, and so on"))
    if paths and has_times(paths):
        rows.append(Row("neighbours:5min", "", "a group for each visit, with pauses of up to 5 minutes"))
    return sorted(rows, key=lambda row: bool(row.table))


def folders_of(files: Files, trial: Trial | None = None) -> list[str]:
    """Lines on where the images lie, and which of them a trial has read."""
    paths = [] if files.is_huggingface else files.tree.images
    read = (
        {paths[place] for place in files.places(trial.images.paths) if place is not None} if trial and paths else None
    )
    return list(folder_lines(paths, read, is_doubtful=not trial or bool(trial.doubts)))


def _without_illustrations(files: Files, trial: Trial) -> list[Field]:
    """The fields, without what the paths of a few images in unread folders add to them.

    A subfolder beside one that is read is more likely a class that a table lacks.
    """
    places = set(files.places(trial.images.paths))
    paths = files.tree.images
    folders = {dirname(path) for place, path in enumerate(paths) if place in places}
    parents = set(map(dirname, folders)) - {""}
    folders |= {folder for folder in set(map(dirname, paths)) if dirname(folder) in parents}
    kept = [path if dirname(path) in folders else "" for path in paths]
    if not 0 < kept.count("") < (1 - MOST) * len(paths):
        return files.fields
    return [*PathFields(kept).listed(), *(field for field in files.fields if isinstance(field, ColumnField))]


def list_of(rows: Sequence[Row], files: Files, *, are_numbered: bool = False) -> Iterator[str]:
    """The rows as a table for a terminal, below an example of the paths."""
    yield "fields; --role ROLE=FIELD makes one the class, owner, group or split:"
    first, *others = map(plain, _typical_paths(files.tree.images))
    yield from (f"  in paths such as {first}", *(f"  {'or':>16} {path}" for path in others))
    names = min(LONGEST_NAME, max((len(row.title or row.name) for row in rows if row.table != LISTS), default=0))
    roles, table = max((len(row.role) + 2 for row in rows if row.role), default=0), ""
    for number, row in enumerate(rows, start=1):
        if row.table != table:
            example = next((own.name for own in rows if own.table == row.table and own.name != own.title), "")
            yield f"  in {(table := row.table)}{row.join}" + (f" (write {example})" if example else "")
            yield from _which_folder(row.field, files)
        start = f"{f'{number}.' if are_numbered else '':>3} {row.title or row.name:<{names}}  {row.role:<{roles}}"
        yield start + row.description(WIDTH - len(start))
        if row.rare:
            yield f"      rare: {listed(row.rare, MOST_VALUES)}"
    yield "  also name:2..3, name:chars1..4, FIELD+FIELD and more: see quorate init --help"


def _typical_paths(paths: Sequence[str]) -> list[str]:
    """One path for each common way to name the files, because `name:2` means something else in each."""
    forms = defaultdict(list)
    for path in (some := sample(paths)):
        name = shape(HASH.sub("0", stem(path.rpartition("/")[2])))
        forms[re.sub(r"[^\W\d_]+", "a", name)].append(path)
    first, *others = sorted(forms.values(), key=len, reverse=True)[:MOST_FORMS]
    return [own[len(own) // 2] for own in (first, *(own for own in others if len(own) > (1 - MOST) * len(some)))]


def _which_folder(field: Field | None, files: Files) -> Iterator[str]:
    """The question that would follow if the user chose a column of this table."""
    members = field.family.members if isinstance(field, ColumnField) and field.family else ()
    for columns, fields in members[:1]:
        if answers := rival_folders(columns.whole, fields, files.tables.index):
            yield plain(f"    its rows fit two folders, so also add {either(answers)}")


def class_answers(fields: Sequence[Field]) -> list[Answer]:
    """The options that make the first of these fields the classes."""
    answers = dict(_class_answer(own, fields) for own in fields)
    return [(Option(roles={"class": names}), gives) for names, gives in answers.items()][:MOST_ANSWERS]


def _class_answer(field: Field, fields: Sequence[Field]) -> tuple[tuple[str, ...], str]:
    """Columns with 0 or 1 for one class each are offered together."""
    if isinstance(field, ColumnField) and field.family and field.title in field.family.flags:
        columns = (own for own in fields if isinstance(own, ColumnField) and own.table == field.table)
        if len(names := [own.name for own in columns if own.title in field.family.flags]) > 1:
            return ("+".join(names),), "or only one of these"
    return _with_other_parts(field, fields), _first(_examples(field), 4)


def _with_other_parts(field: Field, fields: Sequence[Field]) -> tuple[str, ...]:
    """A column of the table for one part of the split, and its namesakes in the tables for other parts."""
    if not (isinstance(field, ColumnField) and parts_within(field.table.name)):
        return (field.name,)
    others = [own for own in fields if isinstance(own, ColumnField) and own.title == field.title]
    others = [own for own in others if parts_within(own.table.name) - parts_within(field.table.name)]
    return (field.name, *(own.name for own in others))


def values_of(fields: Sequence[Field], images: Images, files: Files) -> list[list[str]]:
    """For each field, its values in the order of the images that were read."""
    order = files.places(images.paths) if fields else []
    return [["" if place is None else field.values[place] for place in order] for field in fields]


def _row(field: Field, role: str, root: Path) -> Row:
    count, having = counted(len(field.counts), "value"), field.counts.total()
    count += f" in {having:,} images" if having < MOST * len(field.values) else ""
    row = Row(plain(field.name), role, count, _examples(field), rare=() if role else _rare(field), field=field)
    if not isinstance(field, ColumnField):
        return row
    if not field.column:
        return row._replace(table=LISTS, title=row.name)
    join = f", assuming that {field.join}" if field.join.matches else ""
    return row._replace(table=plain(below(field.table, root)), title=plain(field.title), join=plain(join))


def _rare(field: Field) -> list[str]:
    """Slips and illustrations, which would become classes of their own."""
    rare = {value: count for value, count in field.counts.items() if count <= STRAY_IMAGES}
    common = len(field.counts) - len(rare)
    if (
        common < 2
        or len(rare) > MOST_VALUES
        or len(field.counts) > FEW_VALUES
        or sum(rare.values()) > (1 - MOST) * field.counts.total()
    ):
        return []
    return [f"{shorten(value, LONGEST_VALUE)} ({rare[value]})" for value in sorted(rare, key=len)]


def _examples(field: Field) -> list[str]:
    """The commonest values, in the order of the alphabet if these are all."""
    values = [shorten(plain(value), LONGEST_VALUE) for value, _ in field.counts.most_common(MOST_VALUES)]
    values = [f"'{value}'" if "," in value else value for value in values]
    return [*values, "..."] if len(field.counts) > MOST_VALUES else sorted(values)


def _roles(fields: Sequence[Field], files: Files, trial: Trial) -> list[str]:
    """A field with further values in unread images is only marked if no other field has its role."""
    values = values_of(fields, trial.images, files)
    roles = [_role(own, trial) for own in values]
    are_exact = [field.counts.keys() <= set(own) for field, own in zip(fields, values, strict=True)]
    settled = set(compress(roles, are_exact))
    return [role if is_exact or role not in settled else "" for role, is_exact in zip(roles, are_exact, strict=True)]


def _role(values: Sequence[str], trial: Trial) -> str:
    """The first role that divides the images as these values do."""
    images = trial.images
    owners = () if images.splits or trial.has_simulated_owners else images.clients or images.domains
    roles = {"class": images.texts or images.labels.tolist(), "owner": owners, "group": images.groups}
    if len(set(values)) < 2:
        return ""
    if images.parts and _is_split(values, images):
        return "split"
    found = next((role for role, own in roles.items() if own and divide_alike(values, own)), "")
    return found if found == "group" or images.texts or all(values) else ""


def _is_split(values: Sequence[str], images: Images) -> bool:
    """Quorate may have taken the validation images from the training images."""
    parts = [part.replace("val", "train") for part in images.parts] if images.is_val_added else images.parts
    return divide_alike(values, parts)


def _first(values: Sequence[str], count: int) -> str:
    return ", ".join([*values[:count], *["..."] * (len(values) > count)])
