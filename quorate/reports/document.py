"""What a report consists of. `as_text`, `as_markdown` and `html` render it, so none of its text is escaped."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Literal, Self

from quorate.infra.terminal.formatting import percent
from quorate.schemas.advice import Advice

Row = Sequence[str]
Role = Literal["lead", "worry", "answer", "background"]
"""In the order in which a report has its sections."""


@dataclass(frozen=True)
class Room:
    """How much fits.

    rows: the most owners or classes in a table. is_wide: whether there is room beyond 80 columns. has_gains: whether
    the gains from joining are told for each owner. has_background: whether limits, privacy and method are told.
    """

    rows: int = 20
    is_wide: bool = False
    has_gains: bool = True
    has_background: bool = True


TERMINAL = Room()
BRIEF = Room(has_background=False)


class Markdown(str):
    """A sentence of a plugin's documentation, which a model card does not escape."""


@dataclass(frozen=True)
class Rows:
    """A table whose first column has names.

    total: a last row that sums the others up, if there is one. by: what a row stands for.
    text: the places of further columns of text; all others have numbers.
    """

    title: str
    head: Row
    rows: Sequence[Row]
    total: Row = ()
    by: str = "owner"
    text: Sequence[int] = ()

    @property
    def all(self) -> list[Row]:
        """The rows with the total."""
        return [*self.rows, *filter(None, [self.total])]

    def without_blank(self, column: str) -> Self:
        """Return the table without the column of this name, unless that has a figure."""
        place = self.head.index(column) if column in self.head else 0
        if not place or any(row[place] not in ("", percent(None)) for row in self.all):
            return self
        head, total, *rows = ([*row[:place], *row[place + 1 :]] for row in (self.head, self.total, *self.rows))
        return replace(self, head=head, rows=rows, total=total, text=[at - (at > place) for at in self.text])


@dataclass(frozen=True)
class Section:
    """One subject of a report.

    key: its anchor in the page, and the name of its figures there. table: one that is always open. details: tables
    that a page folds and a notebook leaves out. note: whole sentences that explain the figures, for pages and cards.
    role: its place. A page has the worries in a box.
    """

    key: str
    title: str
    sentences: Sequence[str] = ()
    table: Rows | None = None
    details: Sequence[Rows] = ()
    note: str = ""
    role: Role = "answer"

    def __bool__(self) -> bool:
        return bool(self.sentences or self.table or self.details)


@dataclass(frozen=True)
class Fact:
    """A score that a page repeats in large type. below: a few words under it."""

    name: str
    value: str
    below: str = ""


@dataclass(frozen=True)
class Point:
    """A reader's question, and the answer in whole sentences. more: further ones, for which a terminal has no room."""

    label: str
    gist: str
    more: str = ""

    @property
    def text(self) -> str:
        """The whole answer."""
        return f"{self.gist} {self.more}".strip()


@dataclass(frozen=True)
class Document:
    """A report. Its first screen has the result, the facts and the points.

    result: whole sentences, the answer first. remarks: further ones, which follow the first screen.
    answers, worries: what the short text tells in place of the sections.
    caveat: a sentence that the reader must know before the result.
    advice: a sentence on what to do next, which the commands carry out.
    """

    title: str
    result: Sequence[str]
    facts: Sequence[Fact] = ()
    points: Sequence[Point] = ()
    sections: Sequence[Section] = ()
    remarks: Sequence[str] = ()
    answers: Sequence[str] = ()
    worries: Sequence[str] = ()
    caveat: str = ""
    advice: str = ""
    commands: Sequence[str] = ()

    @property
    def first_screen(self) -> list[str]:
        """The caveat, the result and the points, as paragraphs."""
        return [*filter(None, [self.caveat]), *self.result, *(f"{point.label} {point.text}" for point in self.points)]


def first_rows(rows: Sequence[Row], most: int) -> list[Row]:
    """The first rows in the order of their names, and how many more there are."""
    more = [(f"{len(rows) - most:,} more", *[""] * (len(rows[0]) - 1))] if len(rows) > most else []
    return [*sorted(rows[:most], key=tuple), *more]


def percents(*values: float | None) -> Iterator[str]:
    """The cells of shares in a table whose title names the unit."""
    return (percent(value, unit="") for value in values)


def capital(text: str) -> str:
    """The text with a capital first letter, unless it begins with a file name or a key. Advice keeps its values."""
    if not re.match(r"[a-z-]+[,:]?(\s|$)", text):
        return text
    if type(text) is Advice:
        first, *others = text.parts
        return Advice(capital(first), *others)
    return text if isinstance(text, Advice) else text[0].upper() + text[1:]


def sentence(text: str) -> str:
    """The text with a capital and a full stop."""
    return capital(text) + ("" if text.endswith(".") else ".")
