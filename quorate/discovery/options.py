"""What a user may add to `quorate init` to choose a reading, and the error that asks for it."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Self, TypeVar

from quorate.data.reading.fields import MAIN
from quorate.data.reading.old_keys import TARGETS
from quorate.data.reading.unknown_labels import short_form
from quorate.data.reading.unsure import Unsure
from quorate.discovery.reading import COLUMN_OF, Choices, Reading
from quorate.schemas.advice import Advice, Flag, Flags, joined
from quorate.schemas.errors import DataError

C = TypeVar("C", bound=Choices)

GIVE_GROUPS = "give the items of one patient or scene the same `group`"
NO_SPLIT = "pass the items without a split, and Quorate makes one"
"""The advice on groups and splits for a caller who has passed datasets, and so cannot give roles."""


@dataclass(frozen=True)
class Option(Choices):
    """Further choices, which print as flags or arguments."""

    @classmethod
    def confirming(cls, reading: Reading) -> Self:
        """The option with which the user chooses the classes of a reading."""
        recipe = reading.recipe
        if reading.huggingface:
            return cls(columns={key: str(name) for key, name in reading.huggingface.params.items() if key in TARGETS})
        if reading.is_folder and recipe.target == "caption":
            return cls(roles={"caption": tuple(map(str, recipe.roles["caption"]))})
        if reading.is_folder:
            return cls(layout=reading.layout)
        if recipe.flags:
            return cls(roles={"class": ("+".join(recipe.flags),)})
        title = recipe.main_column(recipe.target)
        name = title if recipe.tables[MAIN].header else title.removeprefix("column")
        return cls(columns={COLUMN_OF.get(recipe.target, recipe.target): name})

    def then(self, other: "Option") -> "Option":
        """Both options. The other one wins."""
        return other.added_to(self)

    def added_to(self, choices: C) -> C:
        """The choices with this option, which wins."""
        if "labels" in self.columns:  # it replaces another choice of the labels
            columns = {role: name for role, name in choices.columns.items() if role != "label"}
            roles = {role: names for role, names in choices.roles.items() if role != "class"}
            choices = replace(choices, columns=columns, roles=roles)
        return replace(
            choices,
            layout=self.layout or choices.layout,
            columns={**choices.columns, **self.columns},
            classes={**choices.classes, **self.classes},
            encoding=self.encoding or choices.encoding,
            exclude=(*choices.exclude, *self.exclude),
            roles={**choices.roles, **self.roles},
            unknown_labels={**choices.unknown_labels, **self.unknown_labels},
            match=self.match or choices.match,
            keep=(*choices.keep, *self.keep),
            drop=(*choices.drop, *self.drop),
        )

    @property
    def advice(self) -> Advice:
        """The flags."""
        values = {
            "layout": self.layout,
            "column": self.columns,
            "rename": self.classes,
            "exclude": self.exclude,
            "role": self.roles,
            "encoding": self.encoding,
            "unknown": short_form(self.unknown_labels),
            "match": self.match,
            "keep": self.keep,
            "drop": self.drop,
        }
        return Flags(*(Flag(name, value) for name, value in values.items() if value))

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


@contextmanager
def asking() -> Iterator[None]:
    """Turn the reader's doubts into questions, whose answers are options."""
    try:
        yield
    except Unsure as e:
        raise Question(e.message, [(Option(**params), does) for params, does in e.readings]) from None


class Disagreement(Question):
    """Two columns, two tables, or a table and the folders give some images different classes."""


def either(answers: Sequence[Answer]) -> str:
    """The answers as the hint of an error."""
    return joined(" or ", (option.advice + (f" ({gives})" if gives else "") for option, gives in answers))
