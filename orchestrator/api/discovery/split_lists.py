"""Notices text files that list the images of each part of a split, such as `real_train.txt`."""

import re
from collections import defaultdict

from quorate.orchestrator.api.discovery.reading import Reading
from quorate.schemas.errors import DataError
from quorate.workers.data.file_tree import FileTree
from quorate.workers.data.images import NO_DOMAIN, ListedImage
from quorate.workers.data.layouts import Listing, match_layout, with_split_lists
from quorate.workers.data.part_names import PART_NAME, part_named
from quorate.workers.data.path_patterns import literal

LIST_NAME = re.compile(rf"(.*/)?([^/]*[ _-])??({PART_NAME})([ _-]?(?:list|files|split)?\.(?:txt|lst|csv))", re.I)

COVERED = 0.9
"""Lists are used if they name at least this share of the images."""


def with_lists(reading: Reading, tree: FileTree) -> Reading:
    """A reading of folders with the split that lists beside them give, or with a note on why they are not used."""
    layout = reading.params["layout"]
    if "{split}" in layout[0]:
        return reading
    notes = []
    for pattern in _patterns(tree):
        images = [ListedImage(NO_DOMAIN, "", tree.root / path) for path in match_layout(tree, layout)]
        try:
            listed = len(with_split_lists(Listing(images), tree.root, pattern).images)
        except DataError as e:
            notes.append(f"the split in {pattern} is not used: {e.message}")
            continue
        if listed >= COVERED * len(images):
            return reading.changed({"split_lists": pattern})
        notes.append(f"the split in {pattern} is not used: it lists only {listed:,} of {len(images):,} images")
    return reading.changed({}, *notes)


def _patterns(tree: FileTree) -> list[str]:
    """A pattern for each set of lists that has one for training and another one."""
    parts = defaultdict(set)
    for found in filter(None, map(LIST_NAME.fullmatch, tree.others)):
        folder, prefix, part, ending = (text or "" for text in found.groups())
        parts[f"{literal(folder)}{'*' + prefix[-1] if prefix else ''}{{split}}{ending}"].add(part_named(part))
    return [pattern for pattern, found in parts.items() if {"train"} < found]
