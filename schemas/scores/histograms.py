"""Histograms of log-odds. Those of several owners add up, so they give scores that rank all images together."""

import math
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise
from typing import Annotated

from pydantic import Field

from quorate.schemas.base import Frozen

REACH = 12
"""The largest asinh(log-odds) that the bins tell apart: log-odds of 81,000."""

SUREST = 12.0
"""The largest log-odds of a threshold. Probabilities in float32 cannot tell much larger ones apart."""

ROC_CORNER = "roc_corner"
"""What `evaluate.thresholds: auto` chooses by (see `Histogram.best_edge`)."""

Bins = dict[Annotated[int, Field(ge=-(2**15), le=2**15)], Annotated[int, Field(gt=0, le=2**53)]]


def resolution(classes: int) -> int:
    """An image is in bin ceil(resolution * asinh(log-odds)). Many classes get wider bins, to keep messages small."""
    return min(1024, max(16, 4096 // classes))


class Histogram(Frozen):
    """The log-odds for one class, as numbers of images by bin. own: images of the class. others: the rest.

    An image for which the class is unknown is in neither.
    """

    own: Bins = {}
    others: Bins = {}

    @classmethod
    def total(cls, histograms: Iterable["Histogram"]) -> "Histogram":
        """The sum of histograms."""
        own, others = Counter[int](), Counter[int]()
        for histogram in histograms:
            own.update(histogram.own)
            others.update(histogram.others)
        return cls.model_construct(own=dict(own), others=dict(others))

    @classmethod
    def totals(cls, parts: Iterable[Mapping[int, "Histogram"]]) -> dict[int, "Histogram"]:
        """The sum for each class."""
        by_class = defaultdict[int, list[Histogram]](list)
        for part in parts:
            for c, histogram in part.items():
                by_class[c].append(histogram)
        return {c: cls.total(histograms) for c, histograms in by_class.items()}

    def above(self, edge: float = -math.inf) -> tuple[int, int]:
        """How many own and other images are in the bins above this one; by default all."""
        own, others = (sum(n for at, n in bins.items() if at > edge) for bins in (self.own, self.others))
        return own, others

    def auc(self) -> tuple[float, float] | None:
        """The area under the ROC curve and its largest possible error; None without a pair of images to compare.

        A pair in one bin counts as half right, so the error is at most half the share of such pairs.
        """
        pairs = math.prod(self.above())
        if not pairs:
            return None
        right_or_tied = sum(self.others.get(at, 0) * own for at, own, _ in self._from_the_top())
        tied = sum(n * self.others.get(at, 0) for at, n in self.own.items())
        return (2 * right_or_tied - tied) / (2 * pairs), tied / (2 * pairs)

    def spreads(self) -> tuple[float, float]:
        """The variances of the share of its pairs that are in the right order: for an own image, and for another."""
        if (found := self.auc()) is None:
            return 0.0, 0.0
        positives, negatives = self.above()
        of_own = of_others = 0.0
        for at, own, others in self._from_the_top():
            hits, misses = self.own.get(at, 0), self.others.get(at, 0)
            of_own += hits * (1 - (others - misses / 2) / negatives - found[0]) ** 2
            of_others += misses * ((own - hits / 2) / positives - found[0]) ** 2
        return of_own / positives, of_others / negatives

    def average_precision(self, *, of_others: bool = False) -> float | None:
        """As in scikit-learn, with the images of one bin tied; None without own images.

        of_others: no hit counts itself. One that ranks above all others then has the usual mean.
        """
        if not self.own:
            return None
        total = 0.0
        for at, own, others in self._from_the_top():
            taken = own + others - of_others
            total += self.own.get(at, 0) * ((own - of_others) / taken if taken else self.average_precision() or 0.0)
        return min(1.0, total / self.above()[0])

    def best_edge(self, score: str, classes: int) -> int:
        """The bin above which images should get the class. It lies midway between two bins with images.

        It maximises F1, or for `balanced_accuracy` and `auc` the mean of sensitivity and specificity. For ROC_CORNER it
        is the point of the ROC curve that is nearest to both being 1, which varies less if a class has few images.
        Of equal ones it is the nearest to 0, the edge of a probability of one half.
        """
        positives, negatives = self.above()
        if not positives or not negatives:
            return 0

        def value(own: int, others: int) -> float:
            if score == ROC_CORNER:
                return -math.hypot(1 - own / positives, others / negatives)
            if score in ("balanced_accuracy", "auc"):
                return own * negatives - others * positives
            return 2 * own / (positives + own + others)

        values = {0: value(*self.above(0))}
        for (upper, own, others), (lower, _, _) in pairwise(self._from_the_top()):
            values[(upper + lower) // 2] = value(own, others)
        usable = (edge for edge in values if -5 * SUREST <= _log_odds(edge, classes) <= SUREST)
        return max(usable, key=lambda edge: (values[edge], -abs(edge)))

    def _from_the_top(self) -> Iterator[tuple[int, int, int]]:
        """Each bin with images, the highest first, with the numbers of own and other images in it and above it."""
        own = others = 0
        for at in sorted(self.own.keys() | self.others.keys(), reverse=True):
            own += self.own.get(at, 0)
            others += self.others.get(at, 0)
            yield at, own, others


def probability(edge: int, classes: int) -> float:
    """The probability at the upper edge of a bin."""
    return 1 / (1 + math.exp(-_log_odds(edge, classes)))


def edge_at(threshold: float, classes: int) -> int:
    """The bin whose upper edge is nearest to a probability."""
    threshold = min(1 - 1e-15, max(1e-300, threshold))
    return round(resolution(classes) * math.asinh(math.log(threshold / (1 - threshold))))


def _log_odds(edge: int, classes: int) -> float:
    return math.sinh(max(-REACH, min(REACH, edge / resolution(classes))))
