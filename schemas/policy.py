"""What a site agrees to: the `policy` of its site.yaml."""

from collections.abc import Iterator
from typing import Literal, Self

from pydantic import Field, SerializerFunctionWrapHandler, model_serializer, model_validator

from quorate.schemas.base import Frozen, Shown
from quorate.schemas.migrations import sums
from quorate.schemas.privacy import unit_word

DELTA = 1e-5
RUN_EPSILON, BUDGET = 8.0, 16.0
"""The defaults at the level `noise`: the epsilon of one run, and that of all runs together."""
MASKS_MIN_COUNT = 5
"""The least `min_count` at the level `masks`."""
FEWEST_ADAM_STEPS = 3
"""At that level. A first step moves each number up or down by `lr`, and a weighted sum tells who went which way.

Three owners with 29 to 56 images trained FedCLIP's gate on `small`. After 1, 2 and 3 steps, the sum gave 98 to 99 %,
79 to 92 % and 70 to 89 % of an owner's signs. The sign of the sum alone gave 69 to 89 %. (One seed, CPU.)
"""

Level = Literal["noise", "masks", "none"]
"""How a site protects what leaves it, from the highest level to the lowest."""

WHAT_OTHERS_LEARN: dict[Level, str] = {
    "noise": "Others learn rough statistics of this site, but little about any one patient or image.",
    "masks": "Others see exact sums of three or more sites, which can show whether an image was used, and its label; "
    "a later run without this site reveals its sums. It needs an enrolment with a key holder.",
    "none": "The coordinator sees this site's own updates, which show whether an image was used, and its label.",
}
"""A sentence on each level for the owner, from the highest level to the lowest."""

_WHAT_LEAVES: dict[Level, str] = {
    "noise": "only differentially private numbers leave",
    "masks": "exact sums of three or more sites leave",
    "none": "this site's own updates leave",
}


class Policy(Frozen):
    """Which runs a site works for, and what it tells them. By default it sends only differentially private numbers.

    protection: what leaves the site: only differentially private numbers (`noise`), exact sums of three or more sites
    (`masks`), or its own updates (`none`). Without this key, `epsilon` chooses `noise`, and `masks` chooses `masks`.
    methods: the methods that a run may use; null allows all.
    backbones: the backbones that a run may use, each as a plugin, a name on the hub, `MODEL:TAG` or a path of weights.
    masks: refuse runs without `secure_aggregation`, or without the same owners in every sum.
    epsilon: with `noise`, the privacy budget of all runs together.
    run_epsilon: with `noise`, the largest epsilon that one run may have without asking the owner.
    delta: with `noise`, the largest delta that a run may use.
    unit: with `noise`, `auto` demands privacy per patient where the data name one, and else per image. `group` demands
    a patient for every image, and `image` also accepts runs that protect only single images.
    accounting: with `noise`, `sum` charges each run its whole epsilon, and adds these up. `exact` charges only what
    has left the site, and composes it exactly, so that more runs fit. `delta` then holds for all runs together,
    except that a run adds its own if the ledger lacks its noise. A policy with `epsilon` but without `protection` has
    `sum`, and the unit `image`.
    per_class: whether scores per class may leave. min_count: the smallest number of images that may be reported.
    With `masks` it is at least 5, and a class needs so many patients or images in training.
    approve: each experiment waits for `quorate approve`.
    share_own_model: a model of this site's images alone may go to other sites, and theirs are scored here.
    inner_blocks: whether runs may have `model.inner_blocks`, whose sums show more of the images. False also refuses
    `model.standardise` and preset `narrow`, which send the mean and the deviation of the site's features.
    cross_validation: whether runs may get sums for each fold. If not, or with a `min_count`, the site keeps its
    validation and test images out of the training, and the other sites cross-validate without it. With false, the site
    also refuses `cca`, which sums its validation images.
    """

    protection: Level | None = None
    methods: tuple[Shown, ...] | None = None
    backbones: tuple[Shown, ...] | None = None
    masks: bool = False
    epsilon: float | None = Field(default=BUDGET, gt=0)
    run_epsilon: float = Field(default=RUN_EPSILON, gt=0)
    delta: float = Field(default=DELTA, gt=0, le=0.1)
    unit: Literal["auto", "image", "group"] = "auto"
    accounting: Literal["sum", "exact"] = "exact"
    per_class: bool = True
    min_count: int = Field(default=1, ge=1)
    approve: bool = False
    share_own_model: bool = False
    inner_blocks: bool = True
    cross_validation: bool = True

    @model_validator(mode="before")
    @classmethod
    def _migrate(cls, values: object) -> object:
        values = sums.policy(values)
        return _with_level(values) if isinstance(values, dict) else values

    @model_validator(mode="after")
    def _check_level(self) -> Self:
        of_noise = (self.epsilon, self.run_epsilon, self.delta, self.unit, self.accounting)
        if self.level != "noise" and of_noise != (None, RUN_EPSILON, DELTA, "auto", "exact"):
            raise ValueError("`epsilon`, `run_epsilon`, `delta`, `unit` and `accounting` need `protection: noise`")
        if self.level == "none" and self.masks:
            raise ValueError("`masks: true` contradicts `protection: none`: delete one of them")
        if self.share_own_model and self.protection in ("noise", "masks"):
            raise ValueError("an own model has neither mask nor noise: leave out `share_own_model`")
        return self

    @model_serializer(mode="wrap")
    def _omit_defaults(self, serialise: SerializerFunctionWrapHandler) -> dict[str, object]:
        fields = type(self).model_fields
        return {key: value for key, value in serialise(self).items() if value != fields[key].default}

    @property
    def level(self) -> Level:
        """The level that the site enforces."""
        return self.protection or "noise"

    @property
    def is_chosen(self) -> bool:
        """Whether the owner has chosen the level."""
        return self.protection is not None

    @property
    def usual_epsilon(self) -> float:
        """The epsilon to propose for a run."""
        return min(RUN_EPSILON, self.run_epsilon, self.epsilon or RUN_EPSILON)

    @property
    def needs_masks(self) -> bool:
        """Whether only masked updates may leave."""
        return self.masks or self.level == "masks"

    @property
    def smallest_count(self) -> int:
        """The `min_count` that the site enforces."""
        return max(self.min_count, MASKS_MIN_COUNT) if self.level == "masks" else self.min_count

    @property
    def allows_all_counts(self) -> bool:
        """Whether any count may leave, however small it is, and also by class."""
        return self.per_class and self.smallest_count == 1

    @property
    def allows_folds(self) -> bool:
        """Whether sums of a fifth of the images may leave. They could be of fewer than `min_count`."""
        return self.cross_validation and self.smallest_count == 1

    def is_too_few(self, count: float) -> bool:
        """Whether a number of images is too small to be reported. Zero is not."""
        return 0 < count < self.smallest_count

    def lines(self, unit: str = "") -> list[str]:
        """The policy in a few short lines for its owner. unit: that of the site's images, in words."""
        rules = self._rules(unit or unit_word(self.unit))
        shared = ["a model of this site's images alone may go to other sites"] if self.share_own_model else []
        return [f"protection {self.level}, so {_WHAT_LEAVES[self.level]}", *rules, *shared]

    def _rules(self, unit: str) -> Iterator[str]:
        for name, allowed in (("methods", self.methods), ("backbones", self.backbones)):
            if allowed is not None:
                yield f"{name}: {', '.join(allowed) or 'none'}"
        if not self.inner_blocks:
            yield "no run with model.inner_blocks or model.standardise"
        if not self.cross_validation:
            yield "no cross-validation: validation and test images stay out of the training"
        if self.needs_masks:
            yield "only masked updates leave"
        if self.epsilon:
            whose = "together" if self.accounting == "exact" else "each"
            yield f"all runs spend epsilon {self.epsilon:g} per {unit} at most, with delta {self.delta:g} {whose}"
        if self.run_epsilon != RUN_EPSILON:
            yield f"a run above epsilon {self.run_epsilon:g} waits for `quorate approve`"
        if not self.per_class:
            yield "no scores per class leave"
        if self.smallest_count > 1:
            yield f"no count below {self.smallest_count} images leaves"
        if self.approve:
            yield "each experiment waits for `quorate approve`"


def _with_level(values: dict[str, object]) -> dict[str, object]:
    """The written keys, with the level that they imply and with its defaults."""
    unset = [key for key in ("protection", "epsilon") if values.get(key) is None]
    values = {key: value for key, value in values.items() if key not in unset}
    if "protection" not in values and "epsilon" in values:
        return {"protection": "noise", "accounting": "sum", "unit": "image"} | values
    if values.get("masks") is True:
        values.setdefault("protection", "masks")
    return values if values.get("protection", "noise") == "noise" else {"epsilon": None} | values
