"""What a report says about the model for visitors."""

from collections.abc import Iterator
from dataclasses import replace

from quorate.infra.terminal.formatting import listed
from quorate.orchestrator.outcome._sentences import MOST_NAMED, Detail
from quorate.reports.document import Rows, Section
from quorate.schemas.advice import Command
from quorate.schemas.scores.visitors import Reason, Visitors

MEANING = (
    "The counts are of the training owners' images, which also chose the share of zero-shot. A new owner's images "
    "may do much worse. If the method is fedclip with inner blocks and folds, the model for visitors has learned "
    "these images, so its counts tend to be too high."
)
REASONS: dict[Reason, str] = {
    "loses": "a higher share might lose {}",
    "guesses": "zero-shot only guesses on these classes",
    "few": "too few images show whether a mix keeps {}",
    "no counts": "no class could be checked",
}
NEEDS = "that needs test images, evaluate.per_class, and a site that sends all counts"


def sentences(visitors: Visitors) -> Iterator[str]:
    """Yield the classes that it loses, and why it has less of zero-shot than the experiment asks for."""
    if visitors.reason == "privacy":
        yield Detail("with privacy, visitors get the main model, because no other is checked class by class")
        return
    counts = [(name, visitors.classes[name]) for name in visitors.lost]
    if lost := [f"{name} ({own.visitors:,} against {own.main:,} of {own.images:,})" for name, own in counts]:
        cure = "a new owner should use " + Command("adapt")
        yield f"the model for visitors finds far fewer images than the main model: {listed(lost, MOST_NAMED)}; {cure}"
    missed = (name for name, own in visitors.classes.items() if own.main > 1 and not own.visitors)
    if unclear := [name for name in missed if name not in visitors.lost]:
        yield f"too few test images to tell whether the model for visitors finds {listed(unclear, MOST_NAMED)}"
    if visitors.share < visitors.asked:
        why = REASONS[visitors.reason].format(listed(visitors.limiting, MOST_NAMED))
        yield Detail(f"the share of zero-shot for visitors is {visitors.share:g}, not {visitors.asked:g}: {why}")
    if not visitors.classes:
        yield Detail(f"the model for visitors was not checked class by class: {NEEDS}")


def section(visitors: Visitors, most: int) -> Section:
    """Return it, with the classes that lose most. most: rows."""
    order = sorted(visitors.classes.items(), key=lambda pair: (pair[1].visitors - pair[1].main) / (pair[1].images or 1))
    rows = [(name, f"{own.images:,}", f"{own.main:,}", f"{own.visitors:,}") for name, own in order[:most]]
    table = Rows("images that each model finds", ("class", "images", "main", "for visitors"), rows, by="class")
    said = Section("visitors", "The model for visitors", list(sentences(visitors)))
    return replace(said, details=[table], note=MEANING) if rows else said
