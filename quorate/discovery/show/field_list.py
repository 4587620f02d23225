"""Describes the fields for the user: their names, the roles that they have, and some of their values."""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from posixpath import dirname
from typing import NamedTuple

from quorate.data.reading.name_words import stem
from quorate.data.reading.neighbours import has_numbers, has_times
from quorate.discovery.check.trial import Trial
from quorate.discovery.options import either
from quorate.discovery.propose.class_answers import LONGEST_VALUE, MOST_VALUES, common_values, first_values
from quorate.discovery.propose.columns import divide_alike
from quorate.discovery.propose.fields import HASH, MOST, ColumnField, Field, PathFields, below
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.sheets import sample, shape
from quorate.discovery.propose.table_rows import rival_folders
from quorate.discovery.show.folder_list import folder_lines
from quorate.infra.terminal.formatting import counted, listed, plain
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.validation_errors import shorten

WIDTH, LONGEST_NAME = 80, 24
"""Characters of a line, and of the first column."""

FEW_VALUES, STRAY_IMAGES = 40, 4
"""A field with at most so many values shows those that at most so many images have."""

MOST_FORMS = 4
"""Examples of the paths."""

LISTS = "the names of lists and tables"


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
        texts = (f"{self.extent}: {first_values(self.values, shown)}" for shown in range(len(self.values), 1, -1))
        shortest = f"{self.extent}: {first_values(self.values, 2)}" if self.values else self.extent
        return next((text for text in texts if len(text) <= width), shortest)


def rows_of(files: Files, trial: Trial | None = None) -> list[Row]:
    """A row for each field. trial: what was read, whose roles the rows then show. Raises DataError."""
    fields, tree = _without_illustrations(files, trial) if trial else files.fields, files.tree
    roles = _roles(fields, files, trial) if trial else [""] * len(fields)
    rows = [_row(field, role, tree.root) for field, role in zip(fields, roles, strict=True)]
    paths = [] if files.is_huggingface else [tree.root / path for path in sample(tree.images)]
    if paths and has_numbers(paths):
        rows.append(Row("neighbours:N", "", "groups of the running numbers 1 to N, and so on"))
    if paths and has_times(paths):
        rows.append(Row("neighbours:5min", "", "a group for each visit, with pauses of up to 5 minutes"))
    return sorted(rows, key=lambda row: bool(row.table))


def folders_of(files: Files, trial: Trial | None = None) -> list[str]:
    """Lines on where the images lie, and which of them a trial has read."""
    if trial and trial.images.selection and not trial.doubts and _has_all_tables(files, trial):
        return []  # most images have no label yet
    paths = [] if files.is_huggingface else files.tree.images
    read = (
        {paths[place] for place in files.places(trial.images.paths) if place is not None} if trial and paths else None
    )
    return list(folder_lines(paths, read, is_doubtful=not trial or bool(trial.doubts)))


def _has_all_tables(files: Files, trial: Trial) -> bool:
    """Whether all images lie in or below the folder of a table that is read."""
    family = files.family_of(trial.reading.recipe)
    folders = {sheet.file.parent for sheet in family.sheets} if family else set()
    with_images = {path.rpartition("/")[0] for path in files.tree.images}
    return all(any(map((files.tree.root / own).is_relative_to, folders)) for own in with_images)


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
    yield advise("fields; {} makes one the class, owner, group or split:", Flag("role", {"ROLE": "FIELD"}))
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
    yield "  also name:2..3, name:chars1..4, FIELD+FIELD and more: see " + Command("init", Flag("help"))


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


def _row(field: Field, role: str, root: Path) -> Row:
    count, having = counted(len(field.counts), "value"), field.counts.total()
    count += f" in {having:,} images" if having < MOST * len(field.values) else ""
    row = Row(plain(field.name), role, count, common_values(field), rare=() if role else _rare(field), field=field)
    if not isinstance(field, ColumnField):
        return row
    if not field.column:
        return row._replace(table=LISTS, title=row.name)
    join = f", assuming that {field.join}" if field.join.matches else ""
    return row._replace(table=plain(below(field.table, root)), title=plain(field.title), join=plain(join))


def _rare(field: Field) -> list[str]:
    """Return the rare values: slips and illustrations, which would become classes of their own."""
    rare = {value: count for value, count in field.counts.items() if count <= STRAY_IMAGES}
    common = len(field.counts) - len(rare)
    are_few = len(rare) <= MOST_VALUES and sum(rare.values()) <= (1 - MOST) * field.counts.total()
    if common < 2 or len(field.counts) > FEW_VALUES or not are_few:
        return []
    return [f"{shorten(value, LONGEST_VALUE)} ({rare[value]})" for value in sorted(rare, key=len)]


def _roles(fields: Sequence[Field], files: Files, trial: Trial) -> list[str]:
    """Return the role that each field has or repeats. It goes by the values, because a layout names no fields."""
    images = trial.images
    divisions = {
        "split": [part.replace("val", "train") for part in images.parts] if images.is_val_added else images.parts,
        "class": images.texts or images.labels.tolist(),
        "owner": () if images.splits or trial.has_simulated_owners else images.clients or images.domains,
        "group": images.groups,
    }
    read = {i: own for i, own in enumerate(files.for_images(fields, images)) if len(set(own.values)) > 1}
    roles = ["class" if field.name in trial.reading.recipe.flags else "" for field in fields]
    for role, values in divisions.items():
        alike = [i for i, own in read.items() if values and not roles[i] and divide_alike(own.values, values)]
        if role in ("class", "owner") and not images.texts:
            alike = [i for i in alike if all(read[i].values)]
        without_further_values = [i for i in alike if len(read[i].counts) == len(fields[i].counts)]
        for i in without_further_values or alike:
            roles[i] = role
    return roles
