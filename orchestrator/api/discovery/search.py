"""Finds the likely readings of a folder or a table."""

from dataclasses import replace
from pathlib import Path

from quorate.orchestrator.api.discovery.folders import (
    folder_readings,
    reading_of,
    readings_of_all_depths,
    without_usual_layout,
)
from quorate.orchestrator.api.discovery.given_table import images_folder, table_reading
from quorate.orchestrator.api.discovery.huggingface import huggingface_reading, is_huggingface
from quorate.orchestrator.api.discovery.masks import find_masks, masks_among
from quorate.orchestrator.api.discovery.reading import Choices, Reading
from quorate.orchestrator.api.discovery.split_lists import with_lists
from quorate.orchestrator.api.discovery.tables import TableSearch
from quorate.schemas.errors import DataError
from quorate.schemas.names import separator_variants
from quorate.workers.data.file_tree import FileTree, list_files
from quorate.workers.data.layouts import refuse_without_images
from quorate.workers.data.other_sources import other_source
from quorate.workers.data.path_patterns import has_fields

COVERAGE = 4.0
"""What it adds to the score of a reading to have as many images as the largest one."""

NEAR = 1.5
"""Layouts whose score is at most this much below the best are shown too. Tables always are."""

MOST_OTHERS = 3

LAYOUT_HINT = "say where the classes are, e.g. --layout '{class}/*' or --layout '{class}_*', or name a table of labels"


def search(source: Path, choices: Choices, cache: Path) -> list[Reading]:
    """The likeliest reading of a folder or a table, and then others. Raises DataError, ConfigError."""
    is_table = not source.is_dir() and (source.exists() or has_fields(str(source)))
    if choices.root and not is_table:
        raise DataError(f"{source} is no table", hint="leave out --root, which says where a table's images are")
    tree = list_files(choices.root or images_folder(source, choices.encoding) if is_table else source, choices.exclude)
    if not (is_table or choices.layout) and is_huggingface(tree):
        return [huggingface_reading(tree, choices, cache)]
    masks = find_masks(tree.root, tree.images)
    excluded = set(masks_among(tree.images, masks))
    tree = replace(tree, images=[path for path in tree.images if path not in excluded])
    found = [table_reading(source, tree, choices)] if is_table else _in_folder(tree, choices)
    if found[0].question:
        raise found[0].question
    notes = [f"taken for masks: {len(excluded):,} files ({', '.join(masks[:MOST_OTHERS])})"] if masks else []
    if exclude := [*choices.exclude, *masks]:
        found = [r.changed({"exclude": exclude}, *notes) if "root" in r.params else r for r in found]
    return [_finished(reading, tree, choices) for reading in found[:2]] + found[2 : MOST_OTHERS + 1]


def _finished(reading: Reading, tree: FileTree, choices: Choices) -> Reading:
    """The reading as it would be written down."""
    reading = with_lists(reading, tree)
    if reading.name == "folder" and not choices.layout:
        reading = without_usual_layout(reading)
    return _with_one_spelling(reading)


def _in_folder(tree: FileTree, choices: Choices) -> list[Reading]:
    """The readings of a folder that are worth showing, the best first. Raises DataError if there is none."""
    refuse_without_images(tree)
    if any("{class}" in text for text in choices.layout):
        return [reading_of(tree, choices.layout)]
    tables = TableSearch(tree, choices)
    found = tables.readings() + ([] if choices.columns or choices.layout else folder_readings(tree))
    if tables.problems and all(reading.score < -NEAR for reading in found):
        raise tables.problems[0]
    if not found:
        raise _without_classes(tree, choices)
    most = max(reading.images for reading in found)
    scored = [replace(reading, score=reading.score + COVERAGE * reading.images / most) for reading in found]
    best, *others = sorted(scored, key=lambda reading: -reading.score)
    best = best.changed({}, *(f"a table is not used: {problem}" for problem in tables.problems[:MOST_OTHERS]))
    shown = [r for r in others if r.name == "csv" or r.score >= best.score - NEAR or _is_usual(r, tree)]
    shown += readings_of_all_depths(best, tree) if best.name == "folder" else []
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
    for variants in separator_variants(reading.classes):
        chosen = max(variants, key=reading.classes.__getitem__)
        names |= {name: chosen for name in variants if name != chosen}
        notes.append(f"{' and '.join(map(repr, variants))} are one class, {chosen!r}")
    return reading.changed({"classes": names}, *notes) if names else reading
