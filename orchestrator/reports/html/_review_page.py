"""Renders the likeliest wrong labels as one HTML page that needs no script, no network and no other file."""

from collections import Counter
from collections.abc import Sequence

from quorate.orchestrator.formatting import path_text
from quorate.orchestrator.reports.html.page import template
from quorate.orchestrator.reports.html.pictures import _thumbnail_or_none
from quorate.schemas._suspect import Suspect

PAIRS = 8
"""Rows of the table of the commonest doubts."""


def render(name: str, suspects: Sequence[Suspect], shown: int, table: str, notes: Sequence[str]) -> str:
    """The page. suspects: all images, the most suspicious first. table: the name of the file with the same order."""
    doubted = [suspect for suspect in suspects if suspect.suspicion > 0]
    return template("review.html").render(
        name=name,
        table=table,
        notes=notes,
        images=len(suspects),
        doubted=len(doubted),
        pairs=Counter((suspect.labels, suspect.suggested) for suspect in doubted).most_common(PAIRS),
        pictures=[(suspect, _thumbnail_or_none(suspect.path)) for suspect in suspects[:shown]],
        path_text=path_text,
    )
