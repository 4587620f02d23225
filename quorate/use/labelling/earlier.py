"""Finds the labels that an archive has before its table exists: in another table, or in class folders.

They are copied into the new table with their owners, groups, split and selection. Their own files stay as they are.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from quorate.data.reading.cells import UNLABELLED
from quorate.data.reading.fields import MAIN, Column
from quorate.data.reading.layouts import match_layout
from quorate.data.reading.part_names import part_named
from quorate.data.reading.rows import ImageRows
from quorate.data.reading.tables import plain
from quorate.data.selection import SELECTION_COLUMN
from quorate.discovery.options import asking
from quorate.discovery.propose.bare_names import with_answers
from quorate.discovery.propose.captions import readings_beside
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.folders import folder_readings
from quorate.discovery.propose.search import best_reading
from quorate.discovery.propose.tables import LAST_RESORT
from quorate.discovery.reading import Choices, Reading
from quorate.schemas.advice import Flag, advise
from quorate.use.labelled.source import model_names
from quorate.use.labelling.listing import Listing
from quorate.use.labelling.table import ROLES, other_kind

Rows = dict[int, dict[str, str]]
"""For some images, their values by role: `label`, `selection`, and those of ROLES."""


def earlier_rows(listing: Listing, choices: Choices, classes: Sequence[str], cache: Path) -> tuple[Rows, str]:
    """Return what is known about the images, and where from. Raises DataError, also for captions or several labels.

    classes: those that the user has named. Without these, folders are classes only beside images without one.
    """
    if choices.names_classes:
        return _of_reading(listing, best_reading(Files(listing.folder, choices), cache))
    files = listing.files
    for reading in sorted((files.tables.reading(*own) for own in files.families), key=lambda own: -own.score):
        if _is_meant(reading, classes):
            return _of_reading(listing, replace(reading, recipe=with_answers(reading.recipe, files)))
    if rows := _of_folders(listing, classes):
        return rows, "the class folders"
    for reading in readings_beside(files):
        return _of_reading(listing, reading)
    return {}, ""


def _is_meant(reading: Reading, classes: Sequence[str]) -> bool:
    """Whether a table has labels, and not only facts such as the sex or remarks."""
    if reading.recipe.target == "caption":
        return reading.score > LAST_RESORT
    if reading.score > 0 or (reading.recipe.target == "labels" and not reading.recipe.flags):
        return True
    if not classes:
        return reading.score > LAST_RESORT
    return bool(model_names(reading.classes, classes) or model_names(reading.recipe.flags, classes))


@asking()
def _of_reading(listing: Listing, reading: Reading) -> tuple[Rows, str]:
    recipe = reading.recipe
    source = recipe.file or listing.folder
    if reading.question:
        raise reading.question
    if recipe.target != "class":
        name = recipe.file.name if recipe.file else "*.txt"
        hint = advise("to give them one class each anyway, add {}", Flag("exclude", name))
        raise other_kind(source, recipe.target, hint)
    found = ImageRows(recipe)
    root = found.fields.index.root
    columns = {role: found.fields.of(recipe.roles[role][0]) for role in ROLES if role in recipe.roles}
    if found.main and SELECTION_COLUMN in map(plain, found.main.header):
        columns[SELECTION_COLUMN] = found.fields.of(Column(MAIN, SELECTION_COLUMN))
    rows = Rows()
    for place, row in enumerate(found.all):
        path = root / row.path
        name = path.relative_to(listing.folder).as_posix() if path.is_relative_to(listing.folder) else ""
        values = {role: own for role, own in found.found.images[row.path].items() if role in ROLES}
        values |= {role: own[place] for role, own in columns.items()}
        if not row.left_out:
            values |= {"label": row.labels[0], **({"split": row.split} if row.split else {})}
        if name in listing.places and (MAIN in found.fields.tables or not row.left_out):
            rows[listing.places[name]] = values
    return rows, recipe.file.name if recipe.file else "the paths"


def _of_folders(listing: Listing, classes: Sequence[str]) -> Rows:
    names = model_names(_folders(listing.names), classes) if classes else _guessed_classes(listing)
    return _in_class_folders(listing, names)


def _in_class_folders(listing: Listing, classes: dict[str, str]) -> Rows:
    """Return the rows of the images below a class folder. classes: by the names of such folders."""
    labels = {name: label for name in listing.names if (label := _class_of(name, classes))}
    if not labels:
        return {}
    tree = replace(listing.files.tree, images=list(labels))
    fitting = [own for own in folder_readings(tree) if own.classes.keys() <= classes.keys()]
    best = max(fitting, key=lambda own: (own.images, own.score), default=None)
    fields = match_layout(tree, best.layout) if best else {}
    rows = Rows()
    for name, label in labels.items():
        values = {role: own for role, own in fields.get(name, {}).items() if role in ROLES}
        rows[listing.places[name]] = {**values, "label": label}
    return rows


def _class_of(name: str, classes: dict[str, str]) -> str:
    folders = name.split("/")[:-1]
    if any(map(UNLABELLED.fullmatch, folders[-1:])):
        return ""
    return next((classes[folder] for folder in reversed(folders) if folder in classes), "")


def _guessed_classes(listing: Listing) -> dict[str, str]:
    """The folders that `init` takes for classes, if other images lie loose or in a folder such as `unlabelled`."""
    names = [own for own in listing.names if "/" in own and not any(map(UNLABELLED.fullmatch, own.split("/")[:-1]))]
    if not names or len(names) == len(listing.names):
        return {}
    folders = {name for name in _folders(names) if not part_named(name)}
    readings = folder_readings(replace(listing.files.tree, images=names))
    fitting = [own for own in readings if len(own.classes) > 1 and own.classes.keys() <= folders]
    return {name: name for name in max(fitting, key=lambda own: own.score).classes} if fitting else {}


def _folders(names: Iterable[str]) -> set[str]:
    return {folder for parent in {name.rpartition("/")[0] for name in names} for folder in parent.split("/")} - {""}
