"""Options that may remove the doubts about a reading. Whether they do is tried out."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from quorate.orchestrator.discovery.columns import label_rank
from quorate.orchestrator.discovery.doubts import Doubt
from quorate.orchestrator.discovery.groups import FEWEST
from quorate.orchestrator.discovery.options import Option
from quorate.orchestrator.discovery.reading import Reading
from quorate.orchestrator.discovery.trial import Trial
from quorate.workers.data.path_patterns import literal

OWNER = re.compile(r"\{(owner|domain)\}")
MOST_FOLDERS = 2
"""Of several folders with the same files, so many are tried alone."""


@dataclass(frozen=True)
class Lead:
    """An option to try. is_guess: it may be offered, but is never taken without asking."""

    option: Option
    is_guess: bool = False


def cures(trial: Trial) -> Iterator[Lead]:
    """The options that are worth a try."""
    layout = _layout(trial.reading)
    for doubt in trial.doubts:
        if doubt.renames:
            yield Lead(Option(classes=doubt.renames), is_guess=True)
        elif doubt.role == "classes" and doubt.is_grave:
            yield from _other_classes(trial.reading, layout)
        elif doubt.role == "owners" and any(map(OWNER.search, layout)):
            yield from _other_owners(trial, doubt, layout)
        elif doubt.role == "owners" and trial.reading.name == "csv" and doubt.is_grave:
            yield Lead(Option(columns={"client": None, "domain": None}), is_guess=doubt.kind == "gives away")


def insisting(reading: Reading) -> Option | None:
    """The option with which the user chooses a reading in spite of doubts; None if no option says that."""
    if reading.name == "folder":
        return Option.of(reading.option)
    if reading.name == "huggingface":
        return Option(columns={"label": reading.params["label"]}) if "label" in reading.params else None
    return Option(columns={"label": reading.label_column}) if reading.label_column else None


def _layout(reading: Reading) -> Sequence[str]:
    """Also where the file needs none, because the folders are the usual ones."""
    layout: Sequence[str] = reading.params.get("layout", ())
    return Option.of(reading.option).layout if reading.name == "folder" else layout


def _other_classes(reading: Reading, layout: Sequence[str]) -> Iterator[Lead]:
    for name in reading.other_columns:
        yield Lead(Option(columns={"label": name}), is_guess=not label_rank(name))
    if reading.name == "folder" and any(map(OWNER.search, layout)):
        yield Lead(Option(layout=tuple(OWNER.sub("{class}", text.replace("{class}", "*")) for text in layout)))


def _other_owners(trial: Trial, doubt: Doubt, layout: Sequence[str]) -> Iterator[Lead]:
    def with_owners_as(text: str) -> Option:
        return Option(layout=tuple(OWNER.sub(lambda _: text, pattern) for pattern in layout))

    if doubt.kind in ("copies", "stray"):
        names = Counter(trial.images.clients or trial.images.domains).most_common(MOST_FOLDERS)
        yield from (Lead(with_owners_as(literal(name))) for name, _ in names)
        if doubt.kind == "copies":  # folds may overlap, so that none has all images
            yield Lead(with_owners_as("*"))
    elif doubt.kind == "storage":
        yield Lead(with_owners_as("*"))
    elif trial.reading.name == "folder" and doubt.is_grave and doubt.kind != "numbering":
        if len(set(trial.images.clients or trial.images.domains)) >= FEWEST:  # a few hospitals are no patients
            yield Lead(with_owners_as("{group}"), is_guess=True)
    elif trial.reading.name == "folder":
        for below in ("{subclass}", "{group}", "*"):
            texts = (OWNER.sub("{class}", text.replace("{class}", below)) for text in layout)
            yield Lead(Option(layout=tuple(texts)), is_guess=True)
