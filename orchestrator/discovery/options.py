"""What a user may add to `quorate init` to choose a reading, and the error that asks for it."""

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Self

from quorate.orchestrator.discovery.reading import Choices
from quorate.schemas.errors import DataError


@dataclass(frozen=True)
class Option:
    """table: what to read in place of the folder. The others: as in Choices."""

    table: Path | None = None
    layout: tuple[str, ...] = ()
    columns: Mapping[str, str | None] = field(default_factory=dict)
    classes: Mapping[str, str] = field(default_factory=dict)
    encoding: str | None = None

    @classmethod
    def of(cls, words: Sequence[str]) -> Self:
        """The `option` of a Reading, which is a table or a layout."""
        return cls(Path(words[0])) if len(words) == 1 else cls(layout=tuple(words[1::2]))

    def then(self, other: "Option") -> "Option":
        """Both options. The other one wins."""
        columns, classes = {**self.columns, **other.columns}, {**self.classes, **other.classes}
        return Option(
            other.table or self.table, other.layout or self.layout, columns, classes, other.encoding or self.encoding
        )

    def added_to(self, choices: Choices) -> Choices:
        """The choices with this option."""
        both = Option(None, choices.layout, choices.columns, choices.classes, choices.encoding).then(self)
        return replace(choices, layout=both.layout, columns=both.columns, classes=both.classes, encoding=both.encoding)

    def __str__(self) -> str:
        words = ["quorate", "init", str(self.table)] if self.table else []
        words += [word for text in self.layout for word in ("--layout", text)]
        words += [word for role, name in self.columns.items() for word in ("--column", f"{role}={name or ''}")]
        words += [word for old, new in self.classes.items() for word in ("--rename", f"{old}={new}")]
        words += ["--encoding", self.encoding] if self.encoding else []
        return shlex.join(words)


Answer = tuple[Option, str]
"""An option, and a few words on what it gives."""


class Question(DataError):
    """The user must choose. doubts: what is wrong with the likeliest reading, if there is one.

    is_open: even a single answer that works would be a guess.
    """

    def __init__(
        self, message: str, answers: Sequence[Answer], *, doubts: Sequence[str] = (), is_open: bool = False
    ) -> None:
        hint = " or ".join(f"{option} ({gives})" if gives else str(option) for option, gives in answers)
        super().__init__(message, hint=hint)
        self.answers, self.doubts, self.is_open = answers, doubts, is_open
