"""Notices text files that list the images of each part of a split, such as `real_train.txt`.

Lists with plain names are used if they cover enough of the images (COVERED). Others are only offered.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator
from pathlib import Path

from quorate.data.findings import Finding, note
from quorate.data.reading.file_tree import FileTree
from quorate.data.reading.image_index import ImageIndex
from quorate.data.reading.part_names import PART_NAME, part_named
from quorate.data.reading.path_patterns import PathPattern, literal
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.rows import COVERED, ImageRows
from quorate.discovery.propose.table_rows import parts_in
from quorate.discovery.propose.tables import without_side_files
from quorate.discovery.reading import Reading
from quorate.infra.disk.files import open_regular
from quorate.infra.formats.text_encoding import decode
from quorate.infra.terminal.formatting import listed
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import DataError

LIST_NAME = re.compile(rf"(.*/)?([^/]*[ _-])??({PART_NAME})([ _-]?(?:list|files|split)?\.(?:txt|lst|csv))", re.I)
LOOSE_NAME = re.compile(rf"(.*[ _-])?(?i:{PART_NAME}(list|val)?)(?![a-z]).*")
"""The name of a list with further words, such as `trainCT_COVID.txt`. It may be no split, so it is only named."""

CURE = advise("add {}, with {split} in place of train or test", Flag("role", {"split": "PATTERN"}))

DEPTH, MOST_OPENED, MOST_NAMED = 6, 200, 12
"""How deep lists are looked for, how many text files are opened for that, and how many unused lists are named."""


def with_lists(reading: Reading, tree: FileTree) -> Reading:
    """The reading with the split that lists with plain names give, or with notes on why they give none."""
    if not reading.is_folder or "split" in reading.recipe.placeholders:
        return reading
    notes = []
    for pattern in _patterns(tree):
        with_split = reading.with_recipe(split_lists=pattern)
        if not (problem := _problem(with_split.recipe)):
            return with_split
        notes.append(note("unused lists", f"the split in {pattern} is not used: {problem}"))
    return reading.with_findings(*notes)


def unused_lists(tree: FileTree, used: Collection[Path]) -> Iterator[Finding]:
    """Name the text files that seem to give a split and are not among these."""
    if lists := [path for path in _lists(tree) if tree.root / path not in used]:
        text = f"not used as a split: {listed(lists, MOST_NAMED)}"
        yield Finding("other lists", text, f"to keep it, {CURE}", level="note", paths=lists, role="split")


def _problem(recipe: Recipe) -> str:
    """Why the lists of a recipe give no split of nearly all images; empty if they do."""
    try:
        rows = ImageRows(recipe).all
    except DataError as e:
        return e.message
    covered = sum(row.split is not None for row in rows)
    return "" if covered >= COVERED * len(rows) else f"it lists only {covered:,} of {len(rows):,} images"


def _lists(tree: FileTree) -> list[str]:
    """The text files that seem to give a split. One with the name of an image belongs to that image."""
    files = [path for path in tree.others if path.lower().endswith((".txt", ".lst")) and path.count("/") <= DEPTH]
    files = [path for path in without_side_files(files, tree) if _names_a_part(Path(path).name)]
    index = ImageIndex(tree.root, {path: {} for path in tree.images} if files else {})
    return [path for path in files[:MOST_OPENED] if "split" in path.lower() or _begins_with_image(path, index)]


def _names_a_part(name: str) -> bool:
    return bool(parts_in(name) or LOOSE_NAME.fullmatch(name))


def _begins_with_image(path: str, index: ImageIndex) -> bool:
    try:
        with open_regular(index.root / path) as file:
            first = decode(file.read(4096), errors="replace").text.partition("\n")[0].strip()
    except OSError:
        return False
    without_label = first.rpartition(" ")[0]
    return any(index.named(text) for text in (first, without_label, re.split(r"[\s,;]", first)[0]) if text)


def _patterns(tree: FileTree) -> list[str]:
    """A pattern for each set of lists that has one for training and another one."""
    parts, unclear = defaultdict(set), []
    for found in filter(None, map(LIST_NAME.fullmatch, tree.others)):
        folder, prefix, part, ending = (text or "" for text in found.groups())
        if parts_in(prefix):  # `train_wo_test.txt` is not the list for the test
            unclear.append(found[0])
            continue
        parts[f"{literal(folder)}{'*' + prefix[-1] if prefix else ''}{{split}}{ending}"].add(part_named(part))
    patterns = (pattern for pattern, found in parts.items() if {"train"} < found)
    return [text for text in patterns if not any(PathPattern(text).match(path) for path in unclear)]
