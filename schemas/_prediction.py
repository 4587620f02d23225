"""The JSON form of a model's answer. `quorate predict --json` and `quorate serve` share it."""

from typing import Any

from pydantic import Field

from quorate.schemas.base import Frozen


class RankedClass(Frozen):
    """A class with its probability."""

    name: str = Field(serialization_alias="class")
    probability: float


class Prediction(Frozen):
    """The answer for one image.

    top: the likeliest classes, and all labels. labels: the classes above their thresholds; left out unless an image
    can have several labels or the run chose thresholds. unfamiliar, unsure: null if the model does not have the flag.
    """

    top: tuple[RankedClass, ...]
    labels: tuple[str, ...] | None = Field(default=None, exclude_if=lambda labels: labels is None)
    unfamiliar: bool | None = None
    unsure: bool | None = None

    def as_json(self) -> dict[str, Any]:
        """The JSON object."""
        return self.model_dump(mode="json", by_alias=True)


class GroupPrediction(Prediction):
    """The answer for a patient or another group. The counts say how many images it has, and how many had each flag."""

    images: int
    unfamiliar_images: int | None = None
    unsure_images: int | None = None
