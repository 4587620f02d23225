"""Lists the images, tables and split lists that path patterns describe."""

import os
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from quorate.infra.formats import json_tables
from quorate.infra.formats.tables import WITH_SPACES, open_table
from quorate.schemas.errors import DataError
from quorate.workers.data.images import NO_DOMAIN, Images, ListedImage, Part
from quorate.workers.data.reading.file_tree import FileTree, left_out, list_files
from quorate.workers.data.reading.image_index import ImageIndex
from quorate.workers.data.reading.other_sources import other_source, refuse_other_source
from quorate.workers.data.reading.part_names import part_named
from quorate.workers.data.reading.path_patterns import Fields, PathPattern, first_match, has_fields, with_fields
from quorate.workers.data.train_test_split import complete_split


@dataclass(frozen=True)
class Listing:
    """Images whose files were not opened yet. parts: the names of the split that they come with.

    notes, ignored, splits, warnings: as in Images.
    """

    images: Sequence[ListedImage]
    parts: Mapping[str, Part] = field(default_factory=dict)
    notes: tuple[str, ...] = ()
    ignored: int = 0
    splits: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


def list_layout(root: Path, layout: Sequence[str], exclude: Sequence[str]) -> Listing:
    """The images under a root that match a pattern of the layout. Raises DataError."""
    tree = list_files(root, exclude)
    matched = with_one_spelling(match_layout(tree, layout), "owner")
    outside = [path for path in tree.images if path not in matched]
    return Listing(
        images=[with_fields(ListedImage(NO_DOMAIN, "", root / path), fields) for path, fields in matched.items()],
        parts=split_names(list(matched.values())),
        notes=(*left_out(outside, "outside the layout"), *tree.notes()),
        ignored=tree.ignored,
        warnings=tree.warnings(),
    )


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


def with_one_spelling(matched: dict[str, Fields], name: str) -> dict[str, Fields]:
    """The matches with the commonest spelling of a field: the folders `cat/Lab` and `dog/lab` have one owner."""
    counts = Counter(fields[name] for fields in matched.values() if name in fields)
    commonest = {text.lower(): text for text, _ in reversed(counts.most_common())}
    if len(commonest) == len(counts):
        return matched
    return {path: {**fields, name: commonest[fields[name].lower()]} for path, fields in matched.items()}


def refuse_without_images(tree: FileTree) -> None:
    """Raises DataError for a folder without images, and names what it has instead."""
    if tree.images:
        return
    if tree.excluded:
        raise DataError(f"{tree.root} contains no images that are not excluded")
    message = "; ".join([f"{tree.root} contains no images", *tree.warnings()])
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
        raise DataError(f"the split has no training images, only {' and '.join(sorted(names))}")
    return replace(images, parts=()) if set(names.values()) == {"train"} else complete_split(images, names)


def matching_files(pattern: Path, *, reads_json: bool = False) -> dict[Path, Fields]:
    """The files that a pattern stands for, such as `{split}.csv`; else that one file. Raises DataError."""
    if os.path.lexists(pattern) or not has_fields(str(pattern)):
        if not (reads_json and pattern.suffix.lower() in json_tables.SUFFIXES):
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


def with_split_lists(listing: Listing, root: Path, pattern: str) -> Listing:
    """The images that the lists name, each in the part of its list. Raises DataError."""
    images = {image.path.relative_to(root).as_posix(): image for image in listing.images}
    lists = matching_files(root / pattern)
    names = split_names(list(lists.values()))
    index, parts = ImageIndex(root, {path: {} for path in images}), dict[str, Part]()
    for file, fields in lists.items():
        for at, path in listed_in(file, index):
            if parts.setdefault(path, names[fields["split"]]) != names[fields["split"]]:
                raise DataError(f"{at}{path} is also in the list for {parts[path]}", hint="keep it in one list")
    if not parts:
        raise DataError(f"the lists {root / pattern} name none of the images at the start of a line")
    return replace(
        listing,
        images=[image._replace(part=parts[path]) for path, image in images.items() if path in parts],
        parts={file.name: names[fields["split"]] for file, fields in lists.items()},
        notes=(*listing.notes, *left_out([path for path in images if path not in parts], "in no split list")),
    )


def listed_in(file: Path, index: ImageIndex) -> Iterator[tuple[str, str]]:
    """Each image of the index that begins a line of a list, after the place of that line. Raises DataError."""
    table = open_table(file, lambda cells: bool(index.candidates(cells[0], {})), separators=WITH_SPACES)
    for number, cells in table.rows():
        at = f"{file}: row {number}: "
        if path := index.find(cells[0], {}, at):
            yield at, path
