"""Finds the likely readings of a folder or a table."""

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from quorate.orchestrator.discovery.folders import (
    folder_readings,
    reading_of,
    readings_of_all_depths,
    without_usual_layout,
)
from quorate.orchestrator.discovery.given_table import images_folder, table_reading
from quorate.orchestrator.discovery.huggingface import huggingface_reading, is_huggingface
from quorate.orchestrator.discovery.masks import find_masks, masks_among
from quorate.orchestrator.discovery.reading import Choices, Reading
from quorate.orchestrator.discovery.split_lists import with_lists
from quorate.orchestrator.discovery.tables import TableSearch, _tables_among
from quorate.schemas.errors import DataError
from quorate.schemas.names import separator_variants
from quorate.workers.data.file_tree import FileTree, folder_entries, left_out, list_files
from quorate.workers.data.layouts import refuse_without_images
from quorate.workers.data.other_sources import other_source
from quorate.workers.data.path_patterns import PathPattern, has_fields, literal

COVERAGE = 4.0
"""What it adds to the score of a reading to have as many images as the largest one."""

NEAR = 1.5
"""Layouts whose score is at most this much below the best are shown too. Tables always are."""

MOST_OTHERS = 3

LAYOUT_HINT = "say where the classes are, e.g. --layout '{class}/*' or --layout '{class}_*', or name a table of labels"

_UNLABELLED = re.compile(r"(un|not?[ _-]?)(label+(ed|s)?|sorted|classified|annotated)([ _-]?(images|data))?", re.I)
"""The name of a folder whose images have no class yet."""

_MOST_SIDE_TABLES = 20
"""Tables in which groups are looked for."""


def search(source: Path, choices: Choices, cache: Path) -> list[Reading]:
    """The likeliest reading of a folder or a table, and then others. Raises DataError, ConfigError."""
    is_table = not source.is_dir() and (source.exists() or has_fields(str(source)))
    if choices.root and not is_table:
        raise DataError(f"{source} is no table", hint="leave out --root, which says where a table's images are")
    tree = list_files(choices.root or images_folder(source, choices.encoding) if is_table else source, choices.exclude)
    if not (is_table or choices.layout) and is_huggingface(tree):
        if choices.classes:
            raise DataError(f"{source} is a data set of Hugging Face, whose classes cannot be renamed")
        return [huggingface_reading(tree, choices, cache)]
    masks = find_masks(tree.root, tree.images)
    excluded = set(masks_among(tree.images, masks))
    tree = replace(tree, images=[path for path in tree.images if path not in excluded])
    found = [table_reading(source, tree, choices)] if is_table else _in_folder(tree, choices)
    if found[0].question:
        raise found[0].question
    notes = [f"taken for masks: {len(excluded):,} files ({', '.join(masks[:MOST_OTHERS])})"] if masks else []
    found = [_excluding(reading, [*choices.exclude, *masks], notes) for reading in found]
    return [_finished(reading, tree, choices) for reading in found[:2]] + found[2 : 2 * MOST_OTHERS]


def _excluding(reading: Reading, patterns: list[str], notes: list[str]) -> Reading:
    if not (patterns and "root" in reading.params):
        return reading
    return reading.changed({"exclude": [*patterns, *reading.params.get("exclude", ())]}, *notes)


def _finished(reading: Reading, tree: FileTree, choices: Choices) -> Reading:
    """The reading as it would be written down."""
    reading = with_lists(reading, tree)
    if reading.name == "folder" and not choices.layout:
        reading = without_usual_layout(reading)
    reading = _with_one_spelling(replace(reading, tables=_side_tables(tree)))
    if choices.classes:
        return reading.changed({"classes": {**reading.params.get("classes", {}), **choices.classes}})
    return reading


def _side_tables(tree: FileTree) -> list[Path]:
    """The tables in a tree, and those beside its root."""
    tables = [tree.root / path for path in _tables_among(tree)]
    with suppress(DataError):
        beside = FileTree(tree.root.parent, others=[entry.name for entry in folder_entries(tree.root.parent)])
        tables += [beside.root / path for path in _tables_among(beside)]
    return [path for path in tables if path.suffix.lower() != ".txt" and path.is_file()][:_MOST_SIDE_TABLES]


def _by_folders(tree: FileTree, layout: Sequence[str] = ()) -> list[Reading]:
    """The readings in which paths give the classes, without folders of images that have none yet.

    Such a folder is a class if it is needed as one, as `unlabeled` beside `labeled` is for bottles.
    """
    names = sorted(filter(_UNLABELLED.fullmatch, {name for path in tree.images for name in path.split("/")[:-1]}))
    unlabelled = masks_among(tree.images, patterns := list(map(literal, names)))
    if unlabelled and len(unlabelled) < len(tree.images):
        rest = replace(tree, images=sorted(set(tree.images) - set(unlabelled), key=lambda path: path.split("/")))
        if found := [reading for reading in _layouts(rest, layout) if len(reading.classes) > 1]:
            return [reading.changed({"exclude": patterns}, *left_out(unlabelled, "no label")) for reading in found]
    return _layouts(tree, layout)


def _layouts(tree: FileTree, layout: Sequence[str]) -> list[Reading]:
    if not layout:
        return folder_readings(tree)
    return [reading_of(tree, [_with_subclass(text, tree) for text in layout])]


def _with_subclass(text: str, tree: FileTree) -> str:
    """`{class}/{class}/*` asks for the same name twice. If most images have two names, both are meant."""
    before, twice, after = text.rpartition("/{class}/")
    if not (twice and "{class}" in before):
        return text
    same = list(filter(None, map(PathPattern(text).match, tree.images)))
    return text if 2 * len(same) > len(tree.images) else f"{before}/{{subclass}}/{after}"


def _in_folder(tree: FileTree, choices: Choices) -> list[Reading]:
    """The readings of a folder that are worth showing, the best first. Raises DataError if there is none."""
    refuse_without_images(tree)
    if any("{class}" in text for text in choices.layout):
        return _by_folders(tree, choices.layout)
    tables = TableSearch(tree, choices)
    found = tables.readings() + ([] if choices.columns or choices.layout else _by_folders(tree))
    if tables.problems and all(reading.score < -NEAR for reading in found):
        raise tables.problems[0]
    if not found:
        raise _without_classes(tree, choices)
    most = max(reading.images for reading in found)
    scored = [replace(reading, score=reading.score + COVERAGE * reading.images / most) for reading in found]
    best, *others = sorted(scored, key=lambda reading: -reading.score)
    best = best.changed({}, *(f"a table is not used: {problem}" for problem in tables.problems[:MOST_OTHERS]))
    shown = [r for r in others if r.name == "csv" or r.score >= best.score - NEAR or _is_usual(r, tree)]
    shown = [*readings_of_all_depths(best, tree), *shown] if best.name == "folder" and best.dropped else shown
    return [best, *(reading for reading in shown if reading.option != best.option)]


def _is_usual(reading: Reading, tree: FileTree) -> bool:
    """Whether the last folders of all images are the classes, as most users expect."""
    return reading.option[-1].endswith("{class}/*") and reading.images == len(tree.images)


def _without_classes(tree: FileTree, choices: Choices) -> DataError:
    """Why no classes were found."""
    if choices.columns:
        return DataError(f"{tree.root} has no table that names its images", hint="name the table in its place")
    if choices.layout:
        return DataError(f"the layout has no {{class}}, and {tree.root} has no table of labels", hint=LAYOUT_HINT)
    if other := other_source(tree.root / path for path in tree.others):
        return DataError(f"no classes were found, and {other.message}", hint=other.hint)
    folders = {(tree.root / path).parent for path in tree.images}
    if len(folders) == 1 and tree.root not in folders:
        message = f"{tree.root} has a single class, {folders.pop().name!r}: a classifier needs two"
        return DataError(message, hint=LAYOUT_HINT)
    return DataError(f"{tree.root}: paths such as {tree.images[0]} name no classes", hint=LAYOUT_HINT)


def _with_one_spelling(reading: Reading) -> Reading:
    """The reading with the commonest spelling for classes such as `oak tree` and `Oak_Tree`."""
    names, notes = dict[str, str](), []
    counts = reading.classes or reading.tags
    for variants in separator_variants(counts):
        chosen = max(variants, key=counts.__getitem__)
        names |= {name: chosen for name in variants if name != chosen}
        notes.append(f"{' and '.join(map(repr, variants))} are one class, {chosen!r}")
    return reading.changed({"classes": names}, *notes) if names else reading
