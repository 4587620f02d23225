"""Prints a run as text: a line of numbers per version, with names below it where they fit, and the report."""

import re
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from pathlib import Path

from rich.console import Console
from rich.table import Table

from quorate.data.multimaps import lists_by_key
from quorate.infra import settings
from quorate.infra.disk.file_status import is_dir, is_file
from quorate.infra.terminal.formatting import (
    ago,
    counted,
    listed,
    percent,
    plain,
    print_lines,
    share,
    size,
    table,
    wrapped,
)
from quorate.orchestrator.outcome.absences import not_counting
from quorate.orchestrator.storage.journal import read_ends
from quorate.reports import _sections, next_steps, short_report
from quorate.reports._sections import verdicts
from quorate.reports._tables import ROUND_COUNTS, UPDATE_COUNTS, percents
from quorate.reports.screen import Step, step_lines
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.from_events.measure import measure_of, owner_scores
from quorate.schemas.from_events.timeline import RunTimeline, TimelineRound
from quorate.schemas.messages import ALL
from quorate.schemas.privacy import unit_word
from quorate.schemas.report import Report
from quorate.schemas.run_records import LedgerEntry
from quorate.schemas.scores._trust import examples_file
from quorate.schemas.scores.class_scores import Scores, weakest_first

MOST_CHANGES = 4
"""Changes of the accuracy in the last lines of a run."""
MOST_WARNINGS = 50
MOST_OWNERS = 20
WEAKEST = 5
"""Classes that the report names."""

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
    """Print all rounds of a run, and its report if it has ended."""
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
    if timeline.report:
        console.print()
        print_report(timeline.report, console)
        _print_sentences(verdicts(timeline.report), console)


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
    report: Report, folder: Path, console: Console, file: Path | None = None, *, started: StartedEvent | None = None
) -> None:
    """Print what a run ends with, on one screen. file: of its experiment. started: if the folder is not here."""
    started = started or _started(folder)
    steps = list(next_steps.after_run(report, folder, started.experiment, file))
    is_demo = started.experiment.get("name") == "demo" and next_steps.data_name(started.experiment) == "icons"
    facts = [_DEMO] if is_demo else []
    facts += short_report.protection(report, started)
    facts.append(short_report.ending(report, folder if _is_on_host(folder) else None))
    method = next_steps.method_name(started.experiment)
    print_lines(console, "\n".join(short_report.lines(report, steps, console.width, facts, method)))


def print_everything(report: Report, folder: Path, console: Console, file: Path | None = None) -> None:
    """Print what a run ends with under `--verbose`: its answer, the whole report, its files and all next steps."""
    experiment = _started(folder).experiment
    _print_sentences([*short_report.opening(report, next_steps.method_name(experiment)), ""], console)
    print_report(report, console)
    if _is_on_host(folder):
        _print_sentences([f"{folder}/ holds {', '.join(sorted(p.name for p in folder.iterdir()))}", ""], console)
    _print_sentences(_findings(report), console)
    print_steps(list(next_steps.after_run(report, folder, experiment, file)), console)


def print_steps(steps: Sequence[Step], console: Console) -> None:
    """Print an empty line and the steps."""
    print_lines(console, "\n".join(["", *step_lines(steps, console.width)]))


def _is_on_host(folder: Path) -> bool:
    """Whether the user finds the folder by this path. Where commands are rewritten, it is that of a container."""
    return is_dir(folder) and not settings.host_commands()


def _started(folder: Path) -> StartedEvent:
    """How the run in a folder began; empty if the folder is elsewhere."""
    return first(read_ends(folder), StartedEvent)


def print_report(report: Report, console: Console) -> None:
    """Print the tables of owners and the figures of the whole run."""
    for section in _sections.sections(report, _sections.Room(MOST_OWNERS)):
        for rows in filter(None, [*section.details, section.table]):
            if rows.title:
                print_lines(console, rows.title, wrap=True)
            console.print(table(rows.head, [*rows.rows, (), rows.total]))
            console.print()
    if report.accuracy.final:
        console.print(_client_table(report))
    for line in _figures(report):
        print_lines(console, line, wrap=True)
    _print_examples(report, console)
    if report.adapter_sha256:
        print_lines(console, f"adapter sha256 {report.adapter_sha256}")


def _print_examples(report: Report, console: Console) -> None:
    """Say where the table of near copies is. A long path is not wrapped, so that it can be copied."""
    if report.trust and report.trust.near_copies and report.trust.near_copies.is_inflated:
        file = examples_file(settings.read().cache, report.run)
        where = f"in {file}" if is_file(file) else "at the owners; each worker's log names the file"
        print_lines(console, f"near copies are listed {where}")


def _print_sentences(sentences: Iterable[str], console: Console) -> None:
    """Print each on a line. A longer one breaks at `or`, its colon or its figures, and goes on indented."""
    for sentence in map(plain, sentences):
        halves = (re.sub(place, "\n  ", sentence, count=1) for place in ("(?<=,) (?=or )", "(?<=:) ", r" (?=\([-+\d])"))
        fitting = (text for text in (sentence, *halves) if max(map(len, text.split("\n"))) <= console.width)
        print_lines(console, next(fitting, "\n".join(wrapped(sentence, console.width, "  "))))


def _figures(report: Report) -> Iterator[str]:
    if report.left_out and report.accuracy.mean is not None:
        yield f"mean and worst are of the scored owners{not_counting(report.left_out)}"
    if unpaired := owner_scores(report).unpaired():
        yield f"left out of mean and worst: {counted(unpaired, 'owner')} with only one {measure_of(report)}"
    if owner_scores(report).held_out:
        yield "* held out: nobody trains on it"
    yield from short_report.meaning(report)
    if report.classes and not report.ranking:
        yield _class_lines(report)
    virtual = f" ({report.virtual_seconds:.1f} s of virtual time)" if report.virtual_seconds else ""
    yield f"{report.status}: version {report.version} in {report.seconds:.1f} s{virtual}"
    if report.reason:
        yield f"reason: {plain(report.reason)}"
    encoded = f", {counted(report.encodes, 'image')} encoded" if report.encodes else ""  # sites may keep that back
    masks = f", from the key holder {size(report.bytes_key_holder)}" if report.bytes_key_holder else ""
    yield (
        f"up {size(report.bytes_up)}, down {size(report.bytes_down)}{masks}, wasted {percent(report.wasted_share)} "
        f"of the asked updates, mean staleness {report.mean_staleness:.2f} versions{encoded}"
    )
    yield from map(plain, notes(report))
    if set(report.trained_on) - {"cpu"}:
        yield f"trained on {', '.join(f'{plain(d)} ({n})' for d, n in report.trained_on.items())}"


def notes(report: Report) -> Iterator[str]:
    """Lines on the best version, queries, the privacy budget and warnings, where there is something to say."""
    if (best := report.best) and best.version != report.version:
        mean = percent(best.mean) + not_counting(best.left_out)
        score = "a mean top-1 accuracy" if report.ranking or report.retrieval else "a mean"
        yield f"best by validation: version {best.version}, with {score} of {mean} (best.safetensors)"
        if best.score == "accuracy" and report.overall and report.overall.is_mean_swayed:
            yield "small owners sway that choice; evaluate.score: balanced_accuracy pools all images"
    chosen = [(c.name, c.threshold) for c in sorted(report.classes, key=lambda c: c.images) if c.threshold]
    for name, at in () if report.ranking else chosen[:WEAKEST]:
        scores = f"recall {percent(at.recall)}, precision {percent(at.precision)}"
        yield f"{name} above its threshold of {share(at.probability)}: {scores}"
    if report.queries:
        yield f"queries of the black box: {report.queries:,}"
    if spent := report.privacy:
        yield f"privacy: {spent}, noise multiplier {spent.noise_multiplier:.3g}, per {unit_word(spent.unit)}"
    yield from _sections.warnings(report, MOST_WARNINGS)


def _class_lines(report: Report) -> str:
    """The means over the classes, and those that are recognised least among the ones that can be tested."""
    scores = report.scores
    lines = f"over classes: recall {percent(scores.recall)}, precision {percent(scores.precision)}, macro F1 "
    tested = [c for c in weakest_first(report.classes) if c.name not in report.unlearned]
    weakest = ", ".join(f"{c.name} {percent(c.recall, unit='')}" for c in tested[:WEAKEST])
    return f"{lines}{percent(scores.f1)}{_auc(scores)}" + (f"\nleast recognised: {weakest} %" if weakest else "")


def _auc(scores: Scores) -> str:
    if scores.auc is None:
        return ""
    if scores.auc_error is None:
        return f", AUC {scores.auc:.3f} within owners"
    return f", AUC {scores.auc:.3f}" + (f"±{scores.auc_error:.3f}" if round(scores.auc_error, 3) else "")


def _findings(report: Report) -> Iterator[str]:
    """What the training has changed, and the verdict; nothing for a run that did not finish."""
    if report.status != "finished":
        return
    accuracy = owner_scores(report)
    pairs = {} if report.benefit else {"mean": accuracy.change(), "worst owner": accuracy.change(min)}
    pairs |= {f"held out {name}": (held.zero_shot, held.final) for name, held in accuracy.held_out.items()}
    changes = [
        f"{who} {percent(before, unit='')} to {percent(after)}"
        for who, (before, after) in pairs.items()
        if before is not None and after is not None
    ]
    if changes:
        lacking = "" if report.benefit else not_counting(report.left_out)
        span = f"from zero-shot to version {report.version}"
        yield f"{measure_of(report)} {span}: {listed(changes, MOST_CHANGES)}{lacking}"
    yield from verdicts(report)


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


def _client_table(report: Report) -> Table:
    weights = report.weights_anew or {client: entry.weight for client, entry in report.ledger.items()}
    accuracy, weight = owner_scores(report), sum(weights.values())
    rows: list[tuple[str, ...]] = []
    for client, final in accuracy.final.items():
        entry = report.ledger.get(client, LedgerEntry())
        counts = (str(getattr(entry, name)) for name in UPDATE_COUNTS)
        part = weights.get(client, 0.0) / weight if weight else None
        adapter = [report.adapters.get(client, "")] if report.adapters else []
        rows.append((client, *percents(accuracy.zero_shot[client], final), *counts, *percents(part), *adapter))
    rows += [(), ("mean", *percents(*accuracy.change())), ("worst", *percents(*accuracy.change(min)))]
    rows += [("rare classes", *percents(accuracy.zero_shot_tail, accuracy.tail))] if accuracy.tail is not None else []
    rows += [()]
    rows += [(f"{domain} *", *percents(held.zero_shot, held.final)) for domain, held in accuracy.held_out.items()]
    head = ["owner", "zero-shot", "final", *UPDATE_COUNTS, "weight"]
    head += ["adapter"] if report.adapters else []
    share = "share of the weight since the new start" if report.weights_anew else "share of the weight"
    return table(head, rows, title=f"run {report.run}: {measure_of(report)} in %, updates, {share} in %")
