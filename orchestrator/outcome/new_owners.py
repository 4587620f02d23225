"""Warns of held-out owners to whom the training has done harm, or whose scores say little."""

from collections.abc import Iterator

from quorate.infra.terminal.formatting import counted, listed, percent
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.retrieval import retrieval_at
from quorate.schemas.scores.central_test import CENTRAL_TEST
from quorate.schemas.scores.intervals import effective_size, share_interval
from quorate.schemas.scores.overall import FEWEST_OF_OWNER

MOST_NAMED = 3
_HARMED = "the model is clearly worse than no training for the held-out {}; for such a new owner, {}"


def warnings(evaluations: Evaluations, version: int) -> Iterator[str]:
    """A warning for each kind of trouble. Several labels are judged by their AUC, and get none."""
    if evaluations.objective == "multi_label":
        return
    yield from _unsure_scores(evaluations, version)
    if evaluations.objective == "captions":
        yield from _lower_recalls(evaluations, version)
        return
    share = evaluations.experiment.get("model", {}).get("zero_shot_for_visitors", 0.0)
    harmed = [
        f"{owner} ({percent(accuracy)} against {percent(evaluations.zero_shot[owner])})"
        for owner, accuracy in evaluations.at(version).held_out.items()
        if owner != CENTRAL_TEST and _is_below_zero_shot(evaluations, version, owner, accuracy)
    ]
    if harmed:
        mixing = "raise model.zero_shot_for_visitors" if share else "set model.zero_shot_for_visitors: 0.5"
        would_help = evaluations.zero_shot_share(version) == share and not evaluations.experiment.get("privacy")
        cure = "use quorate adapt" + (f", or with logistic or fedclip {mixing}" if would_help else "")
        yield _HARMED.format(listed(harmed, MOST_NAMED), cure)


def _lower_recalls(evaluations: Evaluations, version: int) -> Iterator[str]:
    found = retrieval_at(evaluations, version)
    harmed = [
        f"{owner} (mean recall {percent(own.final['mean'].value)} against {percent(own.zero_shot['mean'])})"
        for owner, own in (found.held_out.items() if found else ())
        if owner != CENTRAL_TEST and own.zero_shot.get("mean", 0.0) > own.final["mean"].high
    ]
    if harmed:
        yield _HARMED.format(listed(harmed, MOST_NAMED), "start a new run in which it takes part")


def _unsure_scores(evaluations: Evaluations, version: int) -> Iterator[str]:
    scored, facts = evaluations.at(version).held_out, evaluations.facts.get(version, {})
    images = {owner: int(evaluations.examples.get(owner, 0)) for owner in scored}
    if few := [f"{owner} ({counted(n, 'image')})" for owner, n in images.items() if 0 < n < FEWEST_OF_OWNER]:
        yield f"too few images for a reliable score at the held-out {listed(few, MOST_NAMED)}"
    if left := sorted(owner for owner in evaluations.held_out - scored.keys() if "accuracy" in facts.get(owner, {})):
        yield f"no score at the held-out {listed(left, MOST_NAMED)}: the lowered share of zero-shot was not tried"


def _is_below_zero_shot(evaluations: Evaluations, version: int, owner: str, accuracy: float) -> bool:
    """Whether zero-shot lies above the whole interval of the owner's accuracy, which counts patients and not images."""
    images, pairs = evaluations.examples.get(owner, 0.0), evaluations.grouped_pairs(version, owner)
    interval = (
        share_interval(accuracy * images, images, pairs) if effective_size(images, pairs) >= FEWEST_OF_OWNER else None
    )
    return interval is not None and evaluations.zero_shot.get(owner, 0.0) > max(accuracy, interval.high)
