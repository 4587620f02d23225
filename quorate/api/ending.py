"""What `train` prints last: the result, what to watch out for, and the next steps in Python."""

from quorate.api.result import Result
from quorate.infra.terminal.formatting import print_lines, stderr
from quorate.orchestrator.storage.journal import read_ends, read_short_names
from quorate.reports import next_steps, short_report
from quorate.schemas.advice import for_caller
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.from_events.short_names import shortened


def print_ending(result: Result) -> None:
    """Print the short report on stderr. Steps that only a shell can take are left out."""
    folder = result.folder
    report = shortened(result.details, read_short_names(folder))
    started = first(read_ends(folder), StartedEvent)
    steps = next_steps.after_run(report, folder, started.experiment)
    calls = [step for step in steps if for_caller(step.command) != step.command]
    facts = [*short_report.protection(report, started)]
    facts.append(short_report.ending(report, folder))
    console = stderr()
    lines = short_report.lines(report, calls, console.width, facts, next_steps.method_name(started.experiment))
    print_lines(console, "\n".join(["", *lines]))
