"""Notices a CUDA GPU that hangs.

CUDA spins while it waits for the card, so processor time proves nothing. Finished batches do (`activity.advance`). But
much honest work counts none: a download, a solve on the CPU, a plugin's own loop. So after some time without a batch,
the card gets a tiny one. All threads share torch's default stream, which works in order. The tiny batch therefore
finishes at once on an idle card, after the work before it on a busy one, and never on one that hangs.

The card has half of the task's deadline for it, or `rounds.deadline_s` in a round with extra time. Then the
process ends, and the run sends the task again. A run without workers does not watch its GPU.
"""

from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor

import torch

from quorate.infra import activity
from quorate.workers.execution.heartbeat import INTERVAL_S, discount_thread

QUIET_S = 10.0
"""Seconds without a finished batch after which the card gets the tiny one."""

LEAST_S = 30.0
"""Seconds that it has for that, however short the deadlines are."""


class GpuWatch:
    """Watches the card during one task. limit_s: its time for the tiny batch.

    give_up: gets the reason, and must end the process, because nothing interrupts a thread that waits in CUDA.
    """

    def __init__(self, limit_s: float, give_up: Callable[[str], None]) -> None:
        self.limit_s, self._give_up = limit_s, give_up
        self._batches, self._quiet_s = activity.batches(), 0.0
        self._probe: Future[None] | None = None
        self._thread = ThreadPoolExecutor(1, "gpu watch")  # it starts with the first probe, and ends with this object

    def look(self) -> None:
        """Call this with each heartbeat. The calls are its clock, so the time of a suspended process does not count."""
        self._quiet_s += INTERVAL_S
        if self._probe and self._probe.done():  # also with an error, which the task will meet by itself
            self._probe, self._quiet_s = None, 0.0
        if self._batches != activity.batches():
            self._batches, self._quiet_s = activity.batches(), 0.0
        if self._quiet_s >= QUIET_S + max(self.limit_s, LEAST_S):
            self._give_up(f"the GPU hangs: it has finished nothing for {self._quiet_s:.0f} s")
        elif self._quiet_s >= QUIET_S and not self._probe:
            self._probe = self._thread.submit(_tiny_batch)


def _tiny_batch() -> None:
    try:
        torch.ones(1, device="cuda").item()  # unlike `Stream.query`, it releases the GIL while the driver blocks
    finally:
        discount_thread()
