"""The tables that only the page of a run has, as rows of text. The template escapes them."""

from quorate.infra.terminal.formatting import listed, percent, share
from quorate.orchestrator.outcome.confidence_intervals import _grouped_wilson
from quorate.orchestrator.outcome.untested import marked
from quorate.reports._tables import ROUND_COUNTS, UPDATE_COUNTS, Table
from quorate.reports.html.confusion import taken_for
from quorate.reports.html.data import Client, PageData
from quorate.reports.html.drawing import is_informative
from quorate.reports.plain_text import round_notes
from quorate.schemas.from_events.timeline import TimelineRound
from quorate.schemas.scores.class_scores import ClassScores, weakest_first

_NAMED = 20
"""Owners that are named for one reason."""


def classes(data: PageData) -> Table:
    """The classes that have test images, the weakest first."""
    mistaken, has_thresholds = taken_for(data.classes, data.confusion), any(c.threshold for c in data.classes)
    unlearned = data.timeline.report.unlearned if data.timeline.report else ()

    def row(c: ClassScores) -> list[str]:
        cells = [marked(c.name, unlearned), f"{c.images:,}", percent(c.zero_shot, ""), _recall(c)]
        cells += [percent(value, "") for value in (c.precision, c.f1, c.auc)]
        if t := c.threshold:
            cells += [share(t.probability), percent(t.recall, ""), percent(t.precision, "")]
        elif has_thresholds:
            cells += ["–"] * 3
        return [*cells, mistaken.get(c.name, "") if data.confusion else percent(c.average_precision, "")]

    head = ["class", "images", "zero-shot", "recall", "precision", "F1", "AUC"]
    head += ["threshold", "recall above it", "precision above it"] if has_thresholds else []
    head.append("taken for" if data.confusion else "average precision")
    return Table(head, [row(c) for c in weakest_first(data.classes)], [len(head) - 1] if data.confusion else [])


def ledger(data: PageData, most: int) -> Table:
    """The owners whose weights differ most from their shares of the data."""
    kinds = {"domain": "domain"} if data.shared_domains else {}
    if any(c.group for c in data.clients):
        kinds["group"] = "adapter" if data.described.get("adapters") else "variant"

    def row(c: Client) -> list[str]:
        counts = (*(getattr(c.share, name) for name in UPDATE_COUNTS), c.without)
        names = [c.name, *(getattr(c, field) for field in kinds)]
        shares = ["–" if c.images is None else f"{c.images:,}", share(c.data), share(c.weight)]
        return [*names, *shares, *map(str, counts), percent(c.zero_shot), percent(c.final)]

    shown = sorted(data.clients, key=lambda c: (-abs((c.weight or 0) - (c.data or 0)), c.name))[:most]
    head = [
        "owner",
        *kinds.values(),
        "images",
        "of data",
        "of weight",
        *UPDATE_COUNTS,
        "without",
        "zero-shot",
        data.measure,
    ]
    return Table(head, [row(c) for c in shown], range(1, 1 + len(kinds)))


def causes(data: PageData, most: int) -> Table:
    """Why updates were rejected or lost."""
    rows = [(c.kind, c.reason, listed(c.clients, _NAMED), f"{c.count:,}") for c in data.causes[:most]]
    return Table(("kind", "reason", "owners", "updates"), rows, (1, 2))


def versions(data: PageData, most: int, note_length: int) -> Table:
    """The last versions. note_length: longer lists of names become a count."""

    def row(r: TimelineRound) -> list[str]:
        counts = (str(len(getattr(r, name))) for name in ROUND_COUNTS)
        waits = seconds(r.quorum_s), seconds(r.grace_s)
        notes = round_notes(r.model_copy(update={"counted": ()}), note_length)
        return [str(r.version), seconds(r.at), *counts, *waits, percent(r.score), " · ".join(notes)]

    head = ["version", "at", *ROUND_COUNTS, "quorum", "grace", "AUC" if data.ranking else "mean"]
    return Table([*head, "notes"], [row(r) for r in data.timeline.rounds[-most:]], [len(head)])


def seconds(value: float | None) -> str:
    """A time, or a dash for None."""
    return "–" if value is None else f"{value:,.1f} s"


def _recall(c: ClassScores) -> str:
    low, high = _grouped_wilson(c.recall or 0.0, c.images, c.grouped_pairs)
    return percent(c.recall, "") + (f" ({100 * low:.0f}-{100 * high:.0f})" if is_informative(low, high) else "")
