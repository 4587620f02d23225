"""The functions that listed and read folders before there were recipes."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from quorate.data import findings
from quorate.data.images import NO_DOMAIN, Images, ListedImage, OnUnreadable, Part
from quorate.data.reading import file_tree
from quorate.data.reading.cells import valid_name
from quorate.data.reading.class_folders import Expected, find_in_class_folders
from quorate.data.reading.image_index import ImageIndex
from quorate.data.reading.join import JoinedTable
from quorate.data.reading.layouts import FoundImages, find_by_layout, matching_files, split_names
from quorate.data.reading.loader import load_images
from quorate.data.reading.part_names import part_named
from quorate.data.reading.path_patterns import Fields, class_name
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.tables import Join
from quorate.schemas.errors import DataError

Places = Mapping[str, Sequence[str]] | None


class FileTree(file_tree.FileTree):
    """A tree whose findings are also sentences."""

    def notes(self) -> Iterator[str]:
        """Sentences on what is not read."""
        return map(str, self.findings())


@dataclass(frozen=True)
class Listing:
    """Images whose files were not opened yet. parts: the names of their split. The others: as in Images."""

    images: Sequence[ListedImage]
    parts: Mapping[str, Part] = field(default_factory=dict)
    notes: tuple[str, ...] = ()
    ignored: int = 0
    splits: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


def list_files(root: Path, exclude: Sequence[str] = ()) -> FileTree:
    """The files under a folder. Raises DataError."""
    return FileTree(**vars(file_tree.list_files(root, exclude)))


def left_out(paths: Sequence[str], reason: str) -> list[str]:
    """A sentence on files that are not read, or none."""
    return list(map(str, findings.left_out(paths, reason)))


def read_folders(
    root: Path,
    places: Places,
    classes: Mapping[str, str],
    expected: Expected | None,
    on_unreadable: OnUnreadable = "fail",
    **options: Any,
) -> Images:
    """The images under a root. options: layout, exclude, split_lists and groups. Raises DataError."""
    recipe = Recipe(root=root, domains=places, classes=classes, expect=expected, on_unreadable=on_unreadable)
    return load_images(replace(recipe, **{name: value for name, value in options.items() if value}))


def list_class_folders(root: Path, places: Places, expected: Expected | None, exclude: Sequence[str]) -> Listing:
    """The images in the usual folders. Raises DataError."""
    return _listing(root, find_in_class_folders(root, places, expected, exclude))


def list_layout(root: Path, layout: Sequence[str], exclude: Sequence[str]) -> Listing:
    """The images that match a pattern of the layout, with one spelling for each owner. Raises DataError."""
    found = find_by_layout(list_files(root, exclude), layout)
    owners = {path: fields["owner"] for path, fields in found.images.items() if "owner" in fields}
    commonest = {name.lower(): name for name, _ in reversed(Counter(owners.values()).most_common())}
    respelled = {path: {**found.images[path], "owner": commonest[name.lower()]} for path, name in owners.items()}
    return _listing(root, replace(found, images={**found.images, **respelled}))


def _listing(root: Path, found: FoundImages) -> Listing:
    images = [with_fields(ListedImage(NO_DOMAIN, "", root / path), fields) for path, fields in found.images.items()]
    notes = tuple(str(own) for own in found.findings if own.level != "warning")
    warnings = tuple(str(own) for own in found.findings if own.level == "warning")
    return Listing(images, found.parts, notes, found.ignored, found.splits, warnings)


def with_fields(image: ListedImage, fields: Fields) -> ListedImage:
    """The image with what the placeholders add to it. Raises DataError for one that is not valid text."""
    names = {name: valid_name(text) for name, text in fields.items() if text}
    return image._replace(
        label=image.label or class_name(names),
        domain=names.get("domain", names.get("owner", NO_DOMAIN)) if image.domain == NO_DOMAIN else image.domain,
        client=image.client or names.get("owner"),
        part=image.part or part_named(names.get("split", "")),
        group=image.group or names.get("group", ""),
    )


def listed_in(file: Path, index: ImageIndex) -> Iterator[tuple[str, str]]:
    """Each image of the index that begins a line of a list, after the place of that line. Raises DataError."""
    table = JoinedTable(Join(key=("column1",), header=False), index, "list").read(str(file.absolute()))
    for number, path in sorted((row.number, path) for path, rows in table.rows.items() for row in rows):
        yield f"{file}: row {number}: ", path


def with_split_lists(listing: Listing, root: Path, pattern: str) -> Listing:
    """The images that the lists name, each in the part of its list. Raises DataError."""
    images = {image.path.relative_to(root).as_posix(): image for image in listing.images}
    index = ImageIndex(root, {path: {} for path in images})
    lists = {file: split_names([fields])[fields["split"]] for file, fields in matching_files(root / pattern).items()}
    parts: dict[str, Part] = {}
    for file, part in lists.items():
        for at, path in listed_in(file, index):
            if parts.setdefault(path, part) != part:
                raise DataError(f"{at}{path} is also in the list for {parts[path]}", hint="keep it in one list")
    if not parts:
        raise DataError(f"the lists {root / pattern} name none of the images")
    return replace(
        listing,
        images=[image._replace(part=parts[path]) for path, image in images.items() if path in parts],
        parts={file.name: part for file, part in lists.items()},
        notes=(*listing.notes, *left_out([path for path in images if path not in parts], "in no split list")),
    )
