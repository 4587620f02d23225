"""What a user should know about some data: files that were left out, and signs of a wrong reading."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from quorate.schemas.advice import advise

Level = Literal["note", "left out", "warning"]


@dataclass(frozen=True)
class Finding:
    """One fact about some data. Code and tests recognise it by its `kind`, and never by its text.

    fix: what to change in the data or the experiment. option: the same as options of `quorate init`, if there are any.
    These three may be `Advice`.
    paths: the files that it is about, absolute or relative to the root of the data.
    role: the role that may have the wrong field, such as `owner`. is_grave: the user should confirm the reading.
    readings: the parameters that settle it, each with a few words on what it does. `quorate init` asks for one.
    """

    kind: str
    text: str
    fix: str = ""
    option: str = ""
    level: Level = "warning"
    paths: Sequence[str] = ()
    role: str = ""
    is_grave: bool = False
    readings: Sequence[tuple[Mapping[str, Any], str]] = ()

    def __str__(self) -> str:
        return advise("{} ({})", self.text, self.fix) if self.fix else self.text

    def line(self, *, has_options: bool = False) -> str:
        """The line for a terminal. has_options: the user has named a folder or a table, and not an experiment."""
        text = advise("{} ({})", self.text, self.option) if has_options and self.option else str(self)
        return "warning: " + text if self.level == "warning" else text


def note(kind: str, text: str) -> Finding:
    """A finding that needs no action."""
    return Finding(kind, text, level="note")


def left_out(paths: Sequence[str], reason: str) -> list[Finding]:
    """A finding on files that are not read, with the reason as its kind; none if there are no such files."""
    if not paths:
        return []
    return [Finding(reason, f"left out ({reason}): {examples(paths)}", level="left out", paths=paths)]


def examples(names: Sequence[str]) -> str:
    """A single name, or the number of several and the first of them."""
    return names[0] if len(names) == 1 else f"{len(names):,}, such as {names[0]}"
