"""The bus sends a task to a worker. It does not return results: they arrive in the stream."""

from collections.abc import Callable
from typing import Protocol

from quorate.infra.clock import Clock, VirtualClock
from quorate.schemas.messages import Manifest, Task, TaskFailure, TaskReference
from quorate.schemas.rounds import LONGEST_TASK_S
from quorate.schemas.withdrawals import Reason, SentTask

KEYS = "quorate:bus:"
"""The prefix of the broker's keys. Each queue is a Redis list."""

POOL = "quorate.pool"
"""The queue of a simulation, in which any worker can act as any client."""

LARGEST = 256_000
"""Bytes of the largest message. A larger task goes through the object store, and the message is a `TaskReference`."""

LONGEST_S = LONGEST_TASK_S
"""The longest deadline of a task: after six hours without an acknowledgement the broker delivers it again."""

ORCHESTRATOR = "orchestrator"
"""The sender of the events that tell monitors of a lost task. The names of workers have an @."""

LONGEST_CAUSE = 300
"""Characters of a cause that monitors get."""


class TaskFailed(Exception):
    """Tells monitors that a task has no result. The run learns it from the stream, not from this.

    cause: what may be shown, also from a site. is_late: nothing is broken, and the run asks again if it needs to.
    """

    def __init__(self, cause: str, is_late: bool = False) -> None:
        self.cause, self.is_late = cause[:LONGEST_CAUSE], is_late
        super().__init__(self.cause, is_late)


def stopped(reason: str) -> TaskFailed:
    """What monitors get for a task that its run has withdrawn."""
    return TaskFailed(f"stopped: {reason}", is_late=True)


def queue(site: str | None) -> str:
    """The queue of a site, or of the pool."""
    return f"quorate.site.{site}" if site else POOL


def delivery_id(version: int, site: str) -> str:
    """The id of the evaluation task that only brings the final model to a site that never joined the run."""
    return f"v{version}-deliver-{site}"


def celery_id(run: str, task_id: str, attempt: int) -> str:
    """The id that Celery has for one attempt at a task, e.g. `demo:v7.client-3:1`."""
    return f"{run}:{task_id}:{attempt}"


def split_id(id: str) -> tuple[str, str, int]:
    """The run, task_id and attempt of a Celery id. Raises ValueError for any other id."""
    run, _, rest = id.partition(":")
    task_id, _, attempt = rest.rpartition(":")
    if not run or not task_id:
        raise ValueError(f"{id[:80]!r} is not a task of Quorate")
    return run, task_id, int(attempt)


class Bus(Protocol):
    """Sends tasks to the workers, and has the clock of the run."""

    clock: Clock

    def send(self, task: Task | TaskReference, site: str | None) -> None:
        """Publish at least once. Raises BusError if it is unknown whether that worked: then send the task again."""

    def backlog(self, site: str | None) -> int:
        """The number of tasks that no worker has taken yet. Raises StoreError."""

    def waiting(self, site: str | None) -> str:
        """The state of the queue for an error message, e.g. `3 waiting, 0 workers`."""


class LocalBus:
    """Runs tasks in this process, at once. Messages are JSON here too, so that tests cover what is really sent."""

    def __init__(self, execute: Callable[[str], None]) -> None:
        self.execute = execute
        self.clock: Clock = VirtualClock()

    def send(self, task: Task | TaskReference, site: str | None) -> None:
        """Run the task now; its manifest or failure is in the stream when this returns."""
        self.execute(task.model_dump_json())

    def backlog(self, site: str | None) -> int:
        """Always 0, because `send` returns after the task is done."""
        return 0

    def waiting(self, site: str | None) -> str:
        """As Bus."""
        return "nothing waits: tasks run in this process"


class SentTasks:
    """The messages without an answer, which a run may have to withdraw (see `schemas.withdrawals`).

    This base has none, because a task in this process is done when it is sent.
    """

    def hear(self, answer: Manifest | TaskFailure) -> None:
        """Note that a worker has ended an attempt."""

    def withdraw(self, run: str, reason: Reason, is_unwanted: Callable[[SentTask], bool] = lambda _: True) -> None:
        """Take the run's unwanted tasks out of their queues, or tell their workers to stop. Raises StoreError."""

    def tell_pause(self, run: str, is_paused: bool) -> None:
        """Tell the run's sites and its key holder that it has paused, or goes on. Raises StoreError."""

    def tell_key_holder(self, run: str, name: str) -> None:
        """From now on, tell this invited key holder too when the run pauses or ends. Raises StoreError."""

    def tell_final(self, run: str, version: int) -> None:
        """Tell the run's sites with which version it has finished, before `withdraw` ends it. Raises StoreError."""
