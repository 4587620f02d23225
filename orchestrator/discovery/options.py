"""What a user may add to `quorate init` to choose a reading, and the error that asks for it."""

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Self

from quorate.orchestrator.discovery.reading import Choices, Reading
from quorate.schemas.errors import DataError


@dataclass(frozen=True)
class Option:
    """table: what to read in place of the folder. The others: as in Choices."""

    table: Path | None = None
    layout: tuple[str, ...] = ()
    columns: Mapping[str, str | None] = field(default_factory=dict)
    classes: Mapping[str, str] = field(default_factory=dict)
    encoding: str | None = None
    exclude: tuple[str, ...] = ()
    roles: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    @classmethod
    def of(cls, reading: Reading) -> Self:
        """The table or the layout of a reading."""
        return cls(reading.recipe.file) if reading.recipe.file else cls(layout=reading.layout)

    def then(self, other: "Option") -> "Option":
        """Both options. The other one wins."""
        return Option(
            table=other.table or self.table,
            layout=other.layout or self.layout,
            columns={**self.columns, **other.columns},
            classes={**self.classes, **other.classes},
            encoding=other.encoding or self.encoding,
            exclude=(*self.exclude, *other.exclude),
            roles={**self.roles, **other.roles},
        )

    def added_to(self, choices: Choices) -> Choices:
        """The choices with this option."""
        names = ("layout", "columns", "classes", "encoding", "exclude", "roles")
        both = Option(**{name: getattr(choices, name) for name in names}).then(self)
        return replace(choices, **{name: getattr(both, name) for name in names})

    def __str__(self) -> str:
        words = ["quorate", "init", str(self.table)] if self.table else []
        words += [word for text in self.layout for word in ("--layout", text)]
        words += [word for role, name in self.columns.items() for word in ("--column", f"{role}={name or ''}")]
        words += [word for old, new in self.classes.items() for word in ("--rename", f"{old}={new}")]
        words += [word for text in self.exclude for word in ("--exclude", text)]
        roles = (f"{role}={name}" for role, names in self.roles.items() for name in names or [""])
        words += [word for text in roles for word in ("--role", text)]
        words += ["--encoding", self.encoding] if self.encoding else []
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
