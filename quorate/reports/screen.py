"""Lays out what a command ends with, so that it fits a small terminal: its result, worries and next steps."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from rich.cells import cell_len

from quorate.infra.terminal.formatting import command_lines, one_line, plain, wrapped
from quorate.infra.terminal.host_commands import spelled
from quorate.schemas.advice import for_caller

HEIGHT = 22
"""A terminal of 24 lines also shows the command and the next prompt."""
_FEWEST_STEPS = 2
"""Steps that worries do not push off the screen."""
_MOST_STEPS = 6


@dataclass(frozen=True)
class Step:
    """Something to do next. command: a `Command`, or text that is quoted for the shell."""

    purpose: str
    command: str


def screen(
    result: Sequence[Sequence[str]],
    worries: Sequence[str],
    steps: Sequence[Step],
    width: int,
    more: str,
    *,
    height: int = HEIGHT,
    kept: int = 1,
) -> list[str]:
    """The lines of all parts, with an empty one between them.

    The last steps give way to worries, and then the last worries give way to a line that counts them. The result, the
    first worry and the first steps always stay. result: paragraphs of finished lines. more: shows everything.
    kept: how many worries stay, even if they do not fit.
    """

    def laid_out(told: int, shown: int) -> list[str]:
        watch = list(worry_lines(worries[:told], width))
        if left := len(worries) - told:
            watch += wrapped(plain(f"- and {left:,} more: {more}"), width, "  ")
        parts = filter(None, (*result, watch, list(step_lines(steps[:shown], width))))
        return [line for part in parts for line in ("", *part)][1:]

    told, shown = min(len(worries), max(HEIGHT, kept)), min(len(steps), _MOST_STEPS)
    while len(laid_out(told, shown)) > height and (shown > _FEWEST_STEPS or told > max(1, kept)):
        told, shown = (told, shown - 1) if shown > _FEWEST_STEPS else (told - 1, shown)
    return laid_out(told, shown)


def worry_lines(worries: Sequence[str], width: int) -> Iterator[str]:
    """A heading and a list; nothing if there are no worries."""
    yield from ["Watch out:"] if worries else []
    for worry in worries:
        yield from wrapped(f"- {one_line(for_caller(worry))}", width, "  ")


def step_lines(steps: Sequence[Step], width: int) -> Iterator[str]:
    """A heading, and each purpose with its command. That ends its line, so that it can be copied."""
    yield from ["Next:"] if steps else []
    column = max((cell_len(step.purpose) for step in steps if cell_len(step.purpose) <= width // 2), default=0)
    for step in steps:
        command = plain(for_caller(step.command))
        start = f"  {step.purpose:<{column}}  "
        if cell_len(start + command) <= width:  # a host's longer command stays on this line too
            yield start + plain(spelled(step.command))
        else:
            yield f"  {step.purpose}"
            is_for_shell = command == plain(step.command)
            yield from command_lines(f"    {command}", width) if is_for_shell else [f"    {command}"]
