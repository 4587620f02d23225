"""Lists the images and tables that path patterns describe."""

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from quorate.data.findings import Finding, left_out
from quorate.data.images import Images, Part
from quorate.data.reading import document
from quorate.data.reading.file_tree import FileTree, list_files
from quorate.data.reading.formats import named_table
from quorate.data.reading.other_sources import other_source, refuse_other_source
from quorate.data.reading.part_names import part_named
from quorate.data.reading.path_patterns import Fields, PathPattern, first_match, has_fields
from quorate.data.train_test_split import complete_split
from quorate.infra.formats import json_tables
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import DataError


@dataclass(frozen=True)
class FoundImages:
    """Images whose files were not opened yet. images: their paths from the root, each with its placeholders.

    parts: the names of the split that they come with. findings, ignored, splits: as in Images.
    """

    images: Mapping[str, Fields]
    parts: Mapping[str, Part] = field(default_factory=dict)
    findings: Sequence[Finding] = ()
    ignored: int = 0
    splits: tuple[str, ...] = ()


def find_by_layout(tree: FileTree, layout: Sequence[str]) -> FoundImages:
    """The images that match a pattern of the layout. Raises DataError."""
    matched = match_layout(tree, layout)
    outside = left_out([path for path in tree.images if path not in matched], "outside the layout")
    findings = (*outside, *tree.findings(), *tree.warnings())
    return FoundImages(matched, split_names(list(matched.values())), findings, tree.ignored)


def match_layout(tree: FileTree, layout: Sequence[str]) -> dict[str, Fields]:
    """The fields of each image that matches; without a layout all do. Raises DataError if there is none."""
    refuse_without_images(tree)
    patterns = [PathPattern(text) for text in layout or ["**"]]
    matched = {path: fields for path in tree.images if (fields := first_match(patterns, path)) is not None}
    if not matched:
        example = tree.images[len(tree.images) // 2]
        message = f"no image under {tree.root} matches the layout {' or '.join(layout)}"
        is_twice = any(text.count("{class}") > 1 for text in layout)
        twice = "; {class} twice means the same name twice, and {class}/{subclass} joins two names" * is_twice
        raise DataError(message, hint=f"one of them is {example}{twice}")
    return matched


def refuse_without_images(tree: FileTree) -> None:
    """Raises DataError for a folder without images, and names what it has instead."""
    if tree.images:
        return
    if tree.excluded:
        raise DataError(f"{tree.root} contains no images that are not excluded")
    message = "; ".join([f"{tree.root} contains no images", *map(str, tree.warnings())])
    raise other_source(tree.root / path for path in tree.others) or DataError(message)


def check_layout(layout: Sequence[str]) -> None:
    """Raises ValueError unless all patterns say the same things about an image."""
    if len({frozenset(PathPattern(text).fields) - {"subclass"} for text in layout}) > 1:
        raise ValueError("all patterns of a layout need the same fields")


def split_names(matches: Sequence[Fields]) -> dict[str, Part]:
    """The part that each value of `{split}` means."""
    names = {fields["split"] for fields in matches if "split" in fields}
    return {name: part for name in names if (part := part_named(name))}


def with_split(images: Images, names: Mapping[str, Part]) -> Images:
    """The images with the split that these folders or files give. Training images alone are split as usual.

    Raises DataError without any training images.
    """
    if not names:
        return images
    if "train" not in names.values():
        hint = advise(
            "an image in two parts counts for the later one; to ignore the split, add {}", Flag("role", {"split": None})
        )
        raise DataError(f"the split has no training images, only {' and '.join(sorted(names))}", hint=hint)
    return replace(images, parts=()) if set(names.values()) == {"train"} else complete_split(images, names)


def matching_files(pattern: Path, *, reads_json: bool = False) -> dict[Path, Fields]:
    """The files that a pattern stands for, such as `{split}.csv`; else that one file. Raises DataError."""
    if os.path.lexists(pattern) or not has_fields(str(pattern)):
        is_json = pattern.suffix.lower() in json_tables.SUFFIXES
        may_be_named = pattern.suffix.lower() in document.SUFFIXES and os.path.isfile(pattern)
        if not ((is_json and reads_json) or (may_be_named and named_table(pattern, None))):
            refuse_other_source(pattern)
        return {pattern: {}}
    start = next(i for i, name in enumerate(pattern.parts) if has_fields(name) or "*" in name)
    try:
        rest = PathPattern("/".join(pattern.parts[start:]))
    except ValueError as e:
        raise DataError(str(e)) from None
    tree = list_files(Path(*pattern.parts[:start]))
    if found := {tree.root / path: fields for path in tree.others if (fields := rest.match(path)) is not None}:
        return found
    raise DataError(f"no file matches {pattern}")
