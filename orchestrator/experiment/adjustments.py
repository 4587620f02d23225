"""How a resolved experiment differs from the written one, and how that is told. Never imports torch."""

import json
from collections.abc import Mapping
from dataclasses import dataclass

from quorate.infra.terminal.formatting import print_note
from quorate.schemas.experiment import Experiment
from quorate.schemas.validation_errors import shorten


@dataclass(frozen=True)
class Adjustment:
    """A written value that the run cannot use. key: its dotted path."""

    key: str
    written: object
    reason: str
    cure: str

    @property
    def refusal(self) -> str:
        """The line with which the file is refused."""
        return f"{self.key} is {_text(self.written)}, but {self.reason}; {self.cure}"


@dataclass(frozen=True)
class Resolved:
    """An experiment as it will run. The notes stay outside it, so that they change no stored run and no hash.

    notes: what a user may not expect, although no written value is ignored.
    """

    experiment: Experiment
    notes: tuple[str, ...] = ()

    def announce(self) -> None:
        """Print the notes on stderr. Call it once the run is known to have no conflict."""
        for note in self.notes:
            print_note(note)


def first_reason(reasons: Mapping[str, object]) -> str:
    """Return the first reason whose condition holds; empty if none does."""
    return next((reason for reason, holds in reasons.items() if holds), "")


def as_reason(obstacle: str) -> dict[str, bool]:
    """Return the entry for `first_reason` of a reason that holds unless it is empty."""
    return {obstacle: bool(obstacle)}


def _text(value: object) -> str:
    return shorten(value if isinstance(value, str) else json.dumps(value, default=str))
