"""Looks images up by their paths, and searches for them by an id, a bare name, or a path from another machine.

The folders that other columns name may be at any level, so `1/2` and `2/1` are not told apart.
"""

import filecmp
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property, lru_cache
from pathlib import Path
from unicodedata import normalize
from urllib.parse import unquote

from quorate.data.multimaps import lists_by_key
from quorate.data.reading.name_words import stem
from quorate.data.reading.part_names import part_named
from quorate.data.reading.path_patterns import Fields
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import DataError
from quorate.schemas.names import reading
from quorate.schemas.validation_errors import shorten

_UPLOAD_PREFIX = re.compile(r"[0-9a-f]{8}-")
"""What Label Studio puts before the name of an uploaded file."""

_SEPARATOR = re.compile(r"[/\\]|\?d=")

_UNSAFE = re.compile(r'[%#:*?"<>|]')
"""Characters that Windows and some download services replace with an underscore."""


class ImageIndex:
    """The images under a root by name. images: their relative paths, each with the fields that a layout gives it.

    any_extension: `named` also finds `7.png` for `7.dcm`. converted: the texts for which it has tried that.
    """

    def __init__(self, root: Path, images: Mapping[str, Fields], *, any_extension: bool = False) -> None:
        self._any_extension = any_extension
        self.converted: set[str] = set()
        self.root, self.images = root, images
        self._named: dict[str, list[str]] = {}
        folders = {path.rpartition("/")[0] for path in images}
        self._folders = {reading(folder.rpartition("/")[2]) for folder in folders}

    @cached_property
    def files(self) -> dict[str, Path]:
        """The whole path of each image."""
        return {path: self.root / path for path in self.images}

    @cached_property
    def _by_key(self) -> dict[str, list[str]]:
        """Not needed for a table with the exact paths."""
        return lists_by_key((key, path) for path in self.images for key in _keys(path.rpartition("/")[2]))

    @cached_property
    def _by_path(self) -> dict[str, list[str]]:
        composed = ((normalize("NFC", path), path) for path in self.images)
        return lists_by_key((key, path) for text, path in composed for key in {text, stem(text)})

    def at(self, path: str) -> list[str]:
        """The images with this path from the root, which may lack its extension."""
        return [path] if path in self.images else self._by_path.get(normalize("NFC", path), [])

    def named(self, text: str) -> list[str]:
        """The candidates if nothing else is known. They are remembered."""
        if text not in self._named:
            self._named[text] = self.candidates(text, {})
            if self._any_extension and not self._named[text] and stem(text) != text:
                self._named[text] = self.candidates(stem(text), {})
                self.converted.add(text)
        return self._named[text]

    @cached_property
    def _folder_keys(self) -> set[str]:
        return {_folder_key(name) for path in self.images for name in path.split("/")[:-1]}

    def completed(self, text: str, folders: Sequence[str]) -> str:
        """The path of the one image with this name below these folders. Without any, a text that names none."""
        wanted = set(map(_folder_key, folders))
        named = self._by_name(text)
        if len(named) == 1 and "val" in wanted - self._folder_keys:  # such images often lie among those for training
            wanted = wanted - {"val"} | {"train"}
        found = [path for path in named if wanted <= set(map(_folder_key, path.split("/")[:-1]))]
        return found[0] if len(found) == 1 else text if found else f"{text} in {' and '.join(folders)}"

    def candidates(self, text: str, known: Fields) -> list[str]:
        """The images that fit a text best. known: fields that an image must not contradict.

        Some downloads hold each folder twice, so a bare name means the first of two identical files.
        """
        found = self.with_copies(text, known)
        is_twice = len(found) == 2 and not _SEPARATOR.search(text) and self._are_same(*found)
        return found[:1] if is_twice else found

    def with_copies(self, text: str, known: Fields) -> list[str]:
        """The candidates, with both of two identical files."""
        if text in self.images and _agree(self.images[text], known):
            return [text]
        *folders, name = _SEPARATOR.split(text)
        named = self._by_name(name)
        found = [path for path in named if _agree(self.images[path], known)] if known else list(named)
        if not (folders and found):
            return found
        if len(found) == 1 and found[0].split("/")[-2:-1] == folders[-1:]:
            return found  # the usual case of what follows
        shared = [shared_folders(folders, path) for path in found]
        most = max(shared)
        if not most and reading(folders[-1]) in self._folders:
            return []  # its folder is here without it, so a file of this name elsewhere is another image
        return [path for path, count in zip(found, shared, strict=True) if count == most]

    def _by_name(self, name: str) -> list[str]:
        for key in _spellings(name):
            if key in self._by_key:
                return self._by_key[key]
        return []

    def _are_same(self, one: str, other: str) -> bool:
        with suppress(OSError):
            return filecmp.cmp(self.root / one, self.root / other, shallow=False)
        return False


def ambiguous_name(text: str, found: Sequence[str], at: str = "") -> DataError:
    """The error for a text that fits several images."""
    message = f"{at}{shorten(text)!r} may mean {found[0]} or {found[1]}"
    hint = advise("leave the wrong ones out with `exclude` or {}, or write the path", Flag("exclude"))
    return DataError(message, hint=hint)


@lru_cache(maxsize=4096)
def _folder_key(name: str) -> str:
    return part_named(name) or reading(name).lstrip("0")


def _keys(name: str) -> set[str]:
    """What a file may be called: its name, that without the extension, and `#7` for `007.png`."""
    name = reading(name)
    start = name.rpartition(".")[0] or name
    return {name, start, *_as_number(start)}


def _spellings(name: str) -> Iterator[str]:
    """The keys to try for a name, the most exact one first."""
    yield reading(name)
    yield from _as_number(name.removesuffix(".0"))
    yield (unquoted := reading(unquote(name)))
    if prefix := _UPLOAD_PREFIX.match(unquoted):
        yield unquoted[prefix.end() :]
    yield reading(_UNSAFE.sub("_", name))
    if numbered := re.fullmatch(r"(.+\.\w+)#\d+", name):  # Flickr8k numbers the captions of an image
        yield reading(numbered[1])


def _as_number(text: str) -> list[str]:
    """Spreadsheets drop the zeros at the beginning of an id."""
    return [f"#{text.lstrip('0') or 0}"] if text.isdecimal() else []


def _agree(fields: Fields, known: Fields) -> bool:
    return not known or all(
        _meaning(name, fields[name]) == _meaning(name, known[name]) for name in known if name in fields
    )


def _meaning(field: str, text: str) -> str | None:
    return part_named(text) if field == "split" else reading(text)


def shared_folders(folders: list[str], path: str) -> int:
    """How many of the last folders a path has too."""
    pairs = list(zip(reversed(folders), reversed(path.split("/")[:-1]), strict=False))
    return next((i for i, (one, other) in enumerate(pairs) if reading(one) != reading(other)), len(pairs))
