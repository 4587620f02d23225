"""The fields of a user's images: levels of folders, parts of names, and columns of tables. Each can have any role."""

import os
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from quorate.data.reading.fields import Column
from quorate.data.reading.join import key_of
from quorate.data.reading.name_parts import Span
from quorate.data.reading.name_words import stem
from quorate.data.reading.part_names import part_named, parts_of
from quorate.data.reading.path_fields import FILE_NAME, WHOLE_NAME, PathValues, Place
from quorate.data.reading.tables import Join
from quorate.discovery.propose.sheets import SAMPLE, sample
from quorate.discovery.propose.tables import Family
from quorate.discovery.propose.titles import label_rank

DIGIT = re.compile(r"\d")
HASH = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|(?=\d*[a-f])[0-9a-f]{24,}", re.IGNORECASE)

_PARTS = ("1", "2", "3", "4", "5", "6", "-1", "1..-1", "1..-2", "-2")
_RANGES = ("1..2", "1..3", "1..-3", "1..4", "1..5", "1..6", "2..-1", "2..-2")
NAME_SPANS = tuple(map(Span.parse, (*_PARTS, *_RANGES)))
FOLDER_SPANS = tuple(map(Span.parse, ["1", "-1", "2", "1..-2"]))
"""The parts of names that are listed. The user can choose any others too."""

MOST_CLASSES = 200
"""A field with more values gives no split, and hardly the classes."""

UNIQUE = 0.98
"""Texts are as good as unique if this share of them differ."""

MOST = 0.95
"""The share of the images beside which the others may be illustrations."""


@dataclass(frozen=True)
class Field:
    """name: what the user calls it. values: one for each image; empty where an image has none.

    source: what a recipe calls it.
    """

    name: str
    values: Sequence[str]
    source: Place | Column

    @cached_property
    def counts(self) -> Counter[str]:
        """The images with each value."""
        return Counter(filter(None, self.values))

    @cached_property
    def keys(self) -> set[str]:
        """Its values as a join compares them."""
        return set(map(key_of, self.counts)) - {""}

    @cached_property
    def sampled_keys(self) -> list[str]:
        """The keys of some of the images."""
        return list(filter(None, map(key_of, sample(self.values))))

    @property
    def divides(self) -> bool:
        """Whether it has several values, and more than a stray few images share one."""
        return 1 < len(self.counts) < UNIQUE * self.counts.total()

    @property
    def gives_split(self) -> bool:
        """Whether it has a value for training, and one for another part."""
        parts = parts_of(self.counts) if len(self.counts) <= MOST_CLASSES else {}
        return {"train"} < set(parts.values()) and 2 * sum(self.counts[value] for value in parts) > self.counts.total()


@dataclass(frozen=True)
class PathField(Field):
    """A folder's name or the file's, at a level. span: the parts that count; None for the whole name of a folder."""

    level: int
    span: Span | None


@dataclass(frozen=True)
class ColumnField(Field):
    """A column of a table, or of a family of tables. Its name begins with that of the table if it is ambiguous.

    title: its name alone. family: None if it cannot be the main table. is_filled: no row leaves it empty.
    short_title: its title without the merged group above it.
    """

    source: Column
    title: str
    table: Path
    join: Join
    family: Family | None = None
    is_filled: bool = False
    short_title: str = ""

    @property
    def column(self) -> str:
        """Its title or number; empty if the field is the name of the table or list."""
        return self.source.title

    @property
    def full_name(self) -> str:
        """Its title with the name of its table: `labels.csv:grade`."""
        return f"{self.source.table}:{self.title}" if self.column else self.title


class PathFields:
    """The fields in some relative paths with forward slashes."""

    def __init__(self, paths: Sequence[str]) -> None:
        self.values = PathValues(paths)
        self._lengths: dict[int, Counter[int]] = {}

    @cached_property
    def depths(self) -> list[int]:
        """How many folders deep the images lie, the commonest first. A few illustrations do not count."""
        counts = Counter(len(path) - 1 for path in self.values.paths)
        return [depth for depth, count in counts.most_common() if count >= (1 - MOST) * counts.total()] or [max(counts)]

    def named(self, name: str) -> PathField | None:
        """The field with a name such as `folder2` or `name:1..3`; None for other names. Raises ValueError."""
        return self._field(place) if (place := Place.parse(name)) else None

    @cached_property
    def common(self) -> list[PathField]:
        """The levels of folders, and the parts that many of the names have."""
        levels = [*range(1, max(self.depths) + 1), *([-1] if len(self.depths) > 1 else [])]
        spans = [(level, span) for level in levels for span in FOLDER_SPANS]
        spans += [(FILE_NAME, span) for span in NAME_SPANS]
        parts = [Place(level, span) for level, span in spans if self._have_parts(level, span)]
        return list(map(self._field, [*map(Place, levels), *parts]))

    def listed(self) -> list[PathField]:
        """The fields that divide the images, without those that repeat an earlier one."""
        fields = [*self.common, *map(self._field, self._first_number_and_word()), *self._originals()]
        fields = [field for field in fields if not self._is_piece_of_hash(field)]
        having = {
            field.level: sum(map(bool, self.values.at(Place(field.level))))
            for field in fields
            if field.span in (None, WHOLE_NAME)
        }
        return list(_different(own for own in fields if _is_worth_listing(own, having.get(own.level, 0))))

    def _originals(self) -> list[PathField]:
        """The ends of the names that a few images share, as `flip_12_3` and `12_3` do."""
        spans = (span for span in (Span(-2, -1), Span(-3, -1)) if self._have_parts(FILE_NAME, span))
        fields = (self._field(Place(FILE_NAME, span)) for span in spans)
        return [own for own in fields if 2 * len(own.counts) <= own.counts.total() <= len(own.counts) ** 1.5][-1:]

    def _is_piece_of_hash(self, field: PathField) -> bool:
        """Whether most values are a few characters out of a random id."""
        if field.level != FILE_NAME or field.span == WHOLE_NAME:
            return False
        names = (stem(path[-1]) for path in sample(self.values.paths, SAMPLE))
        pairs = list(zip(names, sample(field.values, SAMPLE), strict=True))
        return 2 * sum(len(value) < 8 and value not in HASH.sub("", name) for name, value in pairs) > len(pairs)

    def _first_number_and_word(self) -> list[Place]:
        """These differ from the numbered parts if many names begin with a digit, and many others do not."""
        share = sum(path[-1][:1].isdecimal() for path in self.values.paths) / len(self.values.paths)
        places = [Place(FILE_NAME, Span(1, 1), unit) for unit in ("number", "word") if 1 - MOST < share < MOST]
        return [own for own in places if self.values.at(own).count("") <= (1 - MOST) * len(self.values.paths)]

    def _have_parts(self, level: int, span: Span) -> bool:
        """Whether many names have these parts. Counting from the end is only of use if their lengths differ."""
        needed = max(2 if level else 1, *map(abs, span))
        if level not in self._lengths:
            self._lengths[level] = Counter(len(places) for name, places in self.values.parts(level).items() if name)
        lengths = self._lengths[level]
        is_needless = len(lengths) == 1 and not level and span.last < 0 and span != WHOLE_NAME
        having = sum(count for length, count in lengths.items() if length >= needed)
        return not is_needless and (3 if level else 2) * having > lengths.total()

    def _field(self, place: Place) -> PathField:
        return PathField(str(place), self.values.at(place), place, place.level, place.span)


def below(file: Path, root: Path) -> str:
    """The path of a table from the folder of the images."""
    return Path(os.path.relpath(file, root)).as_posix()


def class_candidates(fields: Iterable[Field]) -> list[Field]:
    """The fields that could hold classes, the likeliest first: by their names, with words, with few values."""

    def rank(field: Field) -> tuple[bool, bool, int]:
        are_numbers = all(map(str.isdecimal, field.counts))
        return not label_rank(field.name), are_numbers and isinstance(field, PathField), len(field.counts)

    fields = (field for field in fields if not (field.gives_split and all(map(part_named, field.counts))))
    return sorted((field for field in fields if 1 < len(field.counts) <= field.counts.total() / 2), key=rank)


def _is_worth_listing(field: PathField, names: int) -> bool:
    """The end of a name, or a part that many of the names lack, is only listed if it could hold classes."""
    if not field.span:
        return True
    is_end = field.span.first > 1 and field.span.last < 0
    if field.counts.total() >= MOST * names and not is_end:
        return True
    if field.span == Span(2, 2) and 2 * field.counts.total() > max(names, len(field.counts) ** 2):
        return True
    in_words = sum(count for value, count in field.counts.most_common(MOST_CLASSES) if not DIGIT.search(value))
    return in_words > max(names / 2, 0.8 * field.counts.total())


def _different(fields: Iterable[PathField]) -> Iterator[PathField]:
    """A field with words is no repetition of one with numbers, nor is a whole name without its number."""
    seen: dict[int, tuple[bool, bool]] = {}
    for field in fields:
        if field.divides:
            numbers = {"": 0}
            division = hash(tuple(numbers.setdefault(value, len(numbers)) for value in field.values))
            has_words = not any(map(DIGIT.search, field.counts))
            is_whole = not field.span or (field.span == Span(1, -2) and not all(map(str.isalpha, field.counts)))
            worth = has_words, has_words and is_whole
            if division not in seen or worth > seen[division]:
                seen[division] = worth
                yield field
