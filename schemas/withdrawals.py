"""How a run withdraws a task that it no longer wants. The coordinator leaves a mark, and the worker looks for it.

Only a mark stops a task. So a task goes on if the loop has crashed, and if Redis is away or was emptied.

An idle site has no task to mark. So each site also has a notice, which gets a line whenever one of its runs begins,
pauses or ends. A run's last line counts. An invited key holder has such a notice too.
"""

from typing import Literal

from quorate.schemas.base import Frozen, Name, digest
from quorate.schemas.messages import Attempt, Count, Kind, TaskId

Reason = Literal["cancelled", "failed", "finished", "deleted", "needless"]
REASONS: dict[str, str] = {
    "cancelled": "the run was cancelled",
    "failed": "the run has failed",
    "finished": "the run has finished",
    "deleted": "the run was deleted",
    "needless": "the run no longer needs this task",
}
"""The words for each reason. A worker shows only these, whatever a mark says."""

MARKS = "@withdrawn"
"""The marks are stored as heartbeats of a run with this name. No run has an @ in its name."""


STATES_BYTES = 8192
"""A notice keeps only its end, which covers about 110 runs."""


def states_id(site: str) -> str:
    """The id of a site's notice. It is stored like a mark."""
    return f"{site}:runs"


def state_line(run: str, state: str) -> str:
    """A line of a notice. It outlasts the deletion of its run, and so has only a hash of the name."""
    return f"\n{digest(run.encode())[:16]} {state}"


def pause_line(run: str, is_paused: bool) -> str:
    """A line of a notice that says whether a run has paused. Its hash differs from that of the run's state."""
    return state_line(f"{run} pause", "paused" if is_paused else "running")


def final_line(run: str, version: int | str) -> str:
    """A line of a notice with the last version of a finished run, which may come before the last that it planned."""
    return state_line(f"{run} final", str(version))


def mark_id(site: str | None, text: str) -> str:
    """The id of the mark for a message. Its grants make it differ from any other, also after a run's name is reused.

    It begins like a heartbeat of the site, because the site's Redis user has access to those.
    """
    return f"{site or '@pool'}:{digest(text.encode())[:32]}"


class SentTask(Frozen):
    """A message that a worker may still hold or get."""

    task_id: TaskId
    attempt: Attempt
    kind: Kind
    base: Count
    site: Name | None


class Withdrawn(BaseException):
    """Ends the work on a withdrawn task. It is no Exception, so that nothing takes it for a failure and goes on."""
