"""Renders the likeliest wrong labels as one HTML page on which they are corrected. It needs no network or other file.

Names reach the script only as JSON, and the content security policy lets no other script run.
"""

import base64
import hashlib
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from importlib import resources
from pathlib import Path

from markupsafe import Markup

from quorate.infra.formats.safe_csv import csv_line
from quorate.infra.terminal.formatting import plain
from quorate.reports.html.pictures import _thumbnail_or_none
from quorate.reports.html.templates import template
from quorate.schemas._suspect import Suspect

PAIRS = 8
"""Rows of the table of the commonest doubts."""

LARGEST, SMALLEST, PIXELS = 1024, 192, 100_000_000
"""The longer side of a picture lies between the first two, so that all pictures have about this many pixels at most."""


@dataclass(frozen=True)
class Form:
    """What a person can answer, and where it goes.

    path_cell: an image as the table names it. file: the name under which the page saves. command: takes that file.
    token: under which the browser keeps the answers.
    """

    classes: Sequence[str]
    has_several_labels: bool
    path_cell: Callable[[Path], str]
    file: str
    command: str
    is_site: bool
    token: str = ""


def render(name: str, suspects: Sequence[Suspect], shown: int, form: Form, notes: Sequence[str]) -> str:
    """The page. suspects: all images that nobody has checked, the most suspicious first."""
    doubted, asked = [suspect for suspect in suspects if suspect.suspicion > 0], suspects[:shown]
    side = max(SMALLEST, min(LARGEST, int((PIXELS / max(1, len(asked))) ** 0.5)))
    script = resources.files(__package__).joinpath("review.js").read_text(encoding="utf-8")
    return template("review.html").render(
        name=name,
        form=form,
        notes=notes,
        images=len(suspects),
        doubted=len(doubted),
        has_unknown=any(suspect.unknown for suspect in asked),
        pairs=Counter((suspect.labels, suspect.suggested) for suspect in doubted).most_common(PAIRS),
        pictures=[(suspect, _thumbnail_or_none(suspect.path, side)) for suspect in asked],
        data=_data(asked, form),
        script=Markup(script),  # safe: our own file
        digest=Markup(base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()),
    )


def _data(suspects: Sequence[Suspect], form: Form) -> dict[str, object]:
    """What the script needs. Cells are ready for the saved file.

    A browser shares its storage among all local pages, so the key of an image is a digest, and its answer has numbers.
    """
    places = {name: place for place, name in enumerate(form.classes)}
    review = repr((form.file, form.token, tuple(form.classes)))
    images = [
        {
            "key": hashlib.sha256(ascii((review, str(suspect.path), sorted(suspect.labels))).encode()).hexdigest()[:32],
            "cell": _cell(form.path_cell(suspect.path)),
            "labels": sorted(places[name] for name in suspect.labels),
            "suggested": sorted(places[name] for name in suspect.suggested),
        }
        for suspect in suspects
    ]
    classes = [{"name": plain(name), "cell": _cell(name)} for name in form.classes]
    return {
        "token": form.token,
        "file": form.file,
        "hasSeveralLabels": form.has_several_labels,
        "classes": classes,
        "images": images,
    }


def _cell(text: str) -> str:
    return csv_line([text], is_read_back=True).removesuffix("\r\n").encode(errors="backslashreplace").decode()
