"""The fields in the path of an image: `folder2`, `folder-1`, `name`, and parts of these, such as `name:1..3`."""

import re
from collections.abc import Sequence
from typing import NamedTuple, Self
from unicodedata import normalize

from quorate.data.reading.name_parts import LETTER, Places, Span, places_of
from quorate.data.reading.name_words import stem

PATH_FIELD = re.compile(r"([^:+]*/|)(?:folder(-?[1-9]\d?)|name)(?::(?:(char|number|word)s?)?([^+]*))?", re.IGNORECASE)

UNITS = {"char": re.compile(".", re.DOTALL), "number": re.compile(r"\d+"), "word": re.compile(f"{LETTER}+")}

FILE_NAME = 0
"""The level of a file's own name. Folders count from 1 below the root, or from -1 above the file."""

WHOLE_NAME = Span(1, -1)


class Place(NamedTuple):
    """Where a field is. span: the parts of the name at this level; None for a whole folder.

    unit: one of UNITS, if the span counts these instead of parts.
    below: only the images in this folder have the field, as in `test/name:1`.
    """

    level: int
    span: Span | None = None
    unit: str = ""
    below: str = ""

    @classmethod
    def parse(cls, name: str) -> Self | None:
        """The place of a field with this name; None for the name of something else. Raises ValueError."""
        if not (found := PATH_FIELD.fullmatch(name)):
            return None
        below, folder, unit, span = found.groups()
        level = int(folder or FILE_NAME)
        whole = None if level else WHOLE_NAME
        return cls(level, whole if span is None else Span.parse(span), (unit or "").lower(), below)

    def __str__(self) -> str:
        name = self.below + (f"folder{self.level}" if self.level else "name")
        if self.unit:
            return f"{name}:{'chars' if self.unit == 'char' else self.unit}{self.span}"
        return f"{name}:{self.span}" if self.span and (self.level or self.span != WHOLE_NAME) else name


class PathValues:
    """The values of such fields in some relative paths with forward slashes."""

    def __init__(self, paths: Sequence[str]) -> None:
        self.paths = [normalize("NFC", path).split("/") for path in paths]
        self._parts: dict[int, dict[str, Places]] = {}

    def at(self, place: Place) -> list[str]:
        """One value for each path; empty where it has no such folder or part."""
        names, span = self._names(place.level), place.span
        if start := normalize("NFC", place.below).split("/")[:-1]:
            names = [name if path[: len(start)] == start else "" for name, path in zip(names, self.paths, strict=True)]
        if span is None:
            return names
        if place.unit:
            pieces = {name: _units(name if place.level else stem(name), place.unit) for name in set(names)}
        else:
            pieces = self.parts(place.level)
        texts = {name: span.text(name, own) for name, own in pieces.items()}
        return [texts.get(name, "") for name in names]

    def parts(self, level: int) -> dict[str, Places]:
        """Where the parts of each name at a level are."""
        if level not in self._parts:
            self._parts[level] = {name: places_of(name, is_file=not level) for name in set(self._names(level))}
        return self._parts[level]

    def _names(self, level: int) -> list[str]:
        index = level - 1  # also right for the file's name, and for folders that count from it
        return [path[index] if len(path) > abs(level) else "" for path in self.paths]


def _units(name: str, unit: str) -> Places:
    return [found.span() for found in UNITS[unit].finditer(name)]
