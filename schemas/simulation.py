"""The section `simulate` of an experiment."""

from typing import Annotated

from pydantic import Field

from quorate.schemas.base import Choice, Frozen

Probability = Annotated[float, Field(ge=0, lt=1)]


class Simulate(Frozen):
    """The behaviour of simulated owners. The seed decides who is slow or absent, so a run can be repeated.

    Evaluations are never delayed. If all owners have left, the run fails within `deadline_s * (1 + retries)` seconds.

    latency: how long an owner takes, in seconds; with real workers its answer is admitted `latency * time_scale`
    seconds after it was asked, at the earliest. dropout: the probability that an owner never answers.
    presence: when an owner can be asked. One that leaves during a task answers when it comes back, if it does.
    time_scale: the real seconds for one simulated second, if the workers are real. A round that has its floor also
    waits for dropouts only `deadline_s * time_scale` seconds.
    """

    latency: Choice = Choice(name="none")
    presence: Choice = Choice(name="always")
    dropout: Probability = 0.0
    time_scale: float = Field(default=1.0, ge=0, le=1e6)
