"""Noisy counts of right and wrong answers, which sites send in a private run, and the scores that follow from them."""

import operator
from collections.abc import Mapping, Sequence
from math import fsum, sqrt
from typing import Annotated, Self

from pydantic import Field

from quorate.schemas.base import Frozen, Label, Name
from quorate.schemas.scores.intervals import Estimate

Z = 1.96
"""Standard deviations in half of a 95 % interval."""
STEPS = 1000
"""An interval is searched in so many steps."""
HARDLY_EVER = 0.05
"""A class whose recall may be this low is not known to be found."""
RARELY = 0.2
"""A class with a lower recall counts as lost."""

WIDEST = 0.8
"""A share with a wider interval says nothing, and is not shown."""

NoisyCount = Annotated[float, Field(ge=-1e12, le=1e12)]


class NoisyCounts(Frozen):
    """Of one site's test images. With privacy per group, each of a group's n images counts 1 / n.

    outcomes: how often neither model, only zero-shot, only the trained model, and both are right. Without
    zero-shot, how often the model is wrong and right.
    classes: for each class of the run, the wrong and the right answers; empty if the policy withholds them.
    noise: the standard deviation of each count's noise.
    """

    outcomes: tuple[NoisyCount, NoisyCount, NoisyCount, NoisyCount] | tuple[NoisyCount, NoisyCount]
    classes: tuple[tuple[NoisyCount, NoisyCount], ...] = ()
    noise: float = Field(gt=0, le=1e9)


class NoisyShare(Estimate):
    """A share with a 95 % interval, which covers the choice of the test images and the noise."""

    @classmethod
    def of(cls, right: float, wrong: float, variance: float) -> Self:
        """Return Wilson's interval, widened by Fieller's method. variance: of the noise in each of the two counts."""
        right, wrong = max(right, 0.0), max(wrong, 0.0)
        total = right + wrong

        def fits(p: float) -> bool:
            return (right - p * total) ** 2 <= Z**2 * (total * p * (1 - p) + variance * (p**2 + (1 - p) ** 2))

        value = right / total if total else 0.5
        fitting = [value, *filter(fits, (step / STEPS for step in range(STEPS + 1)))]
        return cls(value=value, low=max(0, min(fitting) - 1 / STEPS), high=min(1, max(fitting) + 1 / STEPS))

    @property
    def is_telling(self) -> bool:
        """Whether the interval is narrow enough to show."""
        return self.high - self.low <= WIDEST


class NoisyScores(Frozen):
    """The scores over the test images of all sites that have sent noisy counts."""

    sites: tuple[Name, ...] = Field(description="that have sent counts")
    accuracy: NoisyShare
    zero_shot: NoisyShare | None = Field(description="null without a text tower")
    margin: float = Field(description="half of the 95 % interval of their difference, or of the accuracy alone")
    recall: dict[Label, NoisyShare] = Field({}, exclude_if=operator.not_, description="of each class")
    guessing: float | None = Field(None, exclude_if=operator.not_, description="1 / classes, in place of `zero_shot`")
    without_classes: tuple[Name, ...] = Field((), exclude_if=operator.not_, description="sites that `recall` lacks")

    @classmethod
    def of(cls, counts: Mapping[str, NoisyCounts], classes: Sequence[str]) -> Self:
        """Add up the counts of one site or more."""
        sites = list(counts.values())
        has_zero_shot = all(len(site.outcomes) == 4 for site in sites)
        accuracy, zero_shot, margin = _with_zero_shot(sites) if has_zero_shot else _without_zero_shot(sites)
        by_class = {name: site for name, site in counts.items() if len(site.classes) == len(classes)}
        return cls(
            sites=tuple(sorted(counts)), accuracy=accuracy, zero_shot=zero_shot, margin=margin,
            recall={name: _recall(list(by_class.values()), place) for place, name in enumerate(classes) if by_class},
            guessing=1 / len(classes) if classes and not has_zero_shot else None,
            without_classes=tuple(sorted(counts.keys() - by_class.keys())),
        )  # fmt: skip

    @property
    def gain(self) -> float | None:
        """The accuracy minus that of zero-shot, if there is one."""
        return self.accuracy.value - self.zero_shot.value if self.zero_shot else None

    @property
    def has_learned(self) -> bool:
        """Whether the model clearly beats zero-shot, or else guessing."""
        is_better = self.accuracy.low > (self.guessing or 0) if self.gain is None else self.gain > self.margin
        return is_better and self.accuracy.is_telling

    @property
    def unproven(self) -> list[str]:
        """The classes that the model may hardly ever find."""
        return [name for name, recall in self.recall.items() if recall.low <= HARDLY_EVER]

    @property
    def lost(self) -> list[str]:
        """The classes that it finds rarely, or perhaps never and clearly less than half of the time."""
        return [name for name, r in self.recall.items() if r.high < (1 / 2 if r.low <= HARDLY_EVER else RARELY)]


def _with_zero_shot(sites: Sequence[NoisyCounts]) -> tuple[NoisyShare, NoisyShare | None, float]:
    neither, lost, gained, both = map(fsum, zip(*(site.outcomes for site in sites), strict=True))
    variance = fsum(site.noise**2 for site in sites)
    accuracy = NoisyShare.of(gained + both, neither + lost, 2 * variance)
    zero_shot = NoisyShare.of(lost + both, neither + gained, 2 * variance)
    of_noise = variance * (2 + 4 * (accuracy.value - zero_shot.value) ** 2)
    return accuracy, zero_shot, Z * sqrt(max(1.0, gained + lost) + of_noise) / max(1.0, neither + lost + gained + both)


def _without_zero_shot(sites: Sequence[NoisyCounts]) -> tuple[NoisyShare, NoisyShare | None, float]:
    """The first half of any site's outcomes are the model's wrong answers."""
    wrong = fsum(count for site in sites for count in site.outcomes[: len(site.outcomes) // 2])
    right = fsum(count for site in sites for count in site.outcomes[len(site.outcomes) // 2 :])
    accuracy = NoisyShare.of(right, wrong, fsum(site.noise**2 * len(site.outcomes) / 2 for site in sites))
    return accuracy, None, (accuracy.high - accuracy.low) / 2


def _recall(sites: Sequence[NoisyCounts], place: int) -> NoisyShare:
    wrong, right = map(fsum, zip(*(site.classes[place] for site in sites), strict=True))
    return NoisyShare.of(right, wrong, fsum(site.noise**2 for site in sites))
