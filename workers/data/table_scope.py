"""Names and ids may begin anew in each folder. The path of a table then says which images it is about."""

import os
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from pathlib import Path
from posixpath import dirname

from quorate.workers.data.name_words import words
from quorate.workers.data.part_names import parts_within
from quorate.workers.data.path_patterns import Fields

ImagesByKey = Mapping[str, Sequence[str]]


def of_own_folder(images: ImagesByKey, table: Path, root: Path, fields: Fields) -> ImagesByKey:
    """The images in the table's folder, and in that of its owner, as far as it names any there."""
    start = f"{Path(os.path.relpath(table.parent, root)).as_posix()}/"
    images = _within(images, lambda folder: f"{folder}/".startswith(start))
    folders = {name for paths in images.values() for path in paths for name in path.split("/")[:-1]}
    owners = {words(name) for role, name in fields.items() if role != "split"} | _owners_in_name(table, folders)
    return _within(images, lambda folder: not owners.isdisjoint(map(words, folder.split("/")))) if owners else images


def of_own_part(images: ImagesByKey, table: Path, root: Path, fields: Fields) -> ImagesByKey:
    """The images in `test` for a table such as `test.txt`, unless it divides the images of all folders anew."""
    if not (parts := parts_within(fields.get("split", "")) or parts_within(os.path.relpath(table, root))):
        return images
    fewer = _within(images, lambda folder: parts in map(parts_within, folder.split("/")))
    repeated = sum(0 < len(fewer[key]) < len(paths) for key, paths in images.items())
    only_here = sum(0 < len(fewer[key]) == len(paths) for key, paths in images.items())
    lost = sum(bool(paths) and not fewer[key] for key, paths in images.items())
    return fewer if repeated > min(lost, only_here) else images


def _owners_in_name(table: Path, folders: set[str]) -> set[str]:
    """`berlin` for `labels_berlin.csv`, if another folder has such a table too."""
    named = (name for name in folders if f" {words(name)} " in f" {words(table.stem)} " and not parts_within(name))
    return {
        words(name)
        for name in named
        if name in table.name
        and any(os.path.isfile(table.parent / table.name.replace(name, other)) for other in folders - {name})
    }


def _within(images: ImagesByKey, is_meant: Callable[[str], bool]) -> ImagesByKey:
    """The images in some folders; all of them if these have none."""
    test = cache(is_meant)
    fewer = {key: [path for path in paths if test(dirname(path))] for key, paths in images.items()}
    return fewer if any(fewer.values()) else images
