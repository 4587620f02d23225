"""Finds images in the usual folders, `<root>/<domain>/<class>/<file>`, with or without domains and a split.

Names decide which folders are domains, parts of a split and classes.

Without domain folders, all images have the domain `all`. A class folder may be empty. Any file in it that is not a side
file counts as an image, so `notes.docx` is an unreadable one, and a circular link is refused. A layout leaves both out.
"""

import os
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple
from unicodedata import normalize

from pydantic import PositiveInt

from quorate.data.images import NO_DOMAIN, ListedImage, Part
from quorate.data.reading.cells import valid_name
from quorate.data.reading.file_tree import FileTree, excluded_files, folder_entries, is_folder
from quorate.data.reading.layouts import FoundImages
from quorate.data.reading.other_sources import refuse_other_source
from quorate.data.reading.part_names import part_named
from quorate.data.reading.path_patterns import Exclusions, Fields
from quorate.pixels.decoding import SUFFIXES
from quorate.pixels.folder_walk import SIDE_FILES, SYSTEM_FILES
from quorate.pixels.image_files import is_image
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.base import Frozen, Name
from quorate.schemas.collected_errors import ErrorCollector
from quorate.schemas.errors import DataError
from quorate.schemas.names import normalise_name
from quorate.schemas.validation_errors import shorten

LAYOUT = advise(
    "use <root>/<domain>/<class>/<file>, or describe the folders in data.params.layout; `{}` finds it", Command("init")
)


class Expected(Frozen):
    """A complete data set. classes: the number in each domain. images: the number in each of the domains given."""

    classes: PositiveInt
    images: dict[Name, PositiveInt] = {}


def find_in_class_folders(
    root: Path, places: Mapping[str, Sequence[str]] | None, expected: Expected | None, exclude: Sequence[str]
) -> FoundImages:
    """The images in the class folders under a root. Opens no image. Raises DataError.

    places: where under the root each domain may lie; the first place that exists counts. None: every folder is a
    domain, unless the folders are called train, val and test. Those are kept as the split, above or below the domains.
    """
    refuse_other_source(root)
    scan = FolderScan(root, exclude)
    folders = scan.find(root) if places is None else scan.find_in_domains(_domain_folders(root, places, expected))
    listed = scan.list_images(folders)
    if empty := sorted({folder.domain for folder in folders if places} - {image.domain for image in listed}):
        raise DataError(f"{root}: the folder of domain {empty[0]} contains no images", hint=LAYOUT)
    if not listed:
        raise DataError(f"{root} contains no images", hint=LAYOUT)
    start = os.path.join(root, "")
    images = {str(image.path).removeprefix(start).replace(os.sep, "/"): _placeholders(image) for image in listed}
    findings = excluded_files(root, sorted(scan.excluded)) + FileTree(root, others=sorted(scan.others)).warnings()
    return FoundImages(images, scan.parts, findings, len(scan.ignored), tuple(map(normalise_name, scan.ambiguous)))


def _placeholders(image: ListedImage) -> Fields:
    return {"class": image.label, "domain": image.domain, "split": image.part or ""}


class ClassFolders(NamedTuple):
    """A folder that contains class folders; its domain, and its part of the split if it has one."""

    domain: str
    part: Part | None
    folder: Path


class FolderScan:
    """Finds domains, the split and classes among the folders of one data set.

    ignored: what operating systems left behind, and side files. excluded: what the patterns leave out below the root.
    parts: folder names that are the split. others: the files beside folders, relative to the root.
    ambiguous: domains named like a part of a split, whether they are one or not.
    """

    def __init__(self, root: Path = Path(), exclude: Sequence[str] = ()) -> None:
        self._root, self._exclusions = root, Exclusions(exclude) if exclude else None
        self.excluded: set[str] = set()
        self.others: set[str] = set()
        self.ignored: set[Path] = set()
        self.parts: dict[str, Part] = {}
        self.ambiguous: tuple[str, ...] = ()
        self._problems = ErrorCollector()

    def find(self, root: Path) -> list[ClassFolders]:
        """The domains or the parts of a split under a root, or the root itself if it contains classes.

        Raises DataError.
        """
        top = [folder for folder in self._folders(root) if not self._is_notes(folder)]
        parts = _parts(top)
        if len(parts) == len(top) and {"train"} < set(parts.values()):
            return [found for folder, part in parts.items() for found in self._find_in_part(folder, part)]
        if self._are_classes(top):
            return [ClassFolders(NO_DOMAIN, None, root)]
        self.ambiguous = tuple(folder.name for folder in parts)
        return self.find_in_domains({folder.name: folder for folder in top})

    def find_in_domains(self, domains: Mapping[str, Path]) -> list[ClassFolders]:
        """The same for folders that are domains, each of which may contain a split. Raises DataError."""
        folders = [inner for name, folder in domains.items() for inner in self._find_in_domain(name, folder)]
        unsplit = [inner.domain for inner in folders if inner.part is None]
        if unsplit and len(unsplit) < len(folders):
            part = next(inner.folder for inner in folders if inner.part)
            raise DataError(f"{part} is part of a split, but {unsplit[0]} has none", hint="split each domain, or none")
        return folders

    def list_images(self, parents: Sequence[ClassFolders]) -> list[ListedImage]:
        """Every file in every class folder. Raises DataError for files and folders at the wrong level."""
        images = []
        for domain, part, parent in parents:
            with self._problems.collecting():
                folders = self._folders(parent)
                if not folders and not self._is_notes(parent):
                    raise DataError(f"{parent} contains no class folders", hint=LAYOUT)
                for folder in [f for f in folders if f not in self.ignored]:
                    with self._problems.collecting():
                        label = normalise_name(folder.name)
                        images += [ListedImage(domain, label, file, part=part) for file in self._files(folder)]
        self._problems.raise_errors()
        return images

    def _find_in_part(self, folder: Path, part: Part) -> list[ClassFolders]:
        """The domains in a part of the split, or the part itself if it contains classes."""
        self.parts[folder.name] = part
        below = self._folders(folder)
        if [inner.name for inner in below] == [folder.name] and self._contain_folders(below):
            folder, below = below[0], self._folders(below[0])  # some archives unpack to train/train/<class>
        if self._contain_folders(below):
            return [ClassFolders(domain.name, part, domain) for domain in below]
        self.ambiguous += (folder.name,)
        return [ClassFolders(folder.name, part, folder)]

    def _find_in_domain(self, name: str, folder: Path) -> list[ClassFolders]:
        """The parts of the split in a domain, or the domain itself."""
        below = self._folders(folder)
        parts = _parts(below)
        if not parts or not self._contain_folders(parts) or not all(f in parts or self._is_notes(f) for f in below):
            return [ClassFolders(name, None, folder)]  # a class may be called train, too
        self.parts |= {split.name: part for split, part in parts.items()}
        return [ClassFolders(name, part, split) for split, part in parts.items()]

    def _contain_folders(self, folders: Iterable[Path]) -> bool:
        """Whether the first entry in these folders is a folder itself."""
        first = next((entries[0] for folder in folders if (entries := self._entries(folder))), None)
        return first is not None and is_folder(first)

    def _are_classes(self, folders: Sequence[Path]) -> bool:
        """Whether these folders directly contain images and no other folders, as domains would."""
        entries = [entry for folder in folders for entry in self._entries(folder)]
        others = [entry for entry in entries if entry.suffix.lower() not in SUFFIXES]
        return len(others) < len(entries) and not any(map(is_folder, others))

    def _folders(self, parent: Path) -> list[Path]:
        """The folders in a folder. Raises DataError for an image beside them."""
        folders = []
        for entry in self._entries(parent):
            if is_folder(entry):
                valid_name(entry.name, f"{parent}: the folder name")
                folders.append(entry)
            elif entry.suffix.lower() in SUFFIXES:
                raise DataError(f"{entry} is not in a class folder", hint=LAYOUT)
            else:
                self.others.add(os.path.relpath(entry, self._root))
        return folders

    def _is_notes(self, folder: Path, levels: int = 3) -> bool:
        """Whether a folder and those below it contain only files that describe images, or nothing."""
        entries = self._entries(folder)
        others = (entry for entry in entries if not SIDE_FILES.fullmatch(entry.name))
        if not all(levels and is_folder(entry) and self._is_notes(entry, levels - 1) for entry in others):
            return False
        self.ignored |= {folder} if entries else set()
        return True

    def _files(self, folder: Path) -> list[Path]:
        """The files in a class folder. Raises DataError for a folder among them."""
        files = self._entries(folder)
        if all(SIDE_FILES.fullmatch(file.name) for file in files):
            self.ignored |= {folder} if files else set()
            return []
        for file in files:
            if file.suffix.lower() not in SUFFIXES and is_folder(file):
                raise DataError(f"cannot read {file}: it is a folder", hint=LAYOUT)
        side_files = {file for file in files if SIDE_FILES.fullmatch(file.name) and not is_image(file)}
        self.ignored |= side_files
        return [file for file in files if file not in side_files]

    def _entries(self, folder: Path) -> list[Path]:
        """What is in a folder, sorted, without files that operating systems leave there. Raises DataError."""
        names = [entry.name for entry in folder_entries(folder)]
        system = {name for name in names if SYSTEM_FILES.fullmatch(name)}
        self.ignored |= {folder / name for name in system}
        return [path for name in names if name not in system and not self._is_excluded(path := folder / name)]

    def _is_excluded(self, path: Path) -> bool:
        if self._exclusions is None:
            return False
        relative = Path(os.path.relpath(path, self._root)).as_posix()
        if relative in self._exclusions:
            self.excluded.add(relative)
        return relative in self.excluded


def _parts(folders: Sequence[Path]) -> dict[Path, Part]:
    """The folders that are named like a part of a split. All may begin with a common word: `seg_train`, `seg_test`."""
    parts = {folder: part for folder in folders if (part := part_named(folder.name))}
    words = {folder: re.split("[ _-]", folder.name, maxsplit=1) for folder in folders}
    second = {folder: part for folder, (_, *rest) in words.items() if rest and (part := part_named(rest[0]))}
    if not parts and len(second) == len(folders) > 1 and len({first for first, *_ in words.values()}) == 1:
        return second
    return parts


def refuse_split_as_classes(listed: Sequence[ListedImage]) -> None:
    """Refuse classes that are all named like parts of a split, as in `images/train` and `images/val`."""
    folders = {image.label: image.path.parent for image in listed}
    if len(folders) > 1 and all(map(part_named, folders)):
        parts = f"{' and '.join(sorted(folders))} are parts of a split"
        message = f"{min(folders.values())} contains images without classes: {parts}"
        raise DataError(message, hint=LAYOUT + ", or list the images in a table")


def _domain_folders(root: Path, places: Mapping[str, Sequence[str]], expected: Expected | None) -> dict[str, Path]:
    """The folder of each domain. Raises DataError for domains that have none."""
    found = {domain: [f for place in tried if (f := _existing(root, place))] for domain, tried in places.items()}
    if missing := [domain for domain, folders in found.items() if not folders]:
        counts = {d: f" with {n} images" for d, n in expected.images.items()} if expected else {}
        tried = "; ".join(f"{d}: {' or '.join(map(repr, places[d]))}{counts.get(d, '')}" for d in missing)
        classes = f"; {expected.classes} classes in each" if expected else ""
        hint = f"data.params.root says where the images are; looked for {tried}{classes}"
        raise DataError(f"{root} has no folder for {', '.join(missing)}", hint=hint)
    return {domain: folders[0] for domain, folders in found.items()}


def _existing(root: Path, place: str) -> Path | None:
    """The folder at a place under the root, whichever way Unicode writes its name there."""
    spellings = (place, normalize("NFC", place), normalize("NFD", place))
    return next((root / own for own in spellings if is_folder(root / own)), None)


def refuse_unexpected(root: Path, listed: Sequence[ListedImage], expected: Expected) -> None:
    """Refuse other numbers of images or classes than expected. Raises DataError."""
    images = Counter(image.domain for image in listed)
    wrong = [f"{d} has {images[d]} images, not {n}" for d, n in expected.images.items() if images[d] != n]
    pairs = sorted({(image.domain, image.label) for image in listed})
    classes = {domain: tuple(label for d, label in pairs if d == domain) for domain in images}
    for labels in dict.fromkeys([*classes.values(), tuple(sorted({label for _, label in pairs}))]):
        if len(labels) != expected.classes:
            where = ", ".join(d for d, found in classes.items() if found == labels) or "all domains together"
            wrong.append(f"{len(labels)} classes, not {expected.classes}, in {where}: {shorten(', '.join(labels))}")
    if wrong:
        hint = "to accept this: " + Flag("set", {"data.params.expect": None})
        raise DataError(f"{root}: {'; '.join(wrong)}", hint=hint)
