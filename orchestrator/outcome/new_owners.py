"""Warns of held-out owners to whom the training has done harm."""

from collections.abc import Iterator

from quorate.infra.terminal.formatting import listed, percent
from quorate.orchestrator.outcome.confidence_intervals import share_interval
from quorate.schemas.from_events.evaluations import Evaluations

MOST_NAMED = 3


def warnings(evaluations: Evaluations, version: int) -> Iterator[str]:
    """One warning that names them, if there are any. Several labels are judged by their AUC, and get none."""
    if evaluations.experiment.get("objective") == "multi_label":
        return
    share = evaluations.experiment.get("model", {}).get("zero_shot_for_visitors")
    if share and evaluations.held_out and not evaluations.zero_shot_share():
        yield "zero-shot only guesses on these classes, so the model for visitors is not mixed with it"
    harmed = [
        f"{owner} ({percent(accuracy)} against {percent(evaluations.zero_shot[owner])})"
        for owner, accuracy in evaluations.at(version).held_out.items()
        if _is_below_zero_shot(evaluations, version, owner, accuracy)
    ]
    if harmed:
        cure = "raise model.zero_shot_for_visitors" if share else "set model.zero_shot_for_visitors: 0.5"
        yield (
            f"the model is clearly worse than no training for the held-out {listed(harmed, MOST_NAMED)}; "
            f"for such a new owner, use quorate adapt, or with logistic or fedclip {cure}"
        )


def _is_below_zero_shot(evaluations: Evaluations, version: int, owner: str, accuracy: float) -> bool:
    """Whether zero-shot lies above the whole interval of the owner's accuracy, which counts patients and not images."""
    images = evaluations.examples.get(owner, 0.0)
    interval = share_interval(accuracy * images, images, evaluations.grouped_pairs(version, owner))
    return interval is not None and evaluations.zero_shot.get(owner, 0.0) > max(accuracy, interval.high)
