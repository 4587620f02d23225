"""What a worker is busy with. Its heartbeats carry this to the coordinator."""

from typing import Literal, Self

from pydantic import Field, ValidationError

from quorate.schemas import releases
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
    """

    work: Work
    percent: int | None = Field(default=None, ge=0, le=100)
    left_s: int | None = Field(default=None, ge=0, le=10**9, exclude_if=lambda left_s: left_s is None)

    def __str__(self) -> str:
        return self.work if self.percent is None else f"{self.work}, {self.percent} %"

    def to_heartbeat(self, sender: str | None = None) -> str:
        """The note for a loop of this version (see `to_loop`). An older one cannot read a note with anything new."""
        if releases.TIME_LEFT.is_known_to(sender):
            return self.model_dump_json()
        is_new = self.work in ("loading the backbone", "uploading")
        return "" if is_new else self.model_dump_json(exclude={"left_s"})

    @classmethod
    def in_heartbeat(cls, note: str) -> Self | None:
        """The activity that a heartbeat names; None if it has none that this release knows."""
        try:
            return cls.model_validate_json(note)
        except ValidationError:
            return None
