"""Finds the reading of a folder or a table that the user has chosen, or else the likeliest."""

import re
from collections.abc import Sequence
from dataclasses import replace
from itertools import filterfalse
from pathlib import Path

from quorate.data.findings import Finding, left_out, note
from quorate.data.reading.file_tree import FileTree
from quorate.data.reading.layouts import refuse_without_images
from quorate.data.reading.other_sources import other_source
from quorate.data.reading.part_names import part_named, parts_of
from quorate.data.reading.path_fields import FILE_NAME, Place
from quorate.data.reading.path_patterns import literal, placeholders_in
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.tables import Join
from quorate.discovery.options import Answer, Option, Question
from quorate.discovery.propose.bare_names import with_answers
from quorate.discovery.propose.captions import classes_or_captions, readings_beside, text_files_hint
from quorate.discovery.propose.class_answers import class_answers
from quorate.discovery.propose.fields import DIGIT, ColumnField, Field, PathField, class_candidates
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.folders import (
    folder_readings,
    reading_of,
    without_usual_layout,
)
from quorate.discovery.propose.huggingface import huggingface_reading
from quorate.discovery.propose.layout_roles import commonest_layout
from quorate.discovery.propose.levels import Level
from quorate.discovery.propose.masks import masks_among
from quorate.discovery.propose.renames import rename_patterns
from quorate.discovery.propose.rivals import refuse_contradiction, refuse_similar_names
from quorate.discovery.propose.roles import Roles
from quorate.discovery.propose.split_lists import with_lists
from quorate.discovery.propose.tables import JSON_NAME, LABELLING, tables_among
from quorate.discovery.reading import Reading
from quorate.infra.terminal.formatting import listed
from quorate.schemas.advice import Flag, advise, joined
from quorate.schemas.errors import DataError

COVERAGE = 4.0
"""What it adds to the score of a reading to have as many images as the largest one."""

NEAR = 1.5
"""A reading with a score this far below 0 does not stand in for a table that cannot be read."""

MOST_OTHERS = 3

MOSTLY = 0.8
"""The share that makes a rule."""

LAYOUT_HINT = advise(
    "say where the classes are, e.g. {} or {}, or name a table of labels",
    Flag("layout", "{class}_*"),
    Flag("role", {"class": "FIELD"}),
)

_UNLABELLED = re.compile(r"_?unlabell?ed([ _-]?(images|data))?", re.IGNORECASE)
"""The name of a folder whose images have no class. The reader asks about similar ones, such as `unsorted`."""


def best_reading(files: Files, cache: Path) -> Reading:
    """Return the reading of a folder or a table. Raises DataError, ConfigError, Question."""
    choices = files.choices
    if files.is_huggingface:
        if choices.classes:
            raise DataError(f"{files.source} is a data set of Hugging Face, whose classes cannot be renamed")
        return huggingface_reading(files.tree, choices, cache)
    reading = _chosen(files) if choices.roles else _preselected(files)
    if reading.question:
        raise reading.question
    refuse_similar_names([name for name, _ in reading.classes.most_common()], choices)
    masks = f"taken for masks: {len(files.masked):,} files ({', '.join(files.masks[:MOST_OTHERS])})"
    notes = [note("masks", masks)] if files.masks else []
    return _finished(_excluding(reading, [*choices.exclude, *files.masks], notes), files)


def _preselected(files: Files) -> Reading:
    return files.tables.reading(*files.families[0]) if files.is_table else _in_folder(files)


def _chosen(files: Files) -> Reading:
    """The reading with the user's roles. The others stay as they are preselected."""
    if not files.is_table:
        refuse_without_images(files.tree)
    elif "caption" in files.choices.roles:
        raise DataError(f"{files.source} is a table", hint="for captions beside the images, name their folder")
    try:
        best: Reading | None = _preselected(files)
    except DataError:
        if "class" not in files.choices.roles:
            raise
        best = None
    roles = Roles(files, has_owners=best is None or "owner" in best.recipe.placeholders)
    if table := roles.table_of_classes:
        return roles.of_table(table)
    family = files.family_of(best.recipe) if best else None
    if family and "class" not in files.choices.roles:
        return roles.of_table(family)
    if not (best and best.is_folder):
        by_folders = [] if files.choices.layout else _ranked(_by_folders(files.tree))
        best = next(filterfalse(_has_parts_as_classes, by_folders), None)
    if not best:
        return roles.of_folders(files.choices.layout or [commonest_layout(files.tree.root, files.tree.images)], family)
    reading = roles.of_folders(best.layout, family)
    if captions := best.recipe.roles.get("caption"):
        reading = replace(reading, recipe=reading.recipe.with_role("caption", *captions), dropped=())
    if best.recipe.exclude:  # folders of images without a label
        unlabelled = set(masks_among(reading.dropped, best.recipe.exclude))
        reading = replace(reading, dropped=[path for path in reading.dropped if path not in unlabelled])
        return reading.with_recipe(exclude=best.recipe.exclude).with_findings(*best.findings)
    return reading


def _excluding(reading: Reading, patterns: list[str], findings: list[Finding]) -> Reading:
    if not (patterns and reading.recipe.root):
        return reading
    return reading.with_recipe(exclude=(*patterns, *reading.recipe.exclude)).with_findings(*findings)


def _finished(reading: Reading, files: Files) -> Reading:
    """The reading as it would be written down."""
    choices = files.choices
    reading = replace(reading, recipe=with_answers(reading.recipe, files))
    if choices.match != "name":
        reading = reading.with_recipe(tables=_with_own_extensions(reading.recipe))
    if not choices.names_split:
        reading = with_lists(reading, files.tree)
    if reading.is_folder and reading.recipe.target == "class" and not (choices.layout or choices.roles):
        reading = without_usual_layout(reading)
    patterns = rename_patterns(choices.classes, reading.classes)
    exact = {old: new for old, new in choices.classes.items() if old not in patterns}
    return reading.with_recipe(classes=exact, unknown_labels=choices.unknown_labels)


def _with_own_extensions(recipe: Recipe) -> dict[str, Join]:
    """The tables, of which those with labels take no `7.png` for `7.dcm`."""
    exact = {name: recipe.tables[name].model_copy(update={"any_extension": False}) for name in recipe.label_tables}
    return {**recipe.tables, **exact}


def _by_folders(tree: FileTree, layout: Sequence[str] = ()) -> list[Reading]:
    """The readings in which paths give the classes, without folders of images that have none yet.

    Such a folder is a class if it is needed as one, as `unlabeled` beside `labeled` is for bottles.
    """
    names = sorted(filter(_UNLABELLED.fullmatch, {name for path in tree.images for name in path.split("/")[:-1]}))
    unlabelled = masks_among(tree.images, patterns := list(map(literal, names)))
    if unlabelled and len(unlabelled) < len(tree.images):
        rest = replace(tree, images=sorted(set(tree.images) - set(unlabelled), key=lambda path: path.split("/")))
        if found := [reading for reading in _layouts(rest, layout) if len(reading.classes) > 1]:
            return [_excluding(reading, patterns, left_out(unlabelled, "no label")) for reading in found]
    return _layouts(tree, layout)


def _layouts(tree: FileTree, layout: Sequence[str]) -> list[Reading]:
    if not layout:
        return folder_readings(tree)
    return [reading_of(tree, layout)]


def _in_folder(files: Files) -> Reading:
    """The best reading of a folder. Raises DataError if there is none, and Question if another contradicts it."""
    tree, choices, tables = files.tree, files.choices, files.tables
    refuse_without_images(tree)
    if "class" in placeholders_in(*choices.layout):
        return _by_folders(tree, choices.layout)[0]
    if "caption" in choices.roles:
        return readings_beside(files)[0]
    found = [tables.reading(*family) for family in files.families]
    found += [] if choices.columns or choices.layout else filterfalse(_has_parts_as_classes, _by_folders(tree))
    found = classes_or_captions([*found, *readings_beside(files)], files)
    if tables.problems and all(reading.score <= -NEAR for reading in found):
        raise tables.problems[0]
    if not found:
        raise _without_classes(files)
    best, *others = _ranked(found)
    if best.score < LABELLING and not (best.question or "class" in choices.roles):
        refuse_contradiction(best, others)
    if tables.broken_json and JSON_NAME.fullmatch(str(best.recipe.file)):
        raise tables.broken_json[0]  # it may be the other part of the split
    notes = [note("broken table", f"a table is not used: {problem}") for problem in tables.problems[:MOST_OTHERS]]
    return best.with_findings(*notes)


def _has_parts_as_classes(reading: Reading) -> bool:
    """Whether most images would get a class such as `train` or `test`. One class of trains is no evidence."""
    parts = parts_of(reading.classes)
    is_a_split = sorted(parts.values()) in (["test", "train"], ["train", "val"], ["test", "train", "val"])
    counts = [reading.classes[name] for name in parts if is_a_split or part_named(name)]
    return len(counts) > 1 and sum(counts) > MOSTLY * reading.classes.total()


def _ranked(readings: Sequence[Reading]) -> list[Reading]:
    most = max([1, *(reading.images for reading in readings)])
    scored = [replace(reading, score=reading.score + COVERAGE * reading.images / most) for reading in readings]
    return sorted(scored, key=lambda reading: -reading.score)


def _without_classes(files: Files) -> DataError:
    """Why no classes were found."""
    tree, choices = files.tree, files.choices
    if choices.columns:
        return DataError(f"{tree.root} has no table that names its images", hint="name the table in its place")
    if choices.layout:
        return DataError(f"the layout has no {{class}}, and {tree.root} has no table of labels", hint=LAYOUT_HINT)
    candidates = [field for field in class_candidates(files.fields) if not _names_groups(field, tree)]
    if words := [own for own in candidates if isinstance(own, ColumnField) or not any(map(DIGIT.search, own.counts))]:
        answers = class_answers(words)
        return Question(f"{tree.root}: which field has the classes?", [*answers, *_as_layout(words[0])])
    if other := next(iter(files.joined.problems), None) or other_source(tree.root / path for path in tree.others):
        return DataError(f"no classes were found, and {other.message}", hint=other.hint)
    folders = {(tree.root / path).parent for path in tree.images}
    message = f"{tree.root}: paths such as {tree.images[0]} name no classes"
    if len(folders) == 1 and tree.root not in folders:
        message = f"{tree.root} has a single class, {folders.pop().name!r}: a classifier needs two"
    if tables := [path for path in tables_among(tree) if not path.lower().endswith(".txt")]:
        families = filter(None, (files.tables.side_table(tree.root / path) for path in tables))
        if error := next(filter(None, (family.members[0][0].too_few_captions() for family in families)), None):
            return error
        message += f"; tables that were seen but not used: {listed(tables, 4)}"
    return DataError(message, hint=joined("; or ", filter(None, (text_files_hint(tree), LAYOUT_HINT))))


def _names_groups(field: Field, tree: FileTree) -> bool:
    """Whether a field is the folders of patients. They are not offered, because the names of classes leave a site."""
    if not (isinstance(field, PathField) and field.level > 0):
        return False
    paths = [path for path, value in zip(tree.images, field.values, strict=True) if value]
    return Level(tree.root, paths, field.level - 1).names_groups


def _as_layout(field: Field) -> list[Answer]:
    """The pattern for a part of the files' names, which the user can make more exact."""
    if not (isinstance(field, PathField) and field.span and field.name == str(Place(FILE_NAME, field.span))):
        return []
    return [(Option(layout=(f"**/{{class:{field.span}}}",)), f"{field.name} as a pattern")]
