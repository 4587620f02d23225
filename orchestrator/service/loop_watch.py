"""Lets the service find out that a loop hangs. Never imports torch.

The lease itself would mislead: a healthy loop lacks it while Redis is down, while it starts, and behind a standby. So
the loop sends a *pulse* whenever its main thread tries to take or renew the lease (`storage.lease`). Between two
pulses the service counts only the time in which the loop could have worked and did not.
"""

from contextlib import suppress
from dataclasses import dataclass
from typing import Literal, NamedTuple

import psutil

from quorate.infra.queues.hang_watch import HUNG_S, LONGEST_STEP_S
from quorate.orchestrator.storage.lease import IDLE_S, UNLEASED_S, WORKING_SHARE

BUSY_S = 600.0
"""Seconds for which a loop with a lease may compute between two pulses. Several cores at once count as one."""


class Usage(NamedTuple):
    """A loop at one moment. cpu_s: used so far, with its children."""

    state: Literal["frozen", "waiting", "working"]
    cpu_s: float


def usage_of(pid: int) -> Usage:
    """A process works also while it only waits for a core or for its disk."""
    status, cpu_s = "", 0.0
    with suppress(psutil.Error):  # it or a child has just ended
        loop = psutil.Process(pid)
        status = loop.status()
        for process in (loop, *loop.children(recursive=True)):
            cpu_s += sum(process.cpu_times()[:4])
    if status == psutil.STATUS_STOPPED:
        return Usage("frozen", cpu_s)
    return Usage("working" if status in (psutil.STATUS_RUNNING, psutil.STATUS_DISK_SLEEP) else "waiting", cpu_s)


@dataclass
class LoopWatch:
    """What a loop has done since its last pulse. allowed_s: for how long that has said it may be idle."""

    looked_at: float
    allowed_s: float = UNLEASED_S
    frozen_s: float = 0.0
    idle_s: float = 0.0
    busy_s: float = 0.0
    cpu_s: float = 0.0

    def hear(self, allowed_s: float) -> None:
        """Take in a pulse."""
        self.allowed_s = allowed_s
        self.frozen_s = self.idle_s = self.busy_s = 0.0

    def look(self, usage: Usage, now: float) -> None:
        """Count the time since the last look, but not a long one in which the service has stood still too."""
        step_s, used_s = min(now - self.looked_at, LONGEST_STEP_S), max(0.0, usage.cpu_s - self.cpu_s)
        self.looked_at, self.cpu_s = now, usage.cpu_s
        self.frozen_s = self.frozen_s + step_s if usage.state == "frozen" and not used_s else 0.0
        self.busy_s += min(used_s, step_s)
        if usage.state != "working" and used_s < WORKING_SHARE * step_s:
            self.idle_s += step_s

    @property
    def hang(self) -> str:
        """How the loop hangs; empty if it does not."""
        if self.frozen_s > HUNG_S:
            return f"was frozen for {HUNG_S:.0f} s"
        if self.idle_s > self.allowed_s + HUNG_S:
            return f"hung for {self.allowed_s + HUNG_S:.0f} s"
        is_spinning = self.allowed_s <= IDLE_S and self.busy_s > BUSY_S
        return f"computed for {BUSY_S:.0f} s without a sign of life" if is_spinning else ""
