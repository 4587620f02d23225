"""Joins a header of several rows into one: groups above the titles, and the row in which pandas names its index.

`csv` knows no such headers, and its `Sniffer` does not even find `path,label` above `a.png,cat` and `bb.png,horse`.
"""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import Self

VAGUE_TITLE = re.compile(r"(u?id|no|nr|num|number|name|code|text|type|value|#)\.?", re.IGNORECASE)
"""A title that says little without its group."""

_VALUE = re.compile(r".*\.[a-zA-Z][a-zA-Z0-9]{2,4}|.*:|[\d.,/ :-]{5,}")
"""A file's name, or a part of a remark such as `Exported:` and a date. Neither is a title."""

Rows = Mapping[int, list[str]]
"""The rows of a table by their numbers, in order, and without empty ones."""

Span = Sequence[int]
"""The first and the last column below a group."""


@dataclass(frozen=True)
class Header:
    """rows: those that replace rows of the file; empty for one that has become part of the next.

    groups: by title, what stands above it. short_titles: for a title that begins with its group, the rest.
    places: the first column of each group whose cells are not merged. Experiments may call it by that name.
    """

    rows: Rows = field(default_factory=dict)
    groups: Mapping[str, str] = field(default_factory=dict)
    short_titles: Mapping[str, str] = field(default_factory=dict)
    places: Mapping[str, int] = field(default_factory=dict)

    def with_merged_groups(self, rows: Rows, spans: Mapping[int, Sequence[Span]]) -> Self:
        """The header with the groups that merged cells show. spans: those of each row."""
        header = self
        for number, own in spans.items():
            upper, lower = (header.rows.get(n, rows.get(n)) for n in (number, number + 1))
            if upper and lower and not _is_heading(upper, lower):
                groups = _merged_groups(upper, lower, own)
                others = (header.rows.get(n, cells) for n, cells in rows.items() if n != number + 1)
                if groups and not any(cells[c] == lower[c] for cells in others if cells for c in groups):
                    header = header._joined(number, upper, lower, groups)
        return header

    def with_other_groups(self, rows: Rows, spans: Mapping[int, Sequence[Span]], last: int) -> Self:
        """The header with the groups that only gaps or repeats show.

        rows: the first ones, with this header. last: the groups begin in this row at the latest.
        """
        header, is_joined = self, False
        for number in rows:
            upper, lower = header.rows.get(number, rows[number]), rows.get(number + 1, [])
            body = [cells for n, cells in rows.items() if n > number + 1]
            if (is_joined or number in self.rows) and _names_index(upper, lower) and _are_titles(lower, body):
                index = [own or title for own, title in zip(_padded(lower, upper), upper, strict=False)]
                return replace(header, rows={**header.rows, number: [], number + 1: index})
            groups = _other_groups(upper, lower, spans.get(number, ()))
            if groups and _are_titles(upper, body) and _are_titles(lower, body):
                places = {upper[start]: start for start in sorted(groups.values(), reverse=True)}
                header, is_joined = replace(header._joined(number, upper, lower, groups), places=places), True
            elif is_joined or number >= last:
                break
        return header

    def _joined(self, number: int, upper: list[str], lower: list[str], starts: Mapping[int, int]) -> Self:
        """A vague or repeated title gets its group's name before it. starts: where each column's group stands."""
        titles = [own or title for own, title in zip(_padded(lower, upper), _padded(upper, lower), strict=True)]
        groups, short, counts = dict(self.groups), dict(self.short_titles), Counter(lower)
        for c, start in starts.items():
            own, group = lower[c], upper[start]
            if counts[own] > 1 or VAGUE_TITLE.fullmatch(own):
                titles[c] = f"{group} {own}".strip()
                short |= {titles[c]: own} if counts[own] == 1 else {}
            groups[titles[c]] = group
        return replace(self, rows={**self.rows, number: [], number + 1: titles}, groups=groups, short_titles=short)


def _padded(cells: list[str], other: list[str]) -> list[str]:
    return [*cells, *[""] * (len(other) - len(cells))]


def _is_heading(upper: list[str], lower: list[str]) -> bool:
    """Whether a row has a single value at the left, which is the title of the whole table."""
    return len(upper) - upper.count("") < 2 and _begins(upper) <= _begins(lower)


def _begins(cells: list[str]) -> int:
    """The place of the first value."""
    return next((c for c, cell in enumerate(cells) if cell), 0)


def _merged_groups(upper: list[str], lower: list[str], spans: Sequence[Span]) -> dict[int, int]:
    """Where the group of each column stands; empty if the upper row has other titles than the lower one too."""
    spans = [(start, end) for start, end in spans if any(lower[start + 1 : end + 1])]
    starts = {c: c for c, own in enumerate(lower) if VAGUE_TITLE.fullmatch(own) and upper[c] not in ("", own)}
    starts |= {c: start for start, end in spans for c in range(start, end + 1) if lower[c]}
    are_others_free = all(c in starts or not title or lower[c] in ("", title) for c, title in enumerate(upper))
    return starts if spans and are_others_free else {}


def _other_groups(upper: list[str], lower: list[str], merged: Sequence[Span]) -> dict[int, int]:
    """The same for any rows; empty if the upper one has a title of its own for each column."""
    if _is_heading(upper, lower):
        return {}
    upper = _padded(upper, lower)
    spans = [*((c, c) for c, cell in enumerate(upper) if cell), *(merged or _spans(upper, lower))]
    starts = {c: start for start, end in spans for c in range(start, min(end + 1, len(lower))) if lower[c]}
    starts = {c: start for c, start in starts.items() if upper[start] not in ("", lower[c])}
    groups = [upper[start] for start in starts.values()]
    has_gaps = not upper[0] or any(bool(one) != bool(other) for one, other in zip(upper, lower, strict=False))
    return starts if has_gaps or len(set(groups)) < len(groups) else {}


def _spans(upper: list[str], lower: list[str]) -> Iterator[Span]:
    """Each value that stands above a title, with the empty cells on its right."""
    starts = [c for c, cell in enumerate(upper) if cell]
    return ((start, end - 1) for start, end in pairwise([*starts, len(upper)]) if any(lower[start : start + 1]))


def _names_index(titles: list[str], cells: list[str]) -> bool:
    """Whether a row has values only in its first columns, and these have no groups."""
    count = len(cells) - cells.count("")
    return 0 < count < len(titles) and not any(cells[count:]) and not any(titles[1:count])


def _are_titles(cells: list[str], body: Sequence[list[str]]) -> bool:
    """Whether no cell is like those below it, although these are like each other in some column.

    A row that lacks its first cell may have a few such cells, as a title `2024` above numbers is.
    """
    if any(map(_VALUE.fullmatch, cells)):
        return False
    columns = [[_shape(row[c]) for row in body if c < len(row) and row[c]] for c in range(len(cells))]
    is_regular = any(len(set(own)) < len(own) for own in columns)
    alike = sum(_shape(cell) in own for cell, own in zip(cells, columns, strict=True))
    return is_regular and alike <= (0 if cells[0] else (len(cells) - cells.count("")) // 4)


def _shape(text: str) -> str:
    return re.sub(r"\d+", "0", text)
