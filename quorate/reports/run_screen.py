"""Prints the document of a run with its next steps: on one screen, or in full."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from rich.console import Console

from quorate.infra import settings
from quorate.infra.disk.file_status import is_dir, is_file
from quorate.infra.terminal.formatting import duration, print_lines
from quorate.orchestrator.storage.journal import FILE as JOURNAL
from quorate.orchestrator.storage.journal import read_journal
from quorate.reports import as_text, next_steps, run_document, timeline_text
from quorate.reports.attachments import attached_to
from quorate.reports.document import BRIEF, TERMINAL, Document, Room
from quorate.reports.screen import Step, step_lines
from quorate.schemas.advice import Command, Flag
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.from_events.short_names import short_names_in, shortened
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event
from quorate.schemas.scores._trust import examples_file

_MOST_GRAVE = 5
"""So many of the gravest worries are shown beside the first other worry, even if they do not fit the screen."""
_DEMO = "The owners are design teams, who train one model without sharing their icons."


def print_summary(
    report: Report, folder: Path, console: Console, file: Path | None = None, *, events: Sequence[Event] = ()
) -> None:
    """Print what a run ends with, on one screen. file: of its experiment. events: if the folder is not here."""
    print_lines(console, "\n".join(summary_lines(report, folder, console.width, file, events=events)))


def summary_lines(
    report: Report, folder: Path, width: int, file: Path | None = None, *, events: Sequence[Event] = (),
    takes: Callable[[Step], bool] = lambda _: True,
) -> list[str]:  # fmt: skip
    """The lines of `print_summary`. takes: whether the reader can take a step."""
    events = events or _journal(folder)
    experiment = first(events, StartedEvent).experiment
    document = _document(report, folder, events, BRIEF)
    is_demo = experiment.get("name") == "demo" and next_steps.data_name(experiment) == "icons"
    ending = ending_of(report, folder if _is_on_host(folder) else None)
    document = replace(document, answers=[*document.answers, *([_DEMO] if is_demo else []), ending])
    steps = list(filter(takes, next_steps.after_run(report, folder, experiment, file)))
    kept = min(len(run_document.gravest(report)), _MOST_GRAVE) + 1
    return as_text.short(document, steps, width, Command("report", report.run, Flag("verbose")), kept)


def print_everything(report: Report, folder: Path, console: Console, file: Path | None = None) -> None:
    """Print what a run ends with under `--verbose`: the whole report, its files and all next steps."""
    events = _journal(folder)
    print_report(report, folder, console, events=events)
    if _is_on_host(folder):
        print_lines(console, f"{folder}/ holds {', '.join(sorted(p.name for p in folder.iterdir()))}", wrap=True)
    print_steps(list(next_steps.after_run(report, folder, first(events, StartedEvent).experiment, file)), console)


def print_report(report: Report, folder: Path, console: Console, *, events: Sequence[Event] = ()) -> None:
    """Print the whole document of a run, and how its training went. events: if the folder is not here."""
    as_text.print_full(_document(report, folder, events or _journal(folder)), console)
    as_text.print_sections([timeline_text.training(report)], console)
    _print_examples(report, console)


def _journal(folder: Path) -> list[Event]:
    """Empty if the folder is elsewhere."""
    return read_journal(folder) if is_file(folder / JOURNAL) else []


def _document(report: Report, folder: Path, events: Sequence[Event], room: Room = TERMINAL) -> Document:
    named = shortened(list(events), short_names_in(events))
    return run_document.of_run(report, named, room, attached_to(folder))


def print_steps(steps: Sequence[Step], console: Console) -> None:
    """Print an empty line and the steps."""
    print_lines(console, "\n".join(["", *step_lines(steps, console.width)]))


def _is_on_host(folder: Path) -> bool:
    """Whether the user finds the folder by this path. Where commands are rewritten, it is that of a container."""
    return is_dir(folder) and not settings.host_commands()


def _print_examples(report: Report, console: Console) -> None:
    """Say where the table of near copies is. A long path is not wrapped, so that it can be copied."""
    if report.trust and report.trust.near_copies and report.trust.near_copies.is_inflated:
        file = examples_file(settings.read().cache, report.run)
        where = f"in {file}" if is_file(file) else "at the owners; each worker's log names the file"
        print_lines(console, f"near copies are listed {where}")


def ending_of(report: Report, folder: Path | None) -> str:
    """How long the run took with its pauses, how it was tested, and where its result is if it is on this machine."""
    tested = ", cross-validated" if report.cross_validated and report.version else ""
    where = f"; {folder}/ holds the {'result' if report.status == 'finished' else 'report'}" if folder else ""
    return f"Ended after {duration(report.seconds)}{tested}{where}."
