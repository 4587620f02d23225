"""Lists all files under a folder, and tells the images from the rest."""

import os
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from quorate.schemas.errors import DataError
from quorate.workers.data.other_sources import refuse_other_source
from quorate.workers.data.path_patterns import Exclusions
from quorate.workers.pixels import image_files
from quorate.workers.pixels.decoding import SUFFIXES, SYSTEM_FILES

SIDE_FILES = re.compile(
    r".*\.(txt|md|rst|pdf|html?|xml|jsonl?|[ct]sv|xlsx|ya?ml|mat|log|safetensors)", re.IGNORECASE | re.DOTALL
)
"""Files that describe images, and the results of runs that were started beside them."""

MOST_SUFFIXES = 4
"""Kinds of files that a note names."""

MAX_DEPTH = 64


@dataclass
class FileTree:
    """The files under a root, as sorted relative paths with forward slashes.

    excluded: files and folders that a pattern leaves out. ignored: the number that operating systems left behind.
    """

    root: Path
    images: list[str] = field(default_factory=list)
    others: list[str] = field(default_factory=list)
    excluded: list[str] = field(default_factory=list)
    ignored: int = 0

    def notes(self) -> Iterator[str]:
        """Sentences on what is not read."""
        yield from left_out(self.excluded, "excluded")
        if self.others:
            kinds = Counter(Path(path).suffix.lower() or "no extension" for path in self.others)
            named = [kind for kind, _ in kinds.most_common(MOST_SUFFIXES)] + ["..."] * (len(kinds) > MOST_SUFFIXES)
            yield f"left out (not images): {len(self.others):,} ({', '.join(named)})"


def left_out(paths: Sequence[str], reason: str) -> list[str]:
    """A sentence on files that are not read, or none."""
    if not paths:
        return []
    return [f"left out ({reason}): {paths[0] if len(paths) == 1 else f'{len(paths):,}, such as {paths[0]}'}"]


def list_files(root: Path, exclude: Sequence[str] = ()) -> FileTree:
    """The files under a folder. Follows links, unless they lead in a circle. Raises DataError."""
    refuse_other_source(root)
    tree = FileTree(root)
    _add_folder(tree, "", Exclusions(exclude), above=())
    return tree


def _add_folder(tree: FileTree, prefix: str, exclusions: Exclusions, above: tuple[str, ...]) -> None:
    folder = tree.root / prefix
    entries = folder_entries(folder)
    if (real := os.path.realpath(folder)) in above:
        tree.ignored += 1
        return
    if len(above) > MAX_DEPTH:
        raise DataError(f"{tree.root} has more than {MAX_DEPTH} levels of folders", hint="exclude the deep ones")
    for entry in entries:
        path = prefix + entry.name
        if SYSTEM_FILES.fullmatch(entry.name):
            tree.ignored += 1
        elif path in exclusions:
            tree.excluded.append(path)
        elif is_folder(entry):
            _add_folder(tree, f"{path}/", exclusions, (*above, real))
        else:
            (tree.images if _is_image(entry) else tree.others).append(path)


def folder_entries(folder: Path) -> list[os.DirEntry[str]]:
    """What is in a folder, sorted by name. Raises DataError."""
    try:
        with os.scandir(folder) as entries:
            return sorted(entries, key=lambda entry: entry.name)
    except OSError as e:
        raise DataError(f"cannot read folder {folder}: {e.strerror}") from None
    except ValueError as e:  # a null byte in its name
        raise DataError(f"cannot read folder {str(folder)!r}: {e}") from None


def is_folder(entry: os.DirEntry[str] | Path) -> bool:
    """Whether this is a folder. Raises DataError without permission to look, so that no images are missed."""
    try:
        return entry.is_dir()
    except OSError as e:
        raise DataError(f"cannot read {os.fspath(entry)}: {e.strerror}") from None


def _is_image(entry: os.DirEntry[str]) -> bool:
    """The name decides where it can, so that a damaged image is reported and not passed over."""
    if os.path.splitext(entry.name)[1].lower() in SUFFIXES:
        return True
    return not SIDE_FILES.fullmatch(entry.name) and image_files.is_image(Path(entry.path))
