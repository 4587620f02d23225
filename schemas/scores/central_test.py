"""The score on the central test set, which `data.test` names and no owner holds."""

from typing import Literal

from pydantic import Field

from quorate.schemas.base import Frozen

CENTRAL_TEST = "central-test"
"""Its name among the held-out domains."""


class CentralTest(Frozen):
    """The shared model on the central test set. Scores are shares from 0 to 1."""

    measure: Literal["accuracy", "AUC", "recall"] = Field(description="the mean AUC for labels, or the mean recall")
    images: int = Field(description="without those that a model may learn from")
    value: float = Field(description="the score of the last version")
    low: float = Field(description="the lower end of its 95 % interval")
    high: float = Field(description="the upper end")
    zero_shot: float | None = Field(description="the score of the frozen backbone")
