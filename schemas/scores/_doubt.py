"""How far a model can be trusted: its temperature, and when it calls an image unfamiliar or is unsure of it.

Owners send sums over fixed grids, so one evaluation suffices, and the sums of all owners add up. docs/predict.md
explains their use.

The images of a patient or other group, and copies, form a unit. Units are independent; images are not. So whatever
allows for chance counts how many independent images there are, from the pairs of images in one unit (`effective_size`).

That count assumes that the images of a unit are all right or all wrong. If they differ much, a run corrects and warns
less than it could. A patient whom separate sites share counts once at each. Thresholds of classes are chosen on
uncalibrated probabilities, so a model that has them gets no temperature.
"""

import math
import operator
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from typing import Annotated, Self

from pydantic import Field, model_validator

from quorate.schemas.base import Frozen, Name
from quorate.schemas.scores.class_scores import Share
from quorate.schemas.scores.intervals import effective_size

TEMPERATURES = tuple(2 ** (step / 3) for step in range(-6, 13))
"""From a quarter to 16."""
UNCHANGED = TEMPERATURES.index(1.0)

BINS_PER_DOUBLING, LAST_BIN = 16, 160
"""A distance or a margin x is in bin floor(16 log2 x), from -160 to 160."""

FALSE_FLAGS = 0.015
"""The share of new images like the validation images that may be called unfamiliar. N of these allow 1 / (N + 1)."""
FEWEST_DISTANCES = 10
"""Of different units."""

CERTAINTY = 0.9
"""How sure it is that a promised error rate holds."""
FIRST_SHARE = 0.25
"""A model promises nothing unless it can answer this share of the images."""

WIDEST_MARGIN = 80
"""After the temperature. Beyond it the second probability is zero in float32, so flags cannot tell margins apart."""

MOST_IMAGES = 10**8

Images = Annotated[int, Field(ge=0, le=MOST_IMAGES)]
Pairs = Annotated[int, Field(ge=0, le=MOST_IMAGES**2)]
Bins = dict[Annotated[int, Field(ge=-LAST_BIN, le=LAST_BIN)], Images]
ErrorRate = Annotated[float, Field(gt=0, lt=1)]


def lower_edge(number: int) -> float:
    """The least value in a bin."""
    return 0.0 if number <= -LAST_BIN else float(2 ** (number / BINS_PER_DOUBLING))


def added(histograms: Iterable[Bins]) -> Bins:
    """The sum of histograms. It is a valid one itself, whatever workers have sent."""
    total = Counter[int]()
    for bins in histograms:
        total.update(bins)
    return {number: min(count, MOST_IMAGES) for number, count in sorted(total.items())}


def count_from(bins: Bins, first: int) -> int:
    """The images in this bin and above."""
    return sum(count for number, count in bins.items() if number >= first)


class Confidence(Frozen):
    """sums: for each of TEMPERATURES, the sum over some images of the probability of the likeliest class.

    grouped_pairs: pairs of images in one unit. A pair of images of two owners counts for one of the owners.
    """

    images: Images
    right: Images
    sums: tuple[Annotated[float, Field(ge=0)], ...] = Field(min_length=len(TEMPERATURES), max_length=len(TEMPERATURES))
    grouped_pairs: Pairs = Field(default=0, exclude_if=operator.not_)

    @model_validator(mode="after")
    def _check_sizes(self) -> Self:
        if max(self.right, *self.sums) > self.images:
            raise ValueError("a sum is larger than the number of images")
        return self

    @classmethod
    def total(cls, parts: Sequence["Confidence"]) -> "Confidence":
        """The sum of those of several owners."""
        sums = tuple(math.fsum(part.sums[at] for part in parts) for at in range(len(TEMPERATURES)))
        return cls.model_construct(
            images=sum(p.images for p in parts),
            right=sum(p.right for p in parts),
            sums=sums,
            grouped_pairs=sum(p.grouped_pairs for p in parts),
        )

    def temperature(self, prior: float = 1.0) -> float:
        """The one at which the model is as confident of these images as it is right, as far as that is not chance.

        A gap within one standard error of the accuracy stays, and a large one is closed (the James-Stein estimate).
        prior: the temperature at which that gap is measured, and which stays if it is chance.
        """
        if not self.images:
            return 1.0
        means = [total / self.images for total in self.sums]
        gap, units = self.right / self.images - self.mean(prior), effective_size(self.images, self.grouped_pairs)
        share = (self.right * (units / self.images) + 1) / (units + 2)
        variance = share * (1 - share) / units
        if gap**2 <= variance:
            return prior
        wanted = self.mean(prior) + gap - variance / gap
        for (colder, high), (warmer, low) in pairwise(zip(TEMPERATURES, means, strict=True)):
            if low < wanted <= high:
                return round(float(colder * (warmer / colder) ** ((high - wanted) / (high - low))), 3)
        return TEMPERATURES[0] if wanted > means[UNCHANGED] else TEMPERATURES[-1]

    def mean(self, temperature: float) -> float:
        """The mean confidence at a temperature between the first and the last."""
        at = min(len(TEMPERATURES) - 2, sum(t <= temperature for t in TEMPERATURES) - 1)
        way = math.log(temperature / TEMPERATURES[at], TEMPERATURES[at + 1] / TEMPERATURES[at])
        return min(1.0, ((1 - way) * self.sums[at] + way * self.sums[at + 1]) / self.images)


class Margins(Frozen):
    """Right and wrong answers by their margin: the largest logit minus the second. No temperature changes its order."""

    right: Bins = {}
    wrong: Bins = {}

    @classmethod
    def total(cls, parts: Sequence["Margins"]) -> "Margins":
        """The sum of those of several owners."""
        return cls.model_construct(right=added(p.right for p in parts), wrong=added(p.wrong for p in parts))

    def answered(self, first: int = -LAST_BIN) -> int:
        """The images in this bin and above."""
        return count_from(self.right, first) + count_from(self.wrong, first)

    def first_sure_bin(self, error_rate: float, highest: int = LAST_BIN) -> int | None:
        """The lowest bin from which on these independent images prove the error rate; None if there is none.

        Thresholds are tested in a fixed order, from strict to lax, up to the first that fails. So the tests together
        err no more often than one. highest: the strictest threshold that can be used.
        """
        enough = max(fewest_images(error_rate), FIRST_SHARE * self.answered())
        found = None
        for first in sorted({min(number, highest) for number in (*self.right, *self.wrong)}, reverse=True):
            if (answered := self.answered(first)) < enough:
                continue
            if _chance_of_so_few(count_from(self.wrong, first), answered, error_rate) > 1 - CERTAINTY:
                break
            found = first
        return found


def fewest_images(error_rate: float) -> int:
    """How many images prove an error rate if all are right."""
    return math.ceil(math.log(1 - CERTAINTY) / math.log1p(-error_rate))


def _chance_of_so_few(errors: int, images: int, rate: float) -> float:
    """The binomial probability of at most so many errors, or 1 if they are not fewer than expected."""
    if errors >= images * rate:
        return 1.0
    ways = math.lgamma(images + 1) - math.lgamma(errors + 1) - math.lgamma(images - errors + 1)
    term, total = math.exp(ways + errors * math.log(rate) + (images - errors) * math.log1p(-rate)), 0.0
    while term > 1e-12 * total:
        total += term
        term *= errors / (images - errors + 1) * (1 - rate) / rate
        errors -= 1
    return total


def first_unfamiliar_bin(distances: Bins, grouped_pairs: int = 0, repeats: int = 0) -> int | None:
    """The bin from which on an image is unfamiliar, by the distances of the validation images; None for too few.

    grouped_pairs, repeats: of these images, as in `Confidence` and `PooledDoubt`.
    """
    images = sum(distances.values())
    if images - repeats < FEWEST_DISTANCES:
        return None
    units = effective_size(images, grouped_pairs)
    beyond = max(0, math.floor(FALSE_FLAGS * (units + 1)) - 1) * images / units
    return min(number + 1 for number in distances if count_from(distances, number + 1) <= beyond)


class PooledDoubt(Frozen):
    """Sums over all clients of a task.

    distances, test_distances: of the validation and the test images from the training images, if the model has them.
    certifying: with `evaluate.error_rate`, one image of each group that is set aside for it.
    repeats: the validation images besides the first of each unit.
    folds: with cross-validation, these choose the temperature in place of `validation`, which is only the first fold.
    """

    validation: Confidence
    folds: Confidence | None = Field(default=None, exclude_if=operator.not_)
    test: Confidence
    distances: Bins = {}
    test_distances: Bins = {}
    certifying: Margins = Margins()
    repeats: Images = Field(default=0, exclude_if=operator.not_)

    @model_validator(mode="after")
    def _check_repeats(self) -> Self:
        if self.repeats > self.validation.images:
            raise ValueError("there are more repeats than validation images")
        return self


class Doubt(Frozen):
    """What a model needs for its probabilities and its flags.

    temperature: divides the logits. calibrating: the validation images that have chosen it.
    unfamiliar_from: the least distance of an unfamiliar image.
    error_rate: the one to keep. first_sure_bin: the lowest bin of margins in which it holds; None if there is none.
    certifying: the number of images that decide this. Their margins would show which they are, so none is kept.
    left_out: the number of owners without such images. No promise holds for their images.
    """

    temperature: float = Field(default=1.0, ge=TEMPERATURES[0], le=TEMPERATURES[-1])
    calibrating: int = Field(default=0, ge=0, exclude_if=operator.not_)
    unfamiliar_from: float | None = Field(default=None, ge=0, exclude_if=lambda value: value is None)
    error_rate: ErrorRate | None = Field(default=None, exclude_if=operator.not_)
    first_sure_bin: int | None = Field(default=None, ge=-LAST_BIN, le=LAST_BIN, exclude_if=lambda value: value is None)
    certifying: int = Field(default=0, ge=0, exclude_if=operator.not_)
    left_out: int = Field(default=0, ge=0, exclude_if=operator.not_)

    def certified(self, error_rate: float, margins: Margins) -> Self:
        """The same with the promise that these answers allow."""
        highest = math.floor(BINS_PER_DOUBLING * math.log2(WIDEST_MARGIN * self.temperature))
        promise = {"error_rate": error_rate, "first_sure_bin": margins.first_sure_bin(error_rate, highest)}
        return self.model_copy(update=promise | {"certifying": margins.answered()})

    @property
    def least_margin(self) -> float | None:
        """The least margin of a sure answer: infinite if the error rate cannot be kept, and None without a rate."""
        if self.error_rate is None:
            return None
        first = self.first_sure_bin
        return math.inf if first is None else lower_edge(first)

    @property
    def why_no_promise(self) -> str:
        """Why the model is unsure of every image; empty if it is not."""
        if self.error_rate is None or self.least_margin != math.inf:
            return ""
        has, needs, rate = self.certifying, fewest_images(self.error_rate), f"{100 * self.error_rate:g} %"
        if has < needs:
            return f"an error rate of {rate} needs {needs} or more independent images to certify it, and {has} came"
        return f"the {has} images that were set aside do not prove an error rate of {rate}"


class Answered(Frozen):
    """An owner's test images, those of them that the model is sure of, and the wrong ones among these."""

    images: int
    answered: int
    wrong: int


class Reliability(Frozen):
    """The calibration and the flags of a version, on the test images of the owners that have reported them."""

    images: int = Field(description="number of test images")
    grouped_pairs: int = Field(
        0, ge=0, exclude_if=operator.not_, description="pairs of them that belong to one group, or are copies"
    )
    accuracy: Share | None = Field(description="on these images")
    confidence: Share | None = Field(description="mean probability of the likeliest class on these images")
    uncalibrated: Share | None = Field(description="the same without the temperature")
    temperature: float = Field(description="what the logits are divided by; chosen on the validation images")
    unfamiliar: Share | None = Field(description="share of these images that is flagged; null without that flag")
    error_rate: ErrorRate | None = Field(None, description="`evaluate.error_rate`")
    certifying: int = Field(0, description="number of independent images that certify the error rate")
    left_out: tuple[Name, ...] = Field((), description="owners that have sent nothing to certify it")
    no_promise: str = Field("", description="why the model is unsure of every image")
    answers: Mapping[Name, Answered] = Field({}, description="with an error rate: per owner, on its test images")
