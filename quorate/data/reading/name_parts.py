"""The parts of a name, which patterns find by their place: `{class:1}` is `NP` in `NP1041-17r.jpg`.

A name is split at separators, and between letters and digits. A word that would give four or more parts is an id, and
stays whole. The extension of an image is no part.
"""

import re
from collections.abc import Sequence
from typing import NamedTuple, Self

from quorate.pixels.decoding import SUFFIXES

_MARKS = r"\u0300-\u036f\u0591-\u05bd\u064b-\u065f\u0900-\u0963\u0981-\u0dff\u0e31-\u0ece\u3099\u309a"
"""Accents as a Mac stores them, and the scripts with vowel signs, such as Hindi and Thai. They count as letters."""

LETTER = rf"(?:[^\W\d_]|(?!\d)[{_MARKS}])"

_RUN = rf"(?:\d++|{LETTER}++)"
_PART = rf"(?>(?<![^\W_])(?<![{_MARKS}]){_RUN}{{4,}}+|{_RUN})"
_EXTENSION = rf"(?i:{'|'.join(map(re.escape, sorted(SUFFIXES)))})\Z"
_GAP = rf"(?:(?!{_EXTENSION})[^\w/{_MARKS}]|_)*+"
_NEXT = f"(?:{_GAP}{_PART})"
_END = rf"{_GAP}(?:{_EXTENSION}|/|\Z)"

_PARTS = re.compile(f"{_EXTENSION}|({_PART})")
_SPAN = re.compile(r"(-?[1-9]\d?)(?:\.\.(-?[1-9]\d?))?")

Places = Sequence[tuple[int, int]]
"""Where each part of a name begins and ends."""


class Span(NamedTuple):
    """The parts from `first` to `last`. 1 is the first part of a name, and -1 the last."""

    first: int
    last: int

    @classmethod
    def parse(cls, text: str) -> Self:
        """The span that `2`, `-1` or `1..3` means. Raises ValueError."""
        if found := _SPAN.fullmatch(text):
            first, last = int(found[1]), int(found[2] or found[1])
            if first > 0 > last or (first <= last and first * last > 0):
                return cls(first, last)
        raise ValueError(f"{text!r} names no parts: write 2 for the second, -1 for the last, or 1..3 for several")

    def __str__(self) -> str:
        return str(self.first) if self.first == self.last else f"{self.first}..{self.last}"

    def text(self, name: str, places: Places) -> str:
        """These parts of a name, with what separates them; empty if it lacks one."""
        first, last = (place - 1 if place > 0 else len(places) + place for place in self)
        return name[places[first][0] : places[last][1]] if 0 <= first <= last < len(places) else ""

    def regex(self, group: str = "") -> str:
        """What captures the same text from the beginning of a name. group: the name of the capture.

        It matches the whole name, or nothing if the pattern has more to say about that name.
        """
        before = f"{_NEXT}{{{self.first - 1}}}" if self.first > 0 else f"{_NEXT}*?"
        further = f"{_NEXT}*?" if self.first > 0 > self.last else f"{_NEXT}{{{self.last - self.first}}}"
        after = f"{_NEXT}{{{-self.last - 1}}}{_END}" if self.last < 0 else ""
        return f"(?={before}{_GAP}({group and f'?P<{group}>'}{_PART}{further}){after})(?:[^/]++)??"


def places_of(name: str, *, is_file: bool) -> Places:
    """Where the parts of the name of a file or a folder are."""
    return [found.span() for found in _PARTS.finditer(name if is_file else f"{name}/") if found[1]]


def split_token(token: str) -> tuple[str, Span | None]:
    """The field and the parts in `{class:2}`; no parts for `{class}`. Raises ValueError."""
    field, colon, span = token[1:-1].partition(":")
    return field, Span.parse(span) if colon else None


def check_placed_first(pattern: str) -> None:
    """Raises ValueError if a field with parts stands behind other text, because parts count from the beginning."""
    for name in pattern.split("/"):
        rest = re.sub(r"^(\{\w+:[^{}]*\})*", "", name)
        if found := re.search(r"\{\w+:[^{}]*\}", rest):
            raise ValueError(f"{found[0]} must stand at the beginning of a name in the pattern")
