"""What a user may add to `quorate init` to choose a reading, and the error that asks for it."""

import shlex
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self, TypeVar

from quorate.data.reading.unknown_labels import short_form
from quorate.discovery.reading import Choices, Reading
from quorate.schemas.errors import DataError

C = TypeVar("C", bound=Choices)


@dataclass(frozen=True)
class Option(Choices):
    """Further choices, which print as a command line. table: what to read in place of the folder."""

    table: Path | None = None

    @classmethod
    def of(cls, reading: Reading) -> Self:
        """The table or the layout of a reading."""
        return cls(table=reading.recipe.file) if reading.recipe.file else cls(layout=reading.layout)

    def then(self, other: "Option") -> "Option":
        """Both options. The other one wins."""
        return replace(other.added_to(self), table=other.table or self.table)

    def added_to(self, choices: C) -> C:
        """The choices with this option, which wins."""
        return replace(
            choices,
            layout=self.layout or choices.layout,
            columns={**choices.columns, **self.columns},
            classes={**choices.classes, **self.classes},
            encoding=self.encoding or choices.encoding,
            exclude=(*choices.exclude, *self.exclude),
            roles={**choices.roles, **self.roles},
            unknown_labels={**choices.unknown_labels, **self.unknown_labels},
        )

    def __str__(self) -> str:
        words = ["quorate", "init", str(self.table)] if self.table else []
        words += [word for text in self.layout for word in ("--layout", text)]
        words += [word for role, name in self.columns.items() for word in ("--column", f"{role}={name or ''}")]
        words += [word for old, new in self.classes.items() for word in ("--rename", f"{old}={new}")]
        words += [word for text in self.exclude for word in ("--exclude", text)]
        roles = (f"{role}={name}" for role, names in self.roles.items() for name in names or [""])
        words += [word for text in roles for word in ("--role", text)]
        words += ["--encoding", self.encoding] if self.encoding else []
        meanings = short_form(self.unknown_labels)
        texts = [meanings] if isinstance(meanings, str) else [f"{kind}={own}" for kind, own in meanings.items()]
        words += [word for text in texts for word in ("--unknown", text)]
        return shlex.join(words)


Answer = tuple[Option, str]
"""An option, and a few words on what it gives."""


class Question(DataError):
    """The user must choose one of the answers, or give the fields their roles."""

    def __init__(self, message: str, answers: Sequence[Answer]) -> None:
        super().__init__(message, hint=either(answers))
        self.answers = answers


def either(answers: Sequence[Answer]) -> str:
    """The answers as the hint of an error."""
    return " or ".join(f"{option} ({gives})" if gives else str(option) for option, gives in answers)
