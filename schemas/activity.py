"""What a worker is busy with. Its heartbeats carry this to the coordinator."""

from typing import Literal, Self

from pydantic import Field, ValidationError

from quorate.schemas.base import Frozen

Work = Literal[
    "listing files",
    "hashing files",
    "searching for copies",
    "loading the backbone",
    "reading features",
    "encoding images",
    "training",
    "scoring",
    "fitting its own model",
    "uploading",
]


class Activity(Frozen):
    """A kind of work, and how much of it is done, if that is known.

    The percentage of `fitting its own model` starts again with each fit. left_s: how long the rest will take.
    active_s: in place of both at the level `noise`, the second of the task in which its process was last at work.
    """

    work: Work
    percent: int | None = Field(default=None, ge=0, le=100)
    left_s: int | None = Field(default=None, ge=0, le=10**9, exclude_if=lambda left_s: left_s is None)
    active_s: int | None = Field(default=None, ge=0, le=10**9, exclude_if=lambda active_s: active_s is None)

    def __str__(self) -> str:
        return self.work if self.percent is None else f"{self.work}, {self.percent} %"

    @classmethod
    def in_heartbeat(cls, note: str) -> Self | None:
        """The activity that a heartbeat names; None if it has none."""
        try:
            return cls.model_validate_json(note)
        except ValidationError:
            return None
