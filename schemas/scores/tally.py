"""Turns counts into scores with 95 % intervals. Runs, sites and `evaluate` all count as `Predictions`, and end here.

The intervals assume that the images of a patient or another unit are all right or all wrong.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from math import sqrt
from statistics import fmean, harmonic_mean

from quorate.schemas.objective import THRESHOLD
from quorate.schemas.scores._scored import ScoresOfClass
from quorate.schemas.scores.class_scores import ClassScores, Predictions, class_scores, class_totals, pooled_histograms
from quorate.schemas.scores.histograms import Histogram
from quorate.schemas.scores.intervals import Estimate, auc_interval, effective_size, share_of
from quorate.schemas.scores.thresholds import Decisions


@dataclass(frozen=True)
class _Class:
    """own, others: how many independent images have the class, and lack it. mixed: the pairs of both in one unit.

    lacking: the images that lack it. decided: may cover fewer owners, because a threshold needs their histograms.
    """

    scores: ClassScores
    decided: Decisions
    histogram: Histogram
    own: float
    others: float
    mixed: float
    lacking: int

    def estimates(self, *, has_labels: bool) -> ScoresOfClass:
        found, auc = self.decided, self.scores.auc
        of_own = self.scores.images / self.own if self.own else 1.0
        of_others = self.lacking / self.others if self.others else 1.0
        taken = found.right + found.wrong
        of_taken = (found.right * of_own + found.wrong * of_others) / max(1, taken)  # as on the side they come from
        return ScoresOfClass(
            name=self.scores.name,
            images=self.scores.images,
            sensitivity=_share(found.right, found.own, of_own),
            specificity=_share(found.others - found.wrong, found.others, of_others),
            precision=_share(found.right, taken, of_taken),
            auc=auc_interval(auc or 0.0, self.own, self.others, self.auc_variance) if self.is_ranked else None,
            average_precision=_average_precision([self]),
            threshold=found.probability if has_labels else None,
            unknown=self.scores.unknown,
        )

    @property
    def is_ranked(self) -> bool:
        return self.scores.auc is not None and self.own > 0 and self.others > 0

    @cached_property
    def auc_variance(self) -> float:
        """DeLong's, for units (Obuchowski, Biometrics 53, 1997). It is 0 without a histogram."""
        of_own, of_others = self.histogram.spreads()
        together = min(self.mixed / (self.scores.images * self.lacking), 1 / sqrt(self.own * self.others))
        return of_own / self.own + of_others / self.others + 2 * together * sqrt(of_own * of_others)


@dataclass(frozen=True)
class Tally:
    """The counts of some owners. parts: of each, its predictions and how many pairs of its images are in one unit.

    auc_variance: with several labels, that of their mean AUC. It tells how far they go together.
    chosen: what the thresholds give, where these are others than the predictions were counted at.
    """

    names: Sequence[str]
    parts: Sequence[tuple[Predictions, float]]
    has_labels: bool = False
    auc_variance: float = 0.0
    chosen: Sequence[Decisions] = ()

    @cached_property
    def classes(self) -> tuple[ScoresOfClass, ...]:
        """The scores of each class; none without predictions."""
        return tuple(c.estimates(has_labels=self.has_labels) for c in self._classes)

    @property
    def commonest(self) -> float | None:
        """The accuracy of always naming the class with the most images."""
        most = max(class_totals(own for own, _ in self.parts)[0].values(), default=0)
        return most / self._images if most and not self.has_labels else None

    @property
    def balanced_accuracy(self) -> Estimate | None:
        """The mean sensitivity of the classes that have images."""
        if not (tested := [(c.decided.right / c.decided.own, c.own) for c in self._classes if c.own]):
            return None
        value = fmean(recall for recall, _ in tested)
        spread = fmean((recall * (1 - recall) + (recall - value) ** 2) / units for recall, units in tested)
        independent = len(tested) / self._dependence
        trials = independent * harmonic_mean([units for _, units in tested])
        return share_of(value, min(trials, effective_size(self._images, self._pairs)), spread / independent)

    @property
    def auc(self) -> Estimate | None:
        """The mean AUC between the means of the bounds, which allow for any dependence of the classes."""
        found = [c.auc for c in self.classes if c.auc]
        means = {name: fmean(getattr(auc, name) for auc in found) for name in Estimate.model_fields if found}
        return Estimate(**means) if means else None

    @property
    def mean_auc(self) -> Estimate | None:
        """The mean AUC of several labels, as if these were independent, or wider if its variance demands that."""
        ranked = self._ranked if self.has_labels else []
        return self.auc_around(fmean(c.scores.auc or 0.0 for c in ranked)) if ranked else None

    def auc_around(self, value: float, units: float = 0.0) -> Estimate:
        """A mean AUC with that interval. Without counts per class, half of so many independent images have a label."""
        sides = [(c.own, c.others) for c in self._ranked] or [(max(1.0, units / 2),) * 2]
        own, others = (len(sides) * harmonic_mean(side) for side in zip(*sides, strict=True))
        return auc_interval(min(1.0, value), own, others, self.auc_variance)

    def average_precision(self, variance: float) -> Estimate | None:
        """The mean over the labels that have an AUC. variance: its own, which only the single images show."""
        return _average_precision(self._ranked, variance)

    @property
    def _dependence(self) -> float:
        """The factor by which labels that go together raise the variance of a mean."""
        apart = sum(c.auc_variance / len(self._ranked) ** 2 for c in self._ranked) if self.has_labels else 0.0
        return max(1.0, self.auc_variance / apart) if apart else 1.0

    @cached_property
    def _ranked(self) -> list[_Class]:
        return [c for c in self._classes if c.is_ranked]

    @cached_property
    def _images(self) -> int:
        return sum(own.total for own, _ in self.parts)

    @cached_property
    def _pairs(self) -> float:
        return sum(pairs for _, pairs in self.parts)

    @cached_property
    def _classes(self) -> list[_Class]:
        predictions = [own for own, _ in self.parts]
        _, taken, right = class_totals(predictions)
        histograms = pooled_histograms(predictions)
        found = []
        for c, scores in enumerate(class_scores(self.names, predictions)):
            others = self._images - scores.images - scores.unknown
            decided = Decisions(THRESHOLD, scores.images, others, right[c], taken[c] - right[c])
            chosen = self.chosen[c] if self.chosen else decided
            if chosen.own + chosen.others or chosen.probability != THRESHOLD:  # one half needs no histograms
                decided = chosen
            pairs = sum(own.other_pairs.get(c, most - own.grouped_pairs.get(c, 0)) for own, most in self.parts)
            sizes = effective_size(scores.images, scores.grouped_pairs), effective_size(others, pairs)
            mixed = max(0.0, self._pairs - scores.grouped_pairs - pairs)
            found.append(_Class(scores, decided, histograms.get(c, Histogram()), *sizes, mixed, others))
        return found


def _share(hits: int, images: int, per_unit: float) -> Estimate | None:
    """per_unit: so many of the images are worth one independent image."""
    if images <= 0:
        return None
    return share_of(min(1.0, max(0.0, hits / images)), max(1.0, images / max(1.0, per_unit)))


def _average_precision(labels: Sequence[_Class], variance: float = 0.0) -> Estimate | None:
    """The mean of some labels, with the interval of a share, or a wider one if its variance demands that.

    Its trials are the images with a label (Boyd, Eng and Page, ECML 2013), or those without if they are fewer. The
    precision at a hit counts that hit, so with few hits the value is too high. The lower bound allows for that.
    """
    if not labels or not all(c.is_ranked and c.histogram.own and c.scores.average_precision for c in labels):
        return None
    trials = len(labels) * harmonic_mean([min(c.own, c.others) for c in labels])
    found = share_of(fmean(c.scores.average_precision or 0.0 for c in labels), trials, variance)
    lower = share_of(fmean(c.histogram.average_precision(of_others=True) or 0.0 for c in labels), trials, variance)
    return found.model_copy(update={"low": min(found.low, lower.low)})
