"""What the log of a table stores. Paths are spelled as in the table, so they start at its folder."""

import operator
import secrets
import time
from typing import Literal, NamedTuple

from pydantic import ConfigDict, Field

from quorate.schemas.base import Frozen


class Entry(NamedTuple):
    """What is known about an image. With a selection but no label, it was skipped. With neither, it is open."""

    label: str = ""
    selection: str = ""


class Picture(NamedTuple):
    """Where a file was, and what it held. sha256: empty if it could not be read. size: in bytes."""

    path: str
    sha256: str = ""
    size: int | None = None

    @property
    def place(self) -> tuple[str, str]:
        """The path and the hash, because a table need not have the size."""
        return self.path, self.sha256


class Row(NamedTuple):
    """A row of the table. others: its group, owner, domain and split, as pairs of a role and a value."""

    picture: Picture
    entry: Entry = Entry()
    others: tuple[tuple[str, str], ...] = ()


class Assignment(Frozen):
    """The batch of a labeller. images, turns, test: as in a `Plan`. size, model: with which it was chosen.

    file: where the batch was handed out; None if a page shows it.
    """

    images: tuple[Picture, ...] = ()
    turns: tuple[Picture, ...] = ()
    size: int = 0
    model: str | None = None
    file: str | None = None
    test: int = Field(default=0, exclude_if=operator.not_)


class Event(Frozen):
    """A line of the log. rows: the new state of some rows, by their keys, which never change.

    | kind | by | |
    |---|---|---|
    | answer | a labeller | from a page; its first row is the answered one |
    | undo | a labeller | refers to an answer |
    | import | a file, or Python | refers to a digest of all its answers |
    | edit | | from the table; refers to the event that this table showed |
    | move | | of files |
    | rename | | of classes |
    | batch | a labeller | |
    | mend | | refers to the digest of a damaged line, after the table has made up for it |
    """

    model_config = ConfigDict(extra="ignore")

    kind: Literal["answer", "undo", "import", "edit", "move", "rename", "batch", "mend"]
    id: str = Field(default_factory=lambda: f"r{secrets.token_hex(6)}")  # the letter keeps it text in a spreadsheet
    time_s: int = Field(default_factory=lambda: int(time.time()))
    by: str = ""
    refers_to: str = ""
    rows: dict[int, Row] = {}
    names: dict[str, str] = {}
    batch: Assignment | None = None
