"""The tables on the rounds, which only the page of a run has. The template escapes them."""

from quorate.infra.terminal.formatting import listed, percent, share
from quorate.reports.document import Rows
from quorate.reports.html.data import Client, PageData
from quorate.reports.timeline_text import ROUND_COUNTS, UPDATE_COUNTS, round_notes
from quorate.schemas.from_events.timeline import TimelineRound

_NAMED = 20
"""Owners that are named for one reason."""


def ledger(data: PageData, most: int) -> Rows:
    """The owners whose weights differ most from their shares of the data."""
    kinds = {"domain": "domain"} if data.shared_domains else {}
    if any(c.group for c in data.clients):
        kinds["group"] = "adapter" if data.described.get("adapters") else "variant"

    def row(c: Client) -> list[str]:
        counts = (*(getattr(c.share, name) for name in UPDATE_COUNTS), c.without)
        names = [c.name, *(getattr(c, field) for field in kinds)]
        shares = ["–" if c.images is None else f"{c.images:,}", share(c.data), share(c.weight)]
        return [*names, *shares, *map(str, counts)]

    shown = sorted(data.clients, key=lambda c: (-abs((c.weight or 0) - (c.data or 0)), c.name))[:most]
    head = [
        "owner",
        *kinds.values(),
        "images",
        "of data",
        "of weight",
        *UPDATE_COUNTS,
        "without",
    ]
    return Rows("", head, [row(c) for c in shown], text=range(1, 1 + len(kinds)))


def causes(data: PageData, most: int) -> Rows:
    """Why updates were rejected or lost."""
    rows = [(c.kind, c.reason, listed(c.clients, _NAMED), f"{c.count:,}") for c in data.causes[:most]]
    return Rows("", ("kind", "reason", "owners", "updates"), rows, text=(1, 2))


def versions(data: PageData, most: int, note_length: int) -> Rows:
    """The last versions. note_length: longer lists of names become a count."""

    def row(r: TimelineRound) -> list[str]:
        counts = (str(len(getattr(r, name))) for name in ROUND_COUNTS)
        waits = seconds(r.quorum_s), seconds(r.grace_s)
        notes = round_notes(r.model_copy(update={"counted": ()}), note_length)
        return [str(r.version), seconds(r.at), *counts, *waits, percent(r.score), " · ".join(notes)]

    head = ["version", "at", *ROUND_COUNTS, "quorum", "grace", "AUC" if data.ranking else "mean"]
    return Rows("", [*head, "notes"], [row(r) for r in data.timeline.shown_rounds[-most:]], text=[len(head)])


def seconds(value: float | None) -> str:
    """A time, or a dash for None."""
    return "–" if value is None else f"{value:,.1f} s"
