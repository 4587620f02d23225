"""Finds the images that lie at another level than the others, so that class folders can be read without them."""

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path, PurePosixPath

from quorate.data.multimaps import lists_by_key
from quorate.data.reading.cells import valid_name
from quorate.data.reading.file_tree import folder_entries, list_files
from quorate.data.reading.part_names import part_named
from quorate.data.reading.path_patterns import literal
from quorate.schemas.errors import DataError


def stray_patterns(root: Path, exclude: Sequence[str]) -> Iterator[list[str]]:
    """Yield patterns to exclude: first all that holds no image, and then also the rarest levels, one after another.

    The last list leaves only the commonest level. Raises DataError.
    """
    by_level = lists_by_key((_level(path), path) for path in list_files(root, exclude).images)
    levels = sorted(by_level.values(), key=len)
    for start in range(len(levels)):
        yield _all_but(root, (path for paths in levels[start:] for path in paths))


def _level(path: str) -> tuple[object, ...] | None:
    """The number of an image's folders, and which ones above its class are parts of a split. None for a wrong name."""
    folders = path.split("/")[:-1]
    try:
        names = list(map(valid_name, folders))
    except DataError:
        return None
    return len(names), *(bool(part_named(name)) for name in names[:-1])


def _all_but(root: Path, images: Iterable[str]) -> list[str]:
    """The patterns that leave only these images."""
    files = set(map(PurePosixPath, images))
    folders = {folder for file in files for folder in file.parents}
    entries = {folder / entry.name for folder in folders for entry in folder_entries(root / folder)}
    return [f"./{literal(str(path))}" for path in sorted(entries - files - folders)]
