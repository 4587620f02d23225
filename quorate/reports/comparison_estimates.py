"""The means of groups of runs, their paired differences, and the 95 % intervals of both.

Two things make a score over all test images uncertain. One is the seed, which draws the owners, the split and the
training. Student's t over the seeds covers that. The other is the sample of images, which all seeds share, so more
seeds cannot average it away. The runs' own intervals cover that. The two margins add up as independent ones do
(Zou and Donner, Statistics in Medicine 27, 2008).

A run does not record which images it got right. So the second margin of a difference takes the errors of two methods
as independent (Newcombe, Statistics in Medicine 17, 1998). It is too wide if they err on the same images.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from math import hypot, sqrt
from statistics import fmean
from typing import NamedTuple

from quorate.orchestrator.outcome.confidence_intervals import mean_interval
from quorate.schemas.from_events._image_sets import ImageSet
from quorate.schemas.from_events.comparison import TESTS, ComparedRun, Estimate, Test
from quorate.schemas.scores.headline import Headline

OF_OWNERS = ("mean", "gain", "worst", "held_out")
"""The figures whose intervals cover only the seeds."""


class Score(NamedTuple):
    """A score or a difference with one seed, and the margins that its test images leave below and above it."""

    value: float
    below: float
    above: float

    def minus(self, other: "Score") -> "Score":
        """The difference between two scores."""
        return Score(self.value - other.value, hypot(self.below, other.above), hypot(self.above, other.below))


@dataclass(frozen=True)
class Sample:
    """A run's figures, and the images that they are about.

    is_pooled: its recall has searched the images of all owners together, which is harder than those of each.
    """

    line: ComparedRun
    images: ImageSet
    is_pooled: bool

    def result(self, test: Test) -> Headline:
        """Its score in a test, or why it has none."""
        return getattr(self.line, test) or Headline()

    def is_comparable(self, other: "Sample", test: Test) -> bool:
        """Whether both runs have a score on the same images."""
        ours = self.result(test)
        theirs = other.result(test)
        if not (ours.score and theirs.score and (ours.images == theirs.images or ours.is_noisy or theirs.is_noisy)):
            return False
        if test == "central_test":
            return self.images.has_same_held_out(other.images)
        return self.is_pooled == other.is_pooled and not self.images.has_other_test(other.images)


BySeed = Mapping[int, Sequence[Sample]]


def estimates(runs: Sequence[Sample]) -> dict[str, Estimate]:
    """Return the means of a group's finished runs. Runs with the same seed count once, with their mean."""
    found: dict[str, Estimate] = {}
    for test in TESTS:
        if seeds := _scored(runs, test):
            scores = [_score(own, test) for own in seeds.values()]
            found[test] = over_seeds(scores, _shared(seeds, test), lowest=0.0)
    figures = {figure: _figure(runs, figure) for figure in OF_OWNERS}
    return found | {figure: mean_interval(list(seeds.values())) for figure, seeds in figures.items() if seeds}


def differences(runs: Sequence[Sample], minus: Sequence[Sample]) -> dict[str, Estimate]:
    """Return the differences between two groups, paired by seed. That removes what a seed does to both."""
    found: dict[str, Estimate] = {}
    for test in TESTS:
        other = _scored(minus, test)
        common = {seed: own for seed, own in _scored(runs, test).items() if seed in other}
        if seeds := {seed: own for seed, own in common.items() if own[0].is_comparable(other[seed][0], test)}:
            scores = [_score(own, test).minus(_score(other[seed], test)) for seed, own in seeds.items()]
            found[test] = over_seeds(scores, _shared(seeds, test), lowest=-1.0)
    for figure in OF_OWNERS:
        theirs = _figure(minus, figure)
        paired = [value - theirs[seed] for seed, value in _figure(runs, figure).items() if seed in theirs]
        if len(paired) > 1:
            found[figure] = mean_interval(paired)
    return found


def image_counts(runs: Sequence[Sample]) -> dict[str, int]:
    """Return for each test the mean number of images with which a seed is scored."""
    counts = {test: [own[0].result(test).images for own in _scored(runs, test).values()] for test in TESTS}
    return {test: round(fmean(own)) for test, own in counts.items() if own}


def over_seeds(scores: Sequence[Score], shared: float, lowest: float) -> Estimate:
    """Return the mean of the seeds' scores, and its interval between `lowest` and 1.

    shared: the part of one test's variance that all seeds have in common. It is 1 if they have the same test images.
    If each draws n of N images, it is n / N, which is the variance of a test on all N.
    """
    values, below, above = zip(*scores, strict=True)
    seeds = mean_interval(values)
    margin = 0.0 if seeds.high is None else seeds.high - seeds.mean
    part = sqrt(min(1.0, max(shared, 1 / len(scores))))  # k seeds have tested at most k n images
    low = max(lowest, seeds.mean - hypot(margin, part * fmean(below)))
    high = min(1.0, seeds.mean + hypot(margin, part * fmean(above)))
    return Estimate(mean=seeds.mean, low=low, high=high, seeds=len(scores))


def _shared(seeds: BySeed, test: Test) -> float:
    """Only digests show that each seed has drawn other test images."""
    images = [own[0].images for own in seeds.values()]
    if test == "central_test" or len({own.test_digest for own in images}) < len(images):
        return 1.0
    return fmean(own.test_count / max(1, own.testable_count) for own in images)


def _finished(runs: Iterable[Sample]) -> BySeed:
    seeds: dict[int, list[Sample]] = {}
    for run in runs:
        if run.line.status == "finished":
            seeds.setdefault(run.line.seed, []).append(run)
    return seeds


def _scored(runs: Iterable[Sample], test: Test) -> BySeed:
    return _finished(run for run in runs if run.result(test).score)


def _score(runs: Iterable[Sample], test: Test) -> Score:
    scores = (score for run in runs if (score := run.result(test).score))
    parts = ((score.value, score.value - score.low, score.high - score.value) for score in scores)
    return Score(*map(fmean, zip(*parts, strict=True)))


def _figure(runs: Iterable[Sample], figure: str) -> dict[int, float]:
    known = _finished(run for run in runs if getattr(run.line, figure) is not None)
    return {seed: fmean(getattr(run.line, figure) for run in own) for seed, own in known.items()}
