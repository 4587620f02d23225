"""Differential privacy and secure aggregation (docs/privacy.md): their settings, messages and results."""

import operator
from collections.abc import Mapping
from math import ceil
from typing import Annotated, Any, Literal, Self

from pydantic import Field, NonNegativeInt, StringConstraints, model_validator

from quorate.schemas.base import Frozen, Name
from quorate.schemas.migrations import experiments
from quorate.schemas.protocol import WIRE

Hex32 = Annotated[str, StringConstraints(pattern=r"^[0-9a-f]{64}$")]
"""32 bytes in hexadecimal digits."""

Unit = Annotated[Literal["auto", "client", "image", "group"], Field(exclude_if=lambda unit: unit == "client")]
"""What differential privacy hides."""

MIN_CLIP, MAX_CLIP = 1e-9, 1e9
UNIT_CLIP = 0.4
"""The default clipping norm for the gradient of an image or a group."""
MAX_PARTICIPATIONS = 100_000
MAX_SUMMANDS = 1500
"""The most masked updates in one sum. Together with the noise they fit into 32 bits."""
MAX_IN_FLIGHT = 1000
"""The most owners that a run with masks asks at a time."""
MASKS_FROM = 3
"""The fewest owners that masks can hide. Of a sum of two, each could work out the other's update."""
LEVELS = 2**20
"""The masked integer for the largest value of an update. The other 11 bits leave room for the sum and its noise."""
MAX_LENGTH = 2**28
"""The most numbers in a masked update: 1 GiB in 32 bits."""

Bits = Annotated[Literal[32, 64], Field(exclude_if=lambda bits: bits == 32)]
"""The width of masked integers."""
WIDTH = "masked_width"
"""The server tensor with the bits of the masked integers, in each version whose updates need more than 32."""
NOISY_UPDATES = "All that they hold of the images is clipped, and has noise."
"""What the updates of a method with noisy steps hold."""
SPLIT_NUMBERS = (
    "splits its masked numbers into parts, whose sums can show the coordinator each owner's statistics, such as its "
    "mean feature"
)
"""The warning of a stored run that has summed wide numbers in parts of 32 bits."""


def unit_word(unit: str) -> str:
    """What sentences call a unit of privacy."""
    return {"client": "owner", "auto": "patient or image"}.get(unit, unit)


class AdaptiveClip(Frozen):
    """The clipping norm follows a quantile of the updates' norms (Andrew et al., arXiv 1905.03871).

    quantile: the share of updates that should need no clipping. lr: how fast the norm follows.
    budget_share: the part of the budget that pays for counting these updates.
    """

    quantile: float = Field(default=0.5, gt=0, lt=1)
    lr: float = Field(default=0.2, gt=0, le=1)
    budget_share: float = Field(default=0.05, ge=0.001, le=0.5)


class Privacy(Frozen):
    """Differential privacy.

    epsilon: the privacy budget of each unit for the whole run. A smaller one protects more, and costs more accuracy.
    delta: the slack of the guarantee. Keep it well below one divided by the number of units.
    unit: what is hidden: one `image`, one `group` such as a patient, or all training images of an owner (`client`).
    `auto` is the patient where the data name one, and else the image. Except with `client`, `clip` (0.4) bounds a
    unit's gradient, and `participations` is `rounds.versions`.
    clip: the L2 norm to which a longer update is scaled down. The noise is proportional to it, so choose a little less
    than a typical update's norm. Prefer a small adapter, because every number gets the same noise.
    participations: the most updates that are aggregated per owner. Choose about `versions * quorum` / owners. The noise
    grows with its square root, and halves if the quorum doubles. An owner that has used them up is not asked again, and
    the run ends when fewer than `rounds.floor` owners remain.
    noise_multiplier: the noise's standard deviation divided by `clip`; null is the least that allows `participations`.
    adaptive_clip: lets the norm change, starting from `clip`; null keeps it. It needs dozens of owners and versions.
    """

    epsilon: float = Field(ge=0.01, le=10_000)
    delta: float = Field(default=1e-5, ge=1e-15, le=0.1)
    unit: Literal["auto", "client", "image", "group"] = "auto"
    clip: float = Field(default=0.1, ge=MIN_CLIP, le=MAX_CLIP)
    participations: int = Field(default=10, ge=1, le=MAX_PARTICIPATIONS)
    noise_multiplier: float | None = Field(default=None, ge=0.01, le=1e6)
    adaptive_clip: AdaptiveClip | None = None

    @property
    def is_per_unit(self) -> bool:
        """Whether it hides an image or a group, and not a whole client."""
        return self.unit != "client"

    @model_validator(mode="before")
    @classmethod
    def _follow_unit(cls, value: object) -> object:
        value = experiments.written_privacy(value)
        if isinstance(value, dict) and value.get("unit") != "client":
            return {"clip": UNIT_CLIP} | value
        return value

    @model_validator(mode="after")
    def _check_unit(self) -> Self:
        if self.is_per_unit and self.adaptive_clip:
            raise ValueError(f"adaptive_clip needs `unit: client`, but the unit is the {unit_word(self.unit)}")
        return self


def keeps_scores(experiment: Mapping[str, Any]) -> bool:
    """Whether sites send no scores in a run of this experiment, as a journal has it."""
    return bool((experiment.get("privacy") or {}).get("unit", "client") != "client")


class SecureAggregation(Frozen):
    """Masks each update. The orchestrator unmasks sums of at least `rounds.floor`, which can still expose an owner.

    max_value: the largest absolute value in an update; numbers are rounded to a millionth of it. Leave it out with
    `privacy`, which bounds the updates itself, unless the method takes noisy steps. The sums of `logistic` take more
    bits, and may be far larger.
    running_sum: weigh the owners as without secure aggregation, and keep the sum of their latest updates, so that
    `rounds.keep_latest` works. It needs a method that simply averages models, and no `privacy`.
    """

    max_value: float = Field(default=8.0, ge=1e-9, le=1e9)
    running_sum: bool = False


class Enrolment(Frozen):
    """What `quorate key-holder enrol` prints for a site.

    public_key: the key holder's public key. tokens: the secret of each owner at the site.
    threshold: the least `rounds.floor` that the site accepts.
    """

    public_key: Hex32
    tokens: dict[Name, Hex32] = Field(repr=False)
    threshold: int = Field(default=3, ge=2, le=MAX_SUMMANDS)


class Instructions(Frozen):
    """What a training task says about its updates, beyond the experiment.

    clip: the current clipping norm. noise_multiplier: of the whole sum. public_key: of the key holder.
    With a running sum, weight_unit: by what owners divide their weights; in_sum: those who have a share in it.
    members: the owners of every sum, sorted, if a site demands that they stay the same.
    """

    clip: float = Field(default=1.0, gt=0)
    noise_multiplier: float = Field(default=0.0, ge=0)
    public_key: str = Field(default="", max_length=64)
    weight_unit: float | None = Field(default=None, ge=1, exclude_if=operator.not_)
    in_sum: tuple[Name, ...] = Field(default=(), exclude_if=operator.not_)
    members: tuple[Name, ...] = Field(default=(), exclude_if=operator.not_)


class Terms(Frozen):
    """The terms on which a mask may be removed: in a sum of `threshold` or more masks of this run and length.

    noised: each mask hides a share of the noise for privacy per image or group, so other updates cannot fill the sum.
    bits: of each of the `length` integers. scale: with 64 bits, a hash of what these stand for.
    members: if there are any, the sum must be of exactly these owners.
    """

    run: Name
    length: int = Field(ge=0, le=MAX_LENGTH)
    threshold: int = Field(ge=2, le=MAX_SUMMANDS)
    noised: bool = Field(default=False, exclude_if=operator.not_)
    bits: Bits = 32
    scale: Hex32 | None = Field(default=None, exclude_if=operator.not_)
    members: tuple[Name, ...] = Field(default=(), max_length=MAX_SUMMANDS, exclude_if=operator.not_)

    @property
    def dtype(self) -> str:
        """NumPy's name for the integers."""
        return f"<i{self.bits // 8}"


Weighting = Literal["images", "uniform"]
"""Whether owners count in a sum by their images, or all alike."""


class MaskedSum(Frozen):
    """What a site at the level `masks` records of the sum that an update is for.

    members: its owners, sorted. images: a digest of the site's own images in it, with their labels.
    """

    members: tuple[Name, ...]
    images: Hex32
    weighting: Weighting


class SealedSeed(Frozen):
    """The seed of a mask, encrypted for the key holder. It opens only with this client, this task and its terms."""

    client: Name
    task_id: str = Field(max_length=200)
    sealed: str = Field(max_length=512, pattern=r"^([0-9a-f]{2})*$")


class MaskRequest(Frozen):
    """A request to the key holder. wire: the caller's protocol."""

    wire: int = WIRE
    terms: Terms
    seeds: tuple[SealedSeed, ...]


def rounded_up(epsilon: float) -> float:
    """Return it with two decimals, so that it never promises too much."""
    return ceil(100 * epsilon - 1e-6) / 100


class Guarantee(Frozen, extra="ignore"):
    """The differential privacy of a joint model, with all runs that it descends from."""

    epsilon: float = Field(ge=0, le=1e12)
    delta: float = Field(gt=0, lt=1)
    unit: Unit = "client"


class PrivacySpent(Frozen):
    """The guarantee of differential privacy for all versions up to one."""

    epsilon: float = Field(description="spent by the owner that has taken part most often")
    budget: float = Field(description="the epsilon that the run may spend")
    delta: float
    participations: NonNegativeInt = Field(description="counted updates of that owner")
    noise_multiplier: float
    clip: float = Field(description="the clipping norm after this version")
    unit: Unit = "client"
    whole_epsilon: float | None = Field(
        default=None,
        exclude_if=operator.not_,
        description="after `start_from`: the model's epsilon with all earlier runs. Absent if one of them had no "
        "privacy or another unit, or is not on record; the model then has no such guarantee",
    )

    def __str__(self) -> str:
        own = f"{self.rounded:g} of {self.budget:g}"
        if self.whole_epsilon:
            whole = rounded_up(self.whole_epsilon)
            return f"epsilon {whole:g} in all at delta {self.delta:g}, where this run alone spent {own}"
        return f"epsilon {own} at delta {self.delta:g}"

    @property
    def rounded(self) -> float:
        """Epsilon for display, rounded up so that it never promises too much."""
        return min(ceil(100 * self.epsilon) / 100, self.budget)
