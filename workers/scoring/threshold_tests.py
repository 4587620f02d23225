"""The histograms from which a run with `evaluate.thresholds: auto` chooses its thresholds, and tests them.

A fold's threshold is chosen as its candidate is (see `linear.folds`): on the two neighbouring folds, each scored by the
model that leaves out both. So the labels of a fold have no part in the threshold at which it is tested.
"""

from collections.abc import Iterator, Sequence

from quorate.data.splitting.owners import Owner
from quorate.learning.linear.folds import next_fold
from quorate.learning.method import Examples
from quorate.schemas.scores.histograms import Histogram
from quorate.schemas.scores.thresholds import ThresholdTest
from quorate.schemas.splits import FOLDS
from quorate.workers.scoring.owner_scores import Evaluation, Scored, joined
from quorate.workers.scoring.predictions import histograms
from quorate.workers.scoring.scorer import Scorer

COARSE = 32
"""Bins per unit in the histograms of folds. Those of the delivered model are finer, but all ten would be large."""


def of_owner(scorer: Scorer, examples: Examples, found: Evaluation) -> list[tuple[Scored | None, Scored | None]]:
    """Return the validation and the test images of the delivered model, and then those of each test fold."""
    owner, tests = found.owner, [turn.test for turn in found.turns[1:]]
    if not tests:  # there are no folds, or they only choose
        folds = [scorer.left_out(owner, examples, fold) for fold in range(len(owner.parts.folds))]
        return [(joined([found.val, *folds]), found.test)]
    of_folds = [(joined(list(_neighbours(scorer, owner, examples, fold))), tests[fold]) for fold in range(FOLDS)]
    return [(joined([found.val, *tests]), None), *of_folds]


def summed(owners: Sequence[Sequence[tuple[Scored | None, Scored | None]]]) -> tuple[ThresholdTest, ...]:
    """Return the histograms of all owners of a task together. owners: what `of_owner` has returned for each."""
    found = []
    for place in range(max(map(len, owners))):
        pairs = [own[place] for own in owners if place < len(own)]
        validation, test = (_histograms(joined(side), COARSE if place else None) for side in zip(*pairs, strict=True))
        found.append(ThresholdTest(validation=validation, test=test))
    return tuple(found)


def _neighbours(scorer: Scorer, owner: Owner, examples: Examples, fold: int) -> Iterator[Scored]:
    after, before = next_fold(fold), (fold - 1) % FOLDS
    yield scorer.left_out(owner, examples, after, (fold, after))
    yield scorer.left_out(owner, examples, before, (fold, before))


def _histograms(images: Scored | None, bins_per_unit: int | None) -> dict[int, Histogram]:
    return histograms(images.logits, images.y, bins_per_unit) if images else {}
