"""The recalls of a run on captions, as words and tables."""

from collections.abc import Iterator
from statistics import fmean

from quorate.infra.terminal.formatting import counted, listed, percent
from quorate.orchestrator.outcome._sentences import MOST_NAMED
from quorate.orchestrator.outcome.confidence_intervals import with_span
from quorate.reports.document import Rows, Section, first_rows
from quorate.schemas.scores.retrieval import RANKS, RECALLS, Recalls, RetrievalScores

NAMES = (*(f"{way} recall@{rank}" for way in ("image-to-text", "text-to-image") for rank in RANKS), "mean")
"""The words for RECALLS."""
FEWER = "Recall is higher among fewer images"
MEANING = (
    "Recall@K is the share of queries with a match among the first K results. Each caption counts singly, and matches "
    "only its own image. Equal captions tie, and count as in a random order. Alone is a model of one owner's images, "
    f"averaged over the owners. The 95 % intervals count images or their groups, not captions. {FEWER}."
)


def section(scores: RetrievalScores, model: str, most: int) -> Section:
    """Return it. model: the heading of the run's scores. most: rows."""
    main = table(scores.main, among(scores), model)
    return Section("retrieval", "Retrieval", (), main, list(details(scores, model, most)), MEANING)


def among(scores: RetrievalScores) -> str:
    """Return the words for the images that the main recalls have searched."""
    if scores.pooled is None:
        return within(scores)
    images = sum(own.images for own in scores.owners.values())
    return f"among {'all' if scores.pooled.images == images else f'{scores.pooled.images:,} of'} {images:,} test images"


def within(scores: RetrievalScores) -> str:
    """Return the same for the recalls of single owners."""
    sizes = sorted(own.images for own in scores.owners.values())
    whose, fewest = "each owner's " if sizes[1:] else "", f"{sizes[0]:,} to " if sizes[0] < sizes[-1] else ""
    return f"among {whose}{fewest}{counted(sizes[-1], 'test image')}"


def too_few(scores: RetrievalScores) -> Iterator[str]:
    """Yield a warning if some owners have so few test images that they inflate the mean of all owners."""
    few = [name for name, own in scores.owners.items() if own.images <= max(RANKS)]
    others = [own.final["mean"].value for name, own in scores.owners.items() if name not in few]
    if few and (others or not scores.pooled):
        cause = f"at {listed(few, MOST_NAMED)}, a query searches at most {max(RANKS)} test images"
        rest = f"; the other owners have {percent(fmean(others))}" if others else ""
        yield f"the recall within owners is too high: {cause}, so the first {max(RANKS)} always hold its image{rest}"


def too_long(captions: int) -> str:
    """Return the sentence about captions that were cut off."""
    return f"the text encoder read only the start of {counted(captions, 'long caption')}"


def table(recalls: Recalls, images: str, model: str = "joint") -> Rows:
    """Return a row for each recall. images: the words for those that were searched."""
    rows = [(name, *_cells(recalls, key)) for name, key in zip(NAMES, RECALLS, strict=True)]
    return Rows(f"recall in % {images}", ("score", *_head(model)), rows, by="direction")


def details(scores: RetrievalScores, model: str, most: int) -> Iterator[Rows]:
    """Yield the tables of the recalls within owners."""
    if scores.pooled:
        yield table(scores.within_owners, within(scores), model)
    owners = scores.owners | {f"{name} (held out)": own for name, own in scores.held_out.items()}
    weakest = sorted(owners, key=lambda name: owners[name].final["mean"].value)
    rows = [(name, f"{owners[name].images:,}", *_cells(owners[name], "mean")) for name in weakest]
    if len(rows) > 1:
        yield Rows("mean recall in %", ("owner", "test images", *_head(model)), first_rows(rows, most))


def _head(model: str) -> tuple[str, ...]:
    return "zero-shot", "alone", f"{model} (95 % interval)"


def _cells(recalls: Recalls, key: str) -> tuple[str, ...]:
    return percent(recalls.zero_shot.get(key), ""), percent(recalls.alone.get(key), ""), with_span(recalls.final[key])
