"""Noisy counts of right and wrong answers, which sites send in a private run, and the scores that follow from them."""

import operator
from collections.abc import Mapping, Sequence
from math import fsum, hypot, sqrt
from statistics import fmean
from typing import Annotated, Self

from pydantic import Field, model_validator

from quorate.schemas.base import Frozen, Label, Name
from quorate.schemas.scores.headline import BALANCED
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
Outcomes = tuple[NoisyCount, NoisyCount, NoisyCount, NoisyCount] | tuple[NoisyCount, NoisyCount]


class NoisyCounts(Frozen):
    """Of one site's test images. With privacy per group, each of a group's n images counts 1 / n.

    outcomes: how often neither model, only zero-shot, only the trained model, and both are right. Without
    zero-shot, how often the model is wrong and right.
    classes: for each class of the run, the wrong and the right answers; empty if the policy withholds them.
    noise: the standard deviation of each count's noise.
    is_balanced: the model has a rare class. Each class then has all the outcomes, and `outcomes` are their sums, whose
    noise is `noise`.
    """

    outcomes: Outcomes
    classes: tuple[Outcomes, ...] = ()
    noise: float = Field(gt=0, le=1e9)
    is_balanced: bool = Field(default=False, exclude_if=operator.not_)

    @model_validator(mode="after")
    def _check_classes(self) -> Self:
        width = len(self.outcomes) if self.is_balanced else 2
        if any(len(counts) != width for counts in self.classes):
            raise ValueError(f"each class needs {width} counts")
        return self

    def of_classes(self, places: Sequence[int]) -> "NoisyCounts":
        """Return the balanced counts of only these classes."""
        classes = tuple(self.classes[place] for place in places)
        outcomes = tuple(map(fsum, zip(*classes, strict=True)))
        noise = self.noise * sqrt(len(classes) / len(self.classes))
        return self.model_copy(update={"outcomes": outcomes, "classes": classes, "noise": noise})

    def of_class(self, place: int) -> "NoisyCounts":
        """Return the counts of one class."""
        sums = len(self.classes) if self.is_balanced else 1
        return NoisyCounts(outcomes=self.classes[place], noise=self.noise / sqrt(sums))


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

    @classmethod
    def mean(cls, shares: Sequence[Self]) -> Self:
        """Return the mean of independent shares, with the interval of Zou and Donner (Stat. Med. 27, 2008)."""
        value = fmean(share.value for share in shares)
        below = hypot(*(share.value - share.low for share in shares)) / len(shares)
        above = hypot(*(share.high - share.value for share in shares)) / len(shares)
        return cls(value=value, low=max(0, value - below), high=min(1, value + above))

    @property
    def is_telling(self) -> bool:
        """Whether the interval is narrow enough to show."""
        return self.high - self.low <= WIDEST


Scores = tuple[NoisyShare, NoisyShare | None, float]
"""The accuracy, that of zero-shot and the margin, as in `NoisyScores`."""


class NoisyScores(Frozen):
    """The scores over the test images of all sites that have sent noisy counts."""

    sites: tuple[Name, ...] = Field(description="that have sent counts")
    accuracy: NoisyShare
    zero_shot: NoisyShare | None = Field(description="null without a text tower")
    margin: float = Field(description="half of the 95 % interval of their difference, or of the accuracy alone")
    recall: dict[Label, NoisyShare] = Field({}, exclude_if=operator.not_, description="of each class")
    guessing: float | None = Field(None, exclude_if=operator.not_, description="1 / classes, in place of `zero_shot`")
    without_classes: tuple[Name, ...] = Field((), exclude_if=operator.not_, description="sites that `recall` lacks")
    is_balanced: bool = Field(
        default=False, exclude_if=operator.not_, description="the accuracies are means of the classes' recalls"
    )

    @classmethod
    def of(cls, counts: Mapping[str, NoisyCounts], classes: Sequence[str]) -> Self:
        """Add up the counts of one site or more. Without classes, the accuracies are never balanced."""
        by_class = {name: site for name, site in counts.items() if len(site.classes) == len(classes)}
        of_classes = [
            _scores([site.of_class(k) for site in by_class.values()]) for k in range(len(classes)) if by_class
        ]
        is_balanced = bool(of_classes) and all(site.is_balanced for site in by_class.values())
        accuracy, zero_shot, margin = _balanced(of_classes) if is_balanced else _scores(list(counts.values()))
        return cls(
            sites=tuple(sorted(counts)), accuracy=accuracy, zero_shot=zero_shot, margin=margin,
            recall={name: recall for name, (recall, _, _) in zip(classes, of_classes, strict=False)},
            guessing=1 / len(classes) if classes and not zero_shot else None,
            without_classes=tuple(sorted(counts.keys() - by_class.keys())), is_balanced=is_balanced,
        )  # fmt: skip

    @property
    def name(self) -> str:
        """What texts call `accuracy`."""
        return BALANCED if self.is_balanced else "accuracy"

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


def _scores(sites: Sequence[NoisyCounts]) -> Scores:
    has_zero_shot = all(len(site.outcomes) == 4 for site in sites)
    return _with_zero_shot(sites) if has_zero_shot else _without_zero_shot(sites)


def _balanced(classes: Sequence[Scores]) -> Scores:
    """A class whose count is lost in the noise has a huge margin, but two gains in recall differ by at most 2."""
    recalls, zero_shot, margins = zip(*classes, strict=True)
    margin = hypot(*(min(own, 2.0) for own in margins)) / len(classes)
    return NoisyShare.mean(recalls), NoisyShare.mean(zero_shot) if all(zero_shot) else None, margin


def _with_zero_shot(sites: Sequence[NoisyCounts]) -> Scores:
    neither, lost, gained, both = map(fsum, zip(*(site.outcomes for site in sites), strict=True))
    variance = fsum(site.noise**2 for site in sites)
    accuracy = NoisyShare.of(gained + both, neither + lost, 2 * variance)
    zero_shot = NoisyShare.of(lost + both, neither + gained, 2 * variance)
    of_noise = variance * (2 + 4 * (accuracy.value - zero_shot.value) ** 2)
    return accuracy, zero_shot, Z * sqrt(max(1.0, gained + lost) + of_noise) / max(1.0, neither + lost + gained + both)


def _without_zero_shot(sites: Sequence[NoisyCounts]) -> Scores:
    """The first half of any site's outcomes are the model's wrong answers."""
    wrong = fsum(count for site in sites for count in site.outcomes[: len(site.outcomes) // 2])
    right = fsum(count for site in sites for count in site.outcomes[len(site.outcomes) // 2 :])
    accuracy = NoisyShare.of(right, wrong, fsum(site.noise**2 * len(site.outcomes) / 2 for site in sites))
    return accuracy, None, (accuracy.high - accuracy.low) / 2
