"""Whether a test is too small, and how many more random labels would make it large enough."""

from bisect import bisect_left
from dataclasses import dataclass
from math import ceil, sqrt

from quorate.schemas.advice import Command, Flag
from quorate.schemas.report import Report
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.intervals import Estimate
from quorate.schemas.scores.noisy import Z

MARGIN = 0.05
"""A test is large enough if half of its 95 % interval is at most this."""

STEP = 10
"""A number of labels is rounded up to a multiple of this, because it is only an estimate."""
MOST_STEPS = 10**12

_UNKNOWN = Estimate(value=0.5, low=0, high=1)


@dataclass(frozen=True)
class MoreLabels:
    """labels: how many to add in all, each of another patient. can_ask: `quorate label` takes such data."""

    labels: int
    can_ask: bool

    @property
    def finding(self) -> str:
        """The sentence, without a capital and a full stop."""
        return f"the test is too small: about {self.labels:,} more random labels would give ± {100 * MARGIN:.0f} points"

    def command(self, folder: str = "FOLDER", sites: int = 1) -> Command | None:
        """Return the command that asks for them, or for an equal share at each of so many sites."""
        return Command("label", folder, Flag("test", ceil(self.labels / max(1, sites)))) if self.can_ask else None


def lacking(report: Report) -> MoreLabels | None:
    """Return what the test of a run lacks, also if it has no images."""
    has_no_test = report.headline.unstated == "untested" and report.untested and report.untested.owners
    if has_no_test and report.objective == "single_label" and report.accuracy.mean is None:
        return more_labels(Headline(score=_UNKNOWN))
    return more_labels(report.headline, is_cross_validated=bool(report.cross_validated))


def more_labels(headline: Headline, *, is_cross_validated: bool = False) -> MoreLabels | None:
    """Return what a test lacks, or None if it is large enough, or if more images are not what its score needs.

    The interval says how much the images so far are worth, so it carries their patients. More labels do not lessen the
    noise in a count, so they must outweigh it. The score is assumed to lie halfway between its value and the bound
    nearer 50 %, because the score of a small test is often too good.

    is_cross_validated: folds stop testing when there are test images, so the images so far do not count.
    """
    score = _UNKNOWN if headline.unstated == "noise" else headline.score
    if score is None or headline.measure == "recall" or headline.is_balanced or (score.high - score.low) / 2 <= MARGIN:
        return None
    share = min(max(0.5, (score.value + score.low) / 2), (score.value + score.high) / 2)
    of_one = share * (1 - share)
    of_old = of_one if headline.is_noisy else of_one * headline.images / _trials(score)
    of_new = of_one if headline.measure == "accuracy" else of_one * headline.units / _trials(score)
    of_noise = headline.noise * (1 - 2 * of_one) if headline.is_noisy else 0
    old = 0 if is_cross_validated else headline.images

    def is_enough(steps: int) -> bool:
        new = STEP * steps
        return Z * sqrt(old * of_old + new * of_new + of_noise + Z**2 / 4) <= MARGIN * (old + new + Z**2)

    steps = bisect_left(range(MOST_STEPS), x=True, lo=1, key=is_enough)
    return MoreLabels(STEP * steps, can_ask=headline.measure == "accuracy")


def _trials(score: Estimate) -> float:
    """The number of independent trials for which Wilson's interval reaches as far as this one."""
    bound = max(score.low, score.high, key=lambda own: abs(own - score.value))
    return max(1.0, Z**2 * bound * (1 - bound) / (score.value - bound) ** 2)
