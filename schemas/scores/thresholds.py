"""Chooses above which probability an image gets a label, and counts what that gives on other images.

The counts come from the owners' histograms. A site with `min_count` or `per_class: false` sends none. With `auto` it
still trains, and the other sites choose. The report shows the delivered model's threshold, which is chosen on all
folds.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from quorate.schemas.base import Frozen
from quorate.schemas.scores.class_scores import ClassNumber, Threshold, _ratio
from quorate.schemas.scores.histograms import Histogram, edge_at, probability


class ThresholdTest(Frozen):
    """By class, the scores of the images that choose a threshold, and of those that test it.

    The first test of a run is that of the delivered model. With cross-validation, one for each fold follows.
    """

    validation: dict[ClassNumber, Histogram] = {}
    test: dict[ClassNumber, Histogram] = {}

    @classmethod
    def total(cls, parts: Iterable["ThresholdTest"]) -> "ThresholdTest":
        """Return the sum over several owners."""
        parts = list(parts)
        return cls.model_construct(
            validation=Histogram.totals(part.validation for part in parts),
            test=Histogram.totals(part.test for part in parts),
        )


@dataclass(frozen=True)
class Decisions:
    """What a threshold gives on the test images. own, others: those with the label, and those without it.

    right, wrong: how many of each get it.
    """

    probability: float
    own: int
    others: int
    right: int
    wrong: int

    @property
    def scores(self) -> Threshold:
        """The threshold as a report has it."""
        return Threshold(
            probability=self.probability,
            recall=_ratio(self.right, self.own),
            precision=_ratio(self.right, self.right + self.wrong),
            specificity=_ratio(self.others - self.wrong, self.others),
        )


def decisions(
    score: str, classes: int, tests: Sequence[ThresholdTest], earlier: Mapping[int, float] | None = None
) -> list[Decisions]:
    """Return those of each class. score: what a threshold maximises, as in `Histogram.best_edge`.

    A threshold that the validation images cannot choose is that of the `earlier` model, or else one half.
    """
    found, earlier = [], earlier or {}
    for c in range(classes):
        choosing = [test.validation.get(c, Histogram()) for test in tests]
        tested = [test.test.get(c, Histogram()) for test in tests]
        fallback = edge_at(earlier.get(c, 0.5), classes)
        edges = [images.best_edge(score, classes) if all(images.above()) else fallback for images in choosing]
        is_kept = c in earlier and not all(choosing[0].above())
        right, wrong = map(sum, zip(*map(Histogram.above, tested, edges, strict=True), strict=True))
        own, others = Histogram.total(tested).above()
        found.append(Decisions(earlier[c] if is_kept else probability(edges[0], classes), own, others, right, wrong))
    return found
