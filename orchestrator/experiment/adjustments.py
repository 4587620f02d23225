"""How a resolved experiment differs from the written one, and how that is told. Never imports torch."""

import json
from collections.abc import Mapping
from dataclasses import dataclass

from quorate.infra.terminal.formatting import print_note, print_warning
from quorate.schemas.experiment import Experiment
from quorate.schemas.validation_errors import shorten


@dataclass(frozen=True)
class Adjustment:
    """A written value that the run does not use.

    key: its dotted path. used: what the run takes instead; None if it drops the key. If that is the written value,
    then the key stays in the experiment, but has no effect.
    """

    key: str
    written: object
    used: object
    reason: str
    cure: str

    @property
    def warning(self) -> str:
        """The line for a file with older defaults, which runs nevertheless."""
        why = f"because {self.reason} (for a new run, {self.cure})"  # one that has begun must keep its settings
        if self.used in (None, self.written):
            return f"{self.key}: {_text(self.written)} has no effect, {why}"
        return f"{self.key} is {_text(self.written)}, but this run uses {_text(self.used)}, {why}"

    @property
    def refusal(self) -> str:
        """The line for a file with the current defaults, which is refused."""
        return f"{self.key} is {_text(self.written)}, but {self.reason}; {self.cure}"


@dataclass(frozen=True)
class Resolved:
    """An experiment as it will run. The other parts stay outside it, so that they change no stored run and no hash.

    notes: what a user may not expect, although no written value is ignored.
    """

    experiment: Experiment
    adjustments: tuple[Adjustment, ...] = ()
    notes: tuple[str, ...] = ()

    @property
    def warnings(self) -> list[str]:
        """A line for each adjustment."""
        return [adjustment.warning for adjustment in self.adjustments]

    def announce(self) -> None:
        """Print the warnings and the notes on stderr. Call it once the run is known to have no conflict."""
        for warning in self.warnings:
            print_warning(warning)
        for note in self.notes:
            print_note(note)


def first_reason(reasons: Mapping[str, object]) -> str:
    """Return the first reason whose condition holds; empty if none does."""
    return next((reason for reason, holds in reasons.items() if holds), "")


def _text(value: object) -> str:
    return shorten(value if isinstance(value, str) else json.dumps(value, default=str))
