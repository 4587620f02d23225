"""What `quorate check` has found, and how it is printed. Never imports torch."""

import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import click

from quorate.infra.terminal.formatting import (
    counted,
    echo,
    one_line,
    plain,
    print_error,
    print_lines,
    stderr,
    stdout,
    wrapped,
)
from quorate.infra.terminal.host_commands import spelled
from quorate.infra.terminal.status_line import LONG_S, Status
from quorate.reports.screen import HEIGHT, Step, screen
from quorate.schemas.advice import Flag
from quorate.schemas.collected_errors import collect_errors
from quorate.schemas.errors import ConfigError, DataError, QuorateError
from quorate.schemas.no_effect import NoEffect

MAX_PRINTED = 50
"""The most problems that are printed."""
_PROBLEM_LINES = 14
"""The lines that problems may take in the short form."""


class Findings:
    """What a check has found.

    problems: reasons why this cannot run. warnings: what may go wrong. facts: what else to print. summary: the main
    facts, in sentences. skipped: files that cannot be read and may be left out. complete: whether every step reached
    its end. urgent: those of the warnings that are shown even if the screen is full.
    """

    def __init__(self, *, quiet: bool = False, holds_facts: bool = False) -> None:
        """quiet: print no facts and no progress. holds_facts: print facts only at the end, below the result."""
        self.quiet, self._holds_facts = quiet, holds_facts
        self.summary: list[str] = []
        self.problems: list[QuorateError] = []
        self.facts: list[str] = []
        self.warnings: list[str] = []
        self.skipped: list[str] = []
        self.complete = True
        self.urgent: set[str] = set()

    def __repr__(self) -> str:
        lines = [f"{len(self.problems) or 'no'} problem{'' if len(self.problems) == 1 else 's'}"]
        lines += [f"problem: {one_line(problem)}" for problem in self.problems]
        lines += [f"warning: {plain(warning)}" for warning in self.warnings]
        return "\n".join([*lines, *map(plain, self.facts)])

    def add_fact(self, fact: str, *, is_main: bool = False) -> None:
        """Note a fact, and print it as a comment. is_main: it belongs into the summary too."""
        self.summary += [f"{fact[0].upper()}{fact[1:]}."] if is_main else []
        self.facts.append(fact)
        self._print_facts(since=len(self.facts) - 1)

    def _print_facts(self, since: int) -> None:
        for fact in self.facts[since:]:
            if not (self.quiet or self._holds_facts):
                _comment(fact)

    @contextmanager
    def step(self, text: str, first_s: float = LONG_S) -> Iterator[Status]:
        """Show a status line while the block runs, note the problem that ends it, and then print the facts."""
        ending: list[QuorateError] = []
        known = len(self.facts)
        with collect_errors() as damaged:
            try:
                with Status(stderr(quiet=self.quiet), text, first_s) as status:
                    yield status
            except (ConfigError, DataError) as e:
                ending = [e, *getattr(e, "others", ())]
                self.complete = self.complete and getattr(e, "complete", True)
        self.problems += [*damaged, *ending]
        self._print_facts(since=known)

    def print_all(self, ready: str, *, subject: str = "", document: str = "") -> int:
        """Print everything as YAML with comments, and the problems on stderr; the exit code.

        ready: the last line if there is no problem. subject: what was checked. document: the YAML.
        """
        if self._holds_facts:
            for fact in (self._result(subject), *self.facts):
                _comment(fact)
        for warning in self.warnings:
            _comment(f"warning: {warning}")
        for path in self.skipped:
            _comment(f"left out because it cannot be read: {path}")
        click.echo(document, nl=False)
        for problem in self._sorted_problems()[:MAX_PRINTED]:
            print_error(problem)
        if not self.problems:
            echo("# " + plain(ready))  # a wrapped command could not be copied
            return 0
        first = f", of which the first {MAX_PRINTED} are shown" if len(self.problems) > MAX_PRINTED else ""
        more = "" if self.complete else "; the check ended early, so repeat it when these are solved"
        _comment(f"{self._problem_count()}{first}{more}")
        return 2

    def print_short(self, subject: str, steps: Sequence[Step], again: str) -> int:
        """Print one screen; the exit code. steps: if there is no problem. again: the command that has checked."""
        console = stdout()
        everything = again + " " + Flag("verbose")
        worries = sorted(self.warnings, key=self._always_shows, reverse=True)
        kept = sum(map(self._always_shows, worries))
        if self.skipped:
            worries.append(
                f"left out {counted(len(self.skipped), 'file')} that cannot be read, such as {self.skipped[0]}"
            )
        said = [self._result(subject), *([] if self.problems else self.summary)]
        result = [line for text in said for line in wrapped(plain(text), console.width, "  ")]
        if not self.problems:
            print_lines(console, "\n".join(screen([result], worries, steps, console.width, everything, kept=kept)))
            return 0
        print_lines(console, "\n".join([*result, ""]))
        used, left = self._print_first_problems(console.width)
        steps = [Step(f"see {left:,} more", everything)] if left else []
        steps += [Step("mend them, and check again" if len(self.problems) > 1 else "mend it, and check again", again)]
        rest = screen([], worries, steps, console.width, everything, height=HEIGHT - len(result) - used - 2)
        print_lines(console, "\n".join(["", *rest]))
        return 2

    def _always_shows(self, warning: str) -> bool:
        return warning in self.urgent or isinstance(warning, NoEffect)

    def _print_first_problems(self, width: int) -> tuple[int, int]:
        """Print as many as fit, but at least one. Returns their lines, and how many problems are left."""
        used = 0
        for number, problem in enumerate(self._sorted_problems()):
            lines = len(wrapped(f"quorate: {one_line(problem)}", width, "  "))
            if number and used + lines > _PROBLEM_LINES:
                return used, len(self.problems) - number
            print_error(problem)
            used += lines
        return used, 0

    def _sorted_problems(self) -> list[QuorateError]:
        """Problems of the experiment come first: those of the data are single files, to be repaired or left out."""
        return sorted(self.problems, key=lambda e: isinstance(e, DataError))

    def _problem_count(self) -> str:
        return f"{'' if self.complete else 'at least '}{counted(len(self.problems), 'problem')}"

    def _result(self, subject: str) -> str:
        if self.problems:
            return f"Result: {subject} is not ready, because it has {self._problem_count()}."
        warnings = f", with {counted(len(self.warnings), 'warning')}" if self.warnings else ""
        return f"Result: {subject} is ready{warnings}."


def _comment(text: str) -> None:
    """Print a comment of YAML. A terminal gets it wrapped."""
    width = stdout().width if sys.stdout.isatty() else sys.maxsize
    click.echo("\n".join(f"# {line}" for line in wrapped(plain(spelled(text)), width - len("# "), "  ")))
