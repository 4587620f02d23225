"""What a user may add to `quorate init` to choose a reading, and the error that asks for it."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self, TypeVar

from quorate.data.reading.unknown_labels import short_form
from quorate.discovery.reading import Choices, Reading
from quorate.schemas.advice import Advice, Command, Flag, Flags, joined
from quorate.schemas.errors import DataError

C = TypeVar("C", bound=Choices)

GIVE_GROUPS = "give the items of one patient or scene the same `group`"
NO_SPLIT = "pass the items without a split, and Quorate makes one"
"""The advice on groups and splits for a caller who has passed datasets, and so cannot give roles."""


@dataclass(frozen=True)
class Option(Choices):
    """Further choices, which print as flags or arguments. table: what to read in place of the folder."""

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

    @property
    def advice(self) -> Advice:
        """The flags, and the command if it names a table."""
        values = {
            "layout": self.layout,
            "column": self.columns,
            "rename": self.classes,
            "exclude": self.exclude,
            "role": self.roles,
            "encoding": self.encoding,
            "unknown": short_form(self.unknown_labels),
        }
        flags = [Flag(name, value) for name, value in values.items() if value]
        return Command("init", self.table, *flags) if self.table else Flags(*flags)

    def __str__(self) -> str:
        return str(self.advice)

    def __format__(self, spec: str) -> str:
        return format(self.advice, spec)


Answer = tuple[Option, str]
"""An option, and a few words on what it gives."""


class Question(DataError):
    """The user must choose one of the answers, or give the fields their roles."""

    def __init__(self, message: str, answers: Sequence[Answer]) -> None:
        super().__init__(message, hint=either(answers))
        self.answers = answers


def either(answers: Sequence[Answer]) -> str:
    """The answers as the hint of an error."""
    return joined(" or ", (option.advice + (f" ({gives})" if gives else "") for option, gives in answers))
