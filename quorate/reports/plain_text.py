"""Prints a run as text: a line of numbers per version, with names below it where they fit, and the report."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from pathlib import Path

from rich.console import Console

from quorate.data.multimaps import lists_by_key
from quorate.infra import settings
from quorate.infra.disk.file_status import is_dir, is_file
from quorate.infra.terminal.formatting import ago, counted, percent, plain, print_lines, size, wrapped
from quorate.orchestrator.outcome.absences import not_counting
from quorate.orchestrator.storage.journal import FILE as JOURNAL
from quorate.orchestrator.storage.journal import read_journal
from quorate.reports import as_text, next_steps, run_document, short_report
from quorate.reports._tables import ROUND_COUNTS, UPDATE_COUNTS
from quorate.reports.attachments import attached_to
from quorate.reports.document import Document, Rows, Section
from quorate.reports.screen import Step, step_lines
from quorate.schemas.advice import Command, Flag
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.from_events.short_names import short_names_in, shortened
from quorate.schemas.from_events.timeline import RunTimeline, TimelineRound
from quorate.schemas.messages import ALL
from quorate.schemas.privacy import unit_word
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event, LedgerEntry
from quorate.schemas.scores._trust import examples_file

_MOST_GRAVE = 5
"""So many of the gravest worries are shown beside the first other worry, even if they do not fit the screen."""

COLUMNS = {
    "v": 4, "t s": 8, "asked": 5, "counted": 7, "late": 5, "without": 7, "rejected": 8, "lost": 5, "quorum s": 8,
    "grace s": 7, "mean %": 6,
}  # fmt: skip
"""Headings and widths of the numbers of a version."""
INDENT = "     "
LONGEST_REASON = 66
"""Characters after which a reason is cut. Those of the orchestrator itself are shorter."""
_DEMO = "The owners are design teams, who train one model without sharing their icons."


def print_timeline(timeline: RunTimeline, console: Console) -> None:
    """Print all rounds of a run."""
    width = console.width - len(INDENT)
    what = f": {timeline.method}, {counted(timeline.clients, 'owner')}" if timeline.clients else ""
    for line in filter(None, [f"run {timeline.run}{what}", timeline.protection, run_status(timeline)]):
        print_lines(console, line, wrap=True)
    lines = []
    if timeline.rounds or timeline.open:
        lines.append(_headings(timeline.rounds))
    for round_ in timeline.rounds:
        lines += [round_numbers(round_), *_fill(round_notes(round_, width), width)]
    if timeline.open:
        lines.append(f"{round_numbers(timeline.open)}  ({open_round_status(timeline)})")
        lines += _fill(round_notes(timeline.open, width, is_open=True), width)
    for line in lines:
        print_lines(console, line)


def print_round(round_: TimelineRound, console: Console, *, status: str = "") -> None:
    """Print every name and every reason of one round. status: of the round, if it is not closed."""
    lines = [_headings([round_]), round_numbers(round_) + (f"  ({status})" if status else "")]
    details = {
        "asked": round_.asked,
        "arrived" if status else "counted": round_.counted,
        "late": [f"{u.client} ({u.lag})" for u in round_.late],
        "waiting for" if status else "without": round_.without,
        "working": round_.working,
        "rejected": [f"{u.client}: {u.reason}" + (f" ({u.detail})" if u.detail else "") for u in round_.rejected],
        "lost": [f"{u.client}: {u.reason}" for u in round_.lost],
        "sent again": [f"{r.task} as attempt {r.attempt}: {r.reason}" for r in round_.resent],
        "ignored": [f"{count} {reason}" for reason, count in round_.ignored.items()],
        "accuracy in %": [f"{who} {percent(a, unit='')}" for who, a in sorted(round_.accuracy.items())],
        "AUC in %": [f"{who} {percent(a, unit='')}" for who, a in sorted(round_.auc.items())],
        "mean recall in %": [f"{who} {percent(a, unit='')}" for who, a in sorted(round_.recall.items())],
    }
    for name, parts in details.items():
        if parts:
            text = f"{name} ({len(parts)}): {', '.join(map(plain, parts))}"
            lines += wrapped(INDENT + text, console.width, INDENT + "  ")
    lines += _fill(_counts(round_), console.width - len(INDENT))
    if round_.fold_s is not None and round_.commit_s is not None:
        lines.append(f"{INDENT}aggregation {round_.fold_s:.3f} s, commit {round_.commit_s:.3f} s of real time")
    print_lines(console, "\n".join(lines))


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
    document = _document(report, folder, events)
    is_demo = experiment.get("name") == "demo" and next_steps.data_name(experiment) == "icons"
    ending = short_report.ending(report, folder if _is_on_host(folder) else None)
    document = replace(document, answers=[*document.answers, *([_DEMO] if is_demo else []), ending])
    steps = list(filter(takes, next_steps.after_run(report, folder, experiment, file)))
    kept = min(len(short_report.gravest(report)), _MOST_GRAVE) + 1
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
    as_text.print_sections([Section("training", "Training", list(_training(report)), _updates(report))], console)
    _print_examples(report, console)
    if report.adapter_sha256:
        print_lines(console, f"adapter sha256 {report.adapter_sha256}")


def _journal(folder: Path) -> list[Event]:
    """Empty if the folder is elsewhere."""
    return read_journal(folder) if is_file(folder / JOURNAL) else []


def _document(report: Report, folder: Path, events: Sequence[Event]) -> Document:
    named = shortened(list(events), short_names_in(events))
    return run_document.of_run(report, named, attached=attached_to(folder))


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


def _training(report: Report) -> Iterator[str]:
    virtual = f" ({report.virtual_seconds:.1f} s of virtual time)" if report.virtual_seconds else ""
    yield f"{report.status}: version {report.version} in {report.seconds:.1f} s{virtual}"
    if report.reason and report.status == "finished":
        yield f"reason: {report.reason}"
    encoded = f", {counted(report.encodes, 'image')} encoded" if report.encodes else ""  # sites may keep that back
    masks = f", from the key holder {size(report.bytes_key_holder)}" if report.bytes_key_holder else ""
    yield (
        f"up {size(report.bytes_up)}, down {size(report.bytes_down)}{masks}, wasted {percent(report.wasted_share)} "
        f"of the asked updates, mean staleness {report.mean_staleness:.2f} versions{encoded}"
    )
    if (best := report.best) and best.version != report.version:
        score = f"{best.headline.name} {best.headline}" if best.headline else f"mean accuracy {percent(best.mean)}"
        yield f"best by validation: version {best.version} (best.safetensors), {score}{not_counting(best.left_out)}"
    if report.queries:
        yield f"queries of the black box: {report.queries:,}"
    if spent := report.privacy:
        yield f"privacy: {spent}, noise multiplier {spent.noise_multiplier:.3g}, per {unit_word(spent.unit)}"
    if set(report.trained_on) - {"cpu"}:
        yield f"trained on {', '.join(f'{device} ({n})' for device, n in report.trained_on.items())}"


def _updates(report: Report) -> Rows | None:
    weights = report.weights_anew or {owner: entry.weight for owner, entry in report.ledger.items()}
    total = sum(weights.values())

    def row(owner: str) -> list[str]:
        counts = (str(getattr(report.ledger.get(owner, LedgerEntry()), name)) for name in UPDATE_COUNTS)
        adapter = [report.adapters.get(owner, "")] if report.adapters else []
        return [owner, *counts, percent(weights.get(owner, 0.0) / total if total else None, ""), *adapter]

    head = ["owner", *UPDATE_COUNTS, "weight", *(["adapter"] if report.adapters else [])]
    title = f"updates, and the share of the weight{' since the new start' if report.weights_anew else ''} in %"
    return Rows(title, head, [row(owner) for owner in report.accuracy.final]) if report.accuracy.final else None


def run_status(timeline: RunTimeline) -> str:
    """The status of a run, e.g. `running: version 7 of 20, last event 12 s ago; owned by ...`."""
    text = f"{timeline.status}: version {timeline.version}" + (
        "" if timeline.status == "finished" else f" of {timeline.versions}"
    )
    if timeline.began is not None:
        text += f", started {datetime.fromtimestamp(timeline.began):%Y-%m-%d %H:%M:%S}"
    if timeline.last is not None:
        text += f", {'ended' if timeline.has_ended else 'last event'} {ago(timeline.last)}"
    if timeline.owner:
        silent = "" if timeline.owner.silent_s is None else f", silent for {timeline.owner.silent_s:.1f} s"
        text += f"; owned by {timeline.owner.name}{silent}"
    return text + (f"\nreason: {timeline.reason}" if timeline.reason else "")


def open_round_status(timeline: RunTimeline) -> str:
    """The status of the round that is not closed: `open`, or how the run ended in it."""
    return timeline.status if timeline.status in ("failed", "cancelled") else "open"


def round_numbers(round_: TimelineRound) -> str:
    """The numbers of a version, below the headings."""
    counts = (len(getattr(round_, name)) for name in ROUND_COUNTS)
    waits = (_seconds(round_.quorum_s), _seconds(round_.grace_s))
    cells = (round_.version, _seconds(round_.at), *counts, *waits, percent(round_.score, unit=""))
    return _columns(cells).rstrip(" –")


def _headings(rounds: Iterable[TimelineRound]) -> str:
    *others, last = COLUMNS
    return _columns([*others, "AUC %" if any(round_.auc for round_ in rounds) else last])


def _columns(cells: Iterable[object]) -> str:
    return " ".join(f"{cell!s:>{width}}" for cell, width in zip(cells, COLUMNS.values(), strict=True))


def round_notes(round_: TimelineRound, width: int, *, is_open: bool = False) -> list[str]:
    """What the numbers do not say. Names that need more than `width` characters become a count."""
    counted, late = ", ".join(round_.counted), ", ".join(f"{u.client} ({u.lag})" for u in round_.late)
    notes = [f"{'arrived' if is_open else 'counted'} {counted}"] if counted else []
    notes += [f"late {late}"] if late else []
    notes = [note for note in notes if len(note) <= width]  # their count is in the line of numbers
    if round_.without:
        word = "waiting for" if is_open else "without"
        text = f"{word} {', '.join(round_.without)}"
        notes.append(text if len(text) <= width else f"{word} {len(round_.without)} owners")
    return [
        *notes,
        *_by_reason("rejected", [(g.client, g.reason) for g in round_.rejected], width),
        *_by_reason("lost", [(g.client, g.reason) for g in round_.lost], width),
        *_by_reason("sent again", [(f"{a.task} (attempt {a.attempt})", a.reason) for a in round_.resent], width),
        *_counts(round_),
    ]


def _by_reason(word: str, items: Iterable[tuple[str, str]], width: int) -> Iterator[str]:
    for reason, affected in lists_by_key((reason, name) for name, reason in items).items():
        short = reason if len(reason) <= LONGEST_REASON else f"{reason[: LONGEST_REASON - 3].rsplit(' ', 1)[0]}..."
        text = f"{word} {', '.join(affected)} ({short})"
        yield text if len(text) <= width else f"{word} {len(affected)} ({short})"


def _counts(round_: TimelineRound) -> Iterator[str]:
    yield from filter(None, [round_.news])
    if round_.left_out:
        yield f"mean of fewer owners{not_counting(round_.left_out)}"
    if round_.group != ALL:
        yield f"variant {round_.group}"
    if round_.retries:
        yield f"asked for replacements {_times(round_.retries)}"
    if round_.taken_up:
        yield f"resumed {_times(round_.taken_up)}"
    for reason, count in round_.ignored.items():
        yield f"ignored {count} ({reason})"


def _times(number: int) -> str:
    return "once" if number == 1 else f"{number} times"


def _fill(notes: Iterable[str], width: int) -> list[str]:
    """Indented lines, each with as many notes as fit."""
    lines: list[str] = []
    for note in map(plain, notes):
        if lines and len(lines[-1]) + len(" · ") + len(note) <= len(INDENT) + width:
            lines[-1] += f" · {note}"
        else:
            lines += wrapped(INDENT + note, len(INDENT) + width, INDENT + "  ")
    return lines


def _seconds(value: float | None) -> str:
    return "–" if value is None else f"{value:.1f}"
