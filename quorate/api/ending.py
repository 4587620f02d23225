"""What `train` prints last: the result, what to watch out for, and the next steps in Python."""

from quorate.api.result import Result
from quorate.infra.terminal.formatting import print_lines, stderr
from quorate.orchestrator.storage.journal import read_short_names
from quorate.reports.run_screen import summary_lines
from quorate.reports.screen import Step
from quorate.schemas.advice import for_caller
from quorate.schemas.from_events.short_names import shortened


def print_ending(result: Result) -> None:
    """Print the short report on stderr. Steps that only a shell can take are left out."""
    report = shortened(result.details, read_short_names(result.folder))
    console = stderr()
    print_lines(console, "\n".join(["", *summary_lines(report, result.folder, console.width, takes=_is_call)]))


def _is_call(step: Step) -> bool:
    return for_caller(step.command) != step.command
