"""A comparison of runs, as `quorate compare --json` prints it. Accuracies are 0 to 1."""

import operator
from typing import Any, Literal

from pydantic import Field, NonNegativeInt

from quorate.schemas.base import Frozen, Name
from quorate.schemas.from_events.timeline import Status
from quorate.schemas.report import Accuracy
from quorate.schemas.scores.headline import Headline, Measure

Test = Literal["headline", "central_test"]
"""The images of a score: the test images of all owners, or the central test set."""

TESTS: tuple[Test, ...] = ("headline", "central_test")


class Estimate(Frozen):
    """The mean over seeds, with its two-sided 95 % confidence interval.

    That of a `Test` covers the seeds and the test images. Any other covers only the seeds, and needs at least two.
    """

    mean: float
    low: float | None = None
    high: float | None = None
    seeds: int = Field(ge=1, description="how many values, one per seed")


class ComparedRun(Frozen):
    """One run in the comparison. Accuracies are those of its last version."""

    run: Name
    group: str
    seed: NonNegativeInt
    status: Status
    version: NonNegativeInt
    headline: Headline = Field(Headline(), description="the score over the test images of all training owners")
    central_test: Headline | None = Field(None, description="the score on the central test set")
    zero_shot: Accuracy = Field(None, description="mean over the training owners, before any training")
    mean: Accuracy = Field(None, description="mean over the training owners")
    gain: float | None = Field(None, description="mean - zero_shot")
    worst: Accuracy = Field(None, description="lowest of the training owners")
    held_out: Accuracy = Field(None, description="mean over the held-out domains")
    bytes_up: NonNegativeInt
    bytes_down: NonNegativeInt
    seconds: float = Field(description="of the run's clock, from its start to its last version")
    virtual: bool = Field(description="whether that clock was virtual")


class SeedGroup(Frozen):
    """Runs that differ only in their seed, and had the same images.

    group: a letter. name: its method, and what tells it from other groups of that method.
    differs: the settings in which this group differs from the others, by path. estimates: those of `headline`,
    `central_test`, `mean`, `gain`, `worst` and `held_out` over the finished runs; a seed that ran twice counts once,
    with its mean. images: for the first two, the mean number of test images in a run.
    """

    group: str
    name: str
    method: str
    codec: str
    mode: str
    differs: dict[str, Any] = {}
    runs: tuple[Name, ...]
    estimates: dict[str, Estimate]
    images: dict[str, int] = {}


class Difference(Frozen):
    """The difference between two groups, over their common seeds. That of a `Test` needs the same test images."""

    group: str
    minus: str
    estimates: dict[str, Estimate]


class Comparison(Frozen):
    """The result of `quorate compare`."""

    runs: tuple[ComparedRun, ...]
    groups: tuple[SeedGroup, ...]
    differences: tuple[Difference, ...] = ()
    notes: tuple[str, ...] = Field(
        (), exclude_if=operator.not_, description="which runs lack owners or had other images"
    )
    by_auc: "Comparison | None" = Field(
        default=None, exclude_if=operator.not_, description="if all runs have AUCs: the same with those as accuracies"
    )
    by_recall: "Comparison | None" = Field(
        default=None, exclude_if=operator.not_, description="the same for the mean recalls of runs on captions"
    )

    @property
    def measure(self) -> Measure:
        """The name of the figures of `shown`."""
        return "AUC" if self.by_auc else "recall" if self.by_recall else "accuracy"

    @property
    def tests(self) -> list[Test]:
        """Those for which a group has a score. A central test set comes first, because it is the same for all."""
        return [test for test in reversed(TESTS) if any(test in group.estimates for group in self.groups)]

    @property
    def names(self) -> dict[str, str]:
        """The name of each group, by its letter."""
        return {group.group: group.name for group in self.groups}

    def difference(self, group: SeedGroup, test: Test) -> Estimate | None:
        """The paired difference between a group and the first one, if it has one."""
        return next((found.estimates.get(test) for found in self.differences if found.group == group.group), None)

    @property
    def shown(self) -> "Comparison":
        """The comparison in the measure of its runs."""
        return self.by_auc or self.by_recall or self
