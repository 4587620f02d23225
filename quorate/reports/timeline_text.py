"""Prints how the rounds of a run went: in a few sentences, and as a line of numbers for each version."""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime

from rich.console import Console

from quorate.data.multimaps import lists_by_key
from quorate.infra.terminal.formatting import ago, counted, percent, plain, print_lines, size, wrapped
from quorate.orchestrator.outcome.absences import not_counting
from quorate.reports.document import Rows, Section, sentence
from quorate.schemas.from_events.evaluations import EarlyStart
from quorate.schemas.from_events.timeline import RunTimeline, TimelineRound
from quorate.schemas.messages import ALL
from quorate.schemas.migrations import exposures as stored_exposures
from quorate.schemas.privacy import unit_word
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event, LedgerEntry
from quorate.schemas.waiting import WaitingEvent

ROUND_COUNTS = ("asked", "counted", "late", "without", "rejected", "lost")
"""The fields of a `TimelineRound` that the tables of versions count."""
UPDATE_COUNTS = ("asked", "accepted", "late", "rejected", "lost")
"""The fields of a `LedgerEntry` that the tables of owners show."""
COLUMNS = {
    "v": 4, "t s": 8, "asked": 5, "counted": 7, "late": 5, "without": 7, "rejected": 8, "lost": 5, "quorum s": 8,
    "grace s": 7, "mean %": 6,
}  # fmt: skip
"""Headings and widths of the numbers of a version."""
INDENT = "     "
LONGEST_REASON = 66
"""Characters after which a reason is cut. Those of the orchestrator itself are shorter."""


def so_far(run: RunTimeline, *, is_ready: bool = False, events: Sequence[Event] = ()) -> list[str]:
    """How far a run without a report is. events: its journal, which shows an early model."""
    state = {"unfinished": "was interrupted", "failed": "has failed"}.get(run.status, f"is {run.status}")
    result = f"{run.run}@{run.version} is ready to use, without a verdict yet" if is_ready else "none yet"
    start = EarlyStart(events)
    version = start.first_version - 1 if start.first_version and not is_ready else run.version
    if version in start.held and (early := start.model_at(version)):
        result = f"{run.run}@{version} is ready to use; {early}"
    said = [f"Result: {result}. Run {run.run} {state} at version {run.version} of {run.versions}."]
    said += [f"reason: {run.reason}"] if run.reason else []
    for of in run.scores[-1:]:
        latest = f"The latest {of.headline.name} is {of.headline} in {scored_version(of.version)}"
        weakest = (
            f", and {percent(of.worst)} at the weakest owner" if of.headline.score and of.worst is not None else ""
        )
        said.append(f"{latest}{not_counting(of.left_out)}{weakest}.")
    if run.waiting and run.waiting.who:
        said.append(f"It is {waiting_for(run.waiting)}.")
        said += [f"{run.waiting.way_out}."] if run.waiting.way_out else []
    if run.waiting and run.waiting.meanwhile:
        said.append(sentence(run.waiting.meanwhile))
    said += [f"Watch out: {text}." for text in stored_exposures.grave(stored_exposures.in_journal(events))]
    return said + ([f"Its last event was {ago(run.last)}."] if run.last else [])


def scored_version(version: int) -> str:
    """The version to which scores belong, in words."""
    return f"version {version}" if version else "version 0, before the training"


def waiting_for(waiting: WaitingEvent) -> str:
    """For whom a run waits, e.g. `paused: waiting for north (no answer)`."""
    who = ", ".join(waiting.who) + (f" and {waiting.more} more" if waiting.more else "")
    return f"{'paused: ' if waiting.paused else ''}waiting for {who}{waiting.limit}{waiting.because}"


def print_timeline(timeline: RunTimeline, console: Console) -> None:
    """Print all rounds of a run."""
    width = console.width - len(INDENT)
    what = f": {timeline.method}, {counted(timeline.clients, 'owner')}" if timeline.clients else ""
    for line in filter(None, [f"run {timeline.run}{what}", timeline.protection, run_status(timeline)]):
        print_lines(console, line, wrap=True)
    lines = []
    if timeline.rounds or timeline.open:
        lines.append(_headings(timeline.rounds))
    for round_ in timeline.shown_rounds:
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


def training(report: Report) -> Section:
    """Return the totals of all rounds."""
    return Section("training", "Training", list(_training(report)), _updates(report))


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
