"""Lists all files under a folder, and tells the images from the rest."""

import os
import stat
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from quorate.data._opened_once import remembered
from quorate.data.findings import Finding, left_out, note
from quorate.data.reading.other_sources import refuse_other_source
from quorate.data.reading.path_patterns import Exclusions
from quorate.pixels import folder_walk
from quorate.pixels.decoding import counts_as_image
from quorate.pixels.folder_walk import MAX_DEPTH, SIDE_FILES, FolderError
from quorate.schemas.collected_errors import raise_or_skip
from quorate.schemas.errors import DataError

MOST_SUFFIXES = 4
"""Kinds of files that a note names."""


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

    def findings(self) -> Iterator[Finding]:
        """What is not read."""
        yield from excluded_files(self.root, self.excluded)
        if self.others:
            kinds = Counter(Path(path).suffix.lower() or "no extension" for path in self.others)
            named = [kind for kind, _ in kinds.most_common(MOST_SUFFIXES)] + ["..."] * (len(kinds) > MOST_SUFFIXES)
            yield note("not images", f"left out (not images): {len(self.others):,} ({', '.join(named)})")

    def warnings(self) -> list[Finding]:
        """A warning on the other files that cannot be opened: a DICOM file or a link to an owner has no extension."""
        paths = (self.root / path for path in self.others if not SIDE_FILES.fullmatch(path))
        problems = [f"{path}: {why}" for path in paths if (why := _why_unreadable(path))]
        return [Finding("unreadable files", own.text) for own in left_out(problems, "unreadable, and may be images")]


def _why_unreadable(path: Path) -> str | None:
    try:
        if stat.S_ISREG(path.stat().st_mode):  # opening a pipe could block forever
            path.open("rb").close()
    except OSError as e:
        return "a broken link" if isinstance(e, FileNotFoundError) and os.path.islink(path) else e.strerror
    return None


def excluded_files(root: Path, paths: Sequence[str]) -> list[Finding]:
    """What patterns leave out. Folders are counted apart, because each may hold many images."""
    folders = {path for path in paths if os.path.isdir(root / path)}
    files = [path for path in paths if path not in folders]
    return [*left_out(files, "excluded"), *left_out(sorted(folders), "excluded folders")]


def list_files(root: Path, exclude: Sequence[str] = ()) -> FileTree:
    """The files under a folder, as `folder_walk` finds them. Raises DataError."""
    return _walk(root, tuple(exclude))


@remembered
def _walk(root: Path, exclude: Sequence[str]) -> FileTree:
    refuse_other_source(root)
    tree, exclusions = FileTree(root), Exclusions(exclude)
    for entry in folder_walk.walk(root, lambda path: bool(exclude) and path in exclusions):
        match entry.kind:
            case "file":
                (tree.images if counts_as_image(root, entry.path) else tree.others).append(entry.path)
            case "ignored":
                tree.ignored += 1
            case "excluded":
                tree.excluded.append(entry.path)
            case "unreadable":
                raise_or_skip(DataError(entry.why))
            case "too deep":
                message = f"{root} has more than {MAX_DEPTH} levels of folders"
                raise_or_skip(DataError(message, hint="exclude the deep ones"))
    return tree


def folder_entries(folder: Path) -> list[os.DirEntry[str]]:
    """What is in a folder, sorted by name. Raises DataError."""
    try:
        return folder_walk.entries(folder)
    except FolderError as e:
        raise DataError(str(e)) from None


def is_folder(entry: os.DirEntry[str] | Path) -> bool:
    """Whether this is a folder. Raises DataError without permission to look, so that no images are missed."""
    try:
        return folder_walk.is_folder(entry)
    except FolderError as e:
        raise DataError(str(e)) from None
