"""A line of the table, and how its seconds are measured."""

import time
from collections.abc import Callable, Mapping
from statistics import median

import torch

from benchmarks.machine import Where, here
from quorate.compute.device import CPU
from quorate.models.open_clip import OpenClip
from quorate.schemas.base import Choice, Frozen

SIGLIP = Choice(name="open_clip", params={"repo": "google/siglip-base-patch16-224", "precision": "auto"})
"""The recommended backbone, in fp32 or bf16."""

QUORATE = "Quorate"

Ways = Mapping[str, Callable[[], object]]
"""How Quorate and each peer do the same work."""


def siglip(precision: str, size: int | None = None) -> OpenClip:
    """The recommended backbone in a precision, for an input of so many pixels."""
    return OpenClip(OpenClip.Params.model_validate({**SIGLIP.params, "precision": precision, "size": size}))


class Row(Frozen):
    """seconds: of each way in each repetition."""

    work: str
    seconds: dict[str, tuple[float, ...]]
    where: Where

    def ratio(self, peer: str) -> float:
        """Quorate's time by that of a peer: the median over the repetitions."""
        return median(ours / theirs for ours, theirs in zip(self.seconds[QUORATE], self.seconds[peer], strict=True))


def in_turn(work: str, ways: Ways, repetitions: int, clock: Callable[[], float]) -> Row:
    """Measure one way after the other, several times, so that all meet the same load."""
    where, seconds = here(), {name: list[float]() for name in ways}
    for _ in range(repetitions):
        for name, way in ways.items():
            began = clock()
            way()
            seconds[name].append(round(clock() - began, 5))
    return Row(work=work, seconds={name: tuple(each) for name, each in seconds.items()}, where=where)


def clock_of(device: torch.device) -> Callable[[], float]:
    """CPU time of this process; for a GPU, wall time after its work has ended."""

    def synchronised() -> float:
        torch.cuda.synchronize(device)
        return time.perf_counter()

    return time.process_time if device == CPU else synchronised
