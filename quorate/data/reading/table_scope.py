"""Names and ids may begin anew in each folder. The path of a table then says which images it is about."""

import os
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from pathlib import Path
from posixpath import dirname

from quorate.data.reading.name_words import words
from quorate.data.reading.part_names import parts_within
from quorate.data.reading.path_patterns import Fields

ImagesByKey = Mapping[str, Sequence[str]]


def of_own_folder(images: ImagesByKey, table: Path, root: Path, fields: Fields) -> ImagesByKey:
    """The images in the table's folder, and in that of its owner."""
    start = _folder_of(table, root)
    siblings = {
        path.split("/")[start.count("/") - 1]
        for paths in images.values()
        for path in paths
        if path.count("/") >= start.count("/")
    }
    has_twin = any(os.path.isfile(table.parent.parent / name / table.name) for name in siblings - {table.parent.name})
    images = _within(images, lambda folder: f"{folder}/".startswith(start), is_sure=has_twin)
    folders = {name for paths in images.values() for path in paths for name in path.split("/")[:-1]}
    owners = {words(name) for role, name in fields.items() if role != "split"} | _owners_in_name(table, folders)
    return _within(images, lambda folder: not owners.isdisjoint(map(words, folder.split("/")))) if owners else images


def of_own_part(images: ImagesByKey, table: Path, root: Path, fields: Fields) -> ImagesByKey:
    """The images in `test` for a table such as `test.txt`."""
    if not (parts := parts_within(fields.get("split", "")) or parts_within(os.path.relpath(table, root))):
        return images
    return _within(images, lambda folder: parts in map(parts_within, folder.split("/")))


def lies_in_and_outside(paths: Sequence[str], table: Path, root: Path) -> bool:
    """Whether only some of these images are in the table's folder. They may then be two patients with one id."""
    start = _folder_of(table, root) if paths[1:] else ""
    return len({path.startswith(start) for path in paths}) > 1


def _folder_of(table: Path, root: Path) -> str:
    return f"{Path(os.path.relpath(table.parent, root)).as_posix()}/"


def _owners_in_name(table: Path, folders: set[str]) -> set[str]:
    """`berlin` for `berlin.csv`, and for `labels_berlin.csv` if another folder has such a table too."""
    own = f" {words(table.stem)} "
    names = {f" {words(name)} " for name in folders if not (name.isdecimal() or parts_within(name))}
    named = [name for name in names if name in own]
    others = {f" {words(file.stem)} " for file in table.parent.glob(f"*{table.suffix}")} - {own} if named else set()
    return {name.strip() for name in named if name == own or any(own.replace(name, other) in others for other in names)}


def _within(images: ImagesByKey, is_meant: Callable[[str], bool], *, is_sure: bool = False) -> ImagesByKey:
    """The images in some folders, if that is sure or their keys occur in other folders too. Otherwise all of them."""
    test = cache(is_meant)
    fewer = {key: [path for path in paths if test(dirname(path))] for key, paths in images.items()}
    repeated = sum(0 < len(fewer[key]) < len(paths) for key, paths in images.items())
    only_here = sum(0 < len(fewer[key]) == len(paths) for key, paths in images.items())
    only_elsewhere = sum(bool(paths) and not fewer[key] for key, paths in images.items())
    if is_sure and repeated + only_here:
        return fewer
    return fewer if repeated > min(only_elsewhere, max(1, only_here)) else images
