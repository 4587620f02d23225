"""The record of a site: what the loop has observed of it, and the status that the rules read."""

from dataclasses import dataclass
from math import inf
from typing import Literal

from quorate.schemas.disk_faults import DiskFault
from quorate.schemas.waiting import Trouble

StatusName = Literal["invited", "encoding", "ready", "silent", "gone", "refused"]


@dataclass(frozen=True)
class Signs:
    """What this loop has observed of a site. No commit stores it."""

    silent_since: float = inf  # its last sign of life; infinity if it works or owes nothing
    answered_at: float = -inf  # when it has last done a task
    is_heard: bool = False  # it has sent something since the loop last listened
    is_active: bool = False  # when the loop last listened, it had sent something or was working
    is_claimed: bool = False  # a worker holds its claim
    is_suspect: bool = False  # its last task is lost or overdue, so its worker may hang despite the claim
    is_hung: bool = False  # its worker says that a task hangs, which may be that of another run
    disk_fault: DiskFault | None = None  # why its worker cannot write its ledger, and so cannot answer
    has_shown_up: bool = False  # it was online while it was invited
    seems_offline: bool = False  # what all this amounts to; a decision then makes it the status
    trouble: Trouble | None = None  # what its last answer asks of its owner

    @property
    def lacks_worker(self) -> bool:
        """Whether it owes an answer and has no worker, even if that is too recent to call it offline."""
        return self.silent_since < inf and not self.is_claimed


@dataclass(frozen=True)
class Status:
    """Where a site stands (docs/reference/rounds.md). Decisions set the last two fields, and commits store them."""

    name: StatusName = "ready"
    until: float = -inf  # how long the run keeps the place of a site that is not ready
    is_offline: bool = False
    refusal: str | None = None  # why it takes no part, whether it has refused or the run has

    @property
    def has_refused(self) -> bool:
        """Whether it takes no part."""
        return self.refusal is not None


@dataclass(frozen=True)
class Site:
    """All that a run knows of one site, or of the pool, apart from its description and its tasks."""

    status: Status = Status()
    signs: Signs = Signs()
