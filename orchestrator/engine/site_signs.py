"""What a run has observed of a site, and the status that `site_status` derives from it. No commit has either."""

from dataclasses import dataclass
from math import inf
from typing import Literal

from quorate.schemas.events import Trouble


@dataclass
class Signs:
    """The observations of one site, or of the pool.

    silent_since: its last sign of life; infinity if it works or owes nothing. is_claimed: its worker holds its claim.
    is_heard: it has sent something since the last check. answered_at: when it has last done a task.
    is_suspect: its last task has lost its heartbeats or is overdue, so its worker may hang despite a claim.
    has_shown_up: it was online while it was invited. trouble: what its last answer asks of its owner.
    """

    silent_since: float = inf
    is_claimed: bool = False
    is_heard: bool = False
    answered_at: float = -inf
    is_suspect: bool = False
    has_shown_up: bool = False
    trouble: Trouble | None = None

    @property
    def lacks_worker(self) -> bool:
        """Whether it owes an answer and has no worker, even if that is too recent to call it offline."""
        return self.silent_since < inf and not self.is_claimed


@dataclass(frozen=True)
class Status:
    """until: how long the run keeps the place of a site that is not ready; minus infinity if it does not."""

    name: Literal["invited", "encoding", "ready", "silent", "gone", "refused"]
    until: float = -inf
