"""Celery's pool of child processes, with three changes.

The parent takes a task from the queue only if a child is free for it; a child that is still loading would keep the task
from other workers. A child exits when its machine has failed, after its task or before the first one, and when a
withdrawn task does not stop. A shutdown does not wait for a child that cannot hear it.
"""

import os
import signal
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import count
from typing import Any, NoReturn

from billiard.connection import Connection, Pipe
from billiard.einfo import ExceptionInfo
from celery.concurrency.asynpool import AsynPool
from celery.concurrency.prefork import TaskPool
from celery.platforms import EX_FAILURE
from celery.worker import state

from quorate.infra.queues.bus import TaskFailed, stopped
from quorate.infra.queues.celery_transport import Transport
from quorate.infra.queues.hang_watch import send_pulses_to
from quorate.schemas.withdrawals import REASONS

AFTER_TASK, BEFORE_TASKS = 75, 69
"""Exit statuses of a child whose machine has failed (sysexits.h: EX_TEMPFAIL, EX_UNAVAILABLE)."""
STOPPED = 79
"""That of a child that ends with a withdrawn task. Nothing is wrong with its machine."""

EXIT_S = 2.0
"""Seconds in which a child must end after a shutdown has cancelled its task."""


def exit_child(status: int) -> NoReturn:
    """End this child at once, because a normal exit could fail as the task did."""
    with suppress(OSError):  # the reader of its log may have left
        sys.stderr.flush()
    os._exit(status)


def exit_after_task(id: str, failed: TaskFailed | None) -> NoReturn:
    """End this child, and leave the cause for the parent. id: Celery's for the task."""
    try:
        if failed and Children.causes_out:
            Children.causes_out.send((id, failed.cause))
    finally:
        exit_child(AFTER_TASK)


def _start_child(causes_out: Connection, pulses_out: Connection, initializer: Callable[..., None], *rest: Any) -> None:
    """Give a new child the pipes, which a spawned one does not inherit, and let Celery prepare it."""
    Children.causes_out = causes_out
    send_pulses_to(pulses_out)
    initializer(*rest)


class Children(AsynPool):  # type: ignore[misc]
    """Celery's child processes. causes_out: where one that ends itself writes why its task has failed."""

    causes_out: Connection | None = None

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self._causes_in, causes_out = Pipe(duplex=False)
        self.pulses_in, pulses_out = Pipe(duplex=False)
        self._causes: dict[str, str] = {}
        self._retired: set[int] = set()
        options["initializer"] = partial(_start_child, causes_out, pulses_out, options["initializer"])
        super().__init__(*arguments, **options)

    def ready(self) -> int:
        """How many children have loaded."""
        return len(self._fileno_to_inq)

    def did_start_ok(self) -> bool:
        """Always. Celery would end the whole worker if one GPU fails its test before the parent has connected."""
        return True

    def mark_as_worker_lost(self, job: Any, exitcode: int) -> None:
        """As Celery's, except for a task that was answered or withdrawn before its child ended."""
        if exitcode not in (AFTER_TASK, STOPPED):
            super().mark_as_worker_lost(job, exitcode)
            return
        while self._causes_in.poll():
            self._causes.update([self._causes_in.recv()])
        try:
            if exitcode == STOPPED:
                raise stopped(REASONS["needless"])
            raise TaskFailed(self._causes.pop(job.correlation_id, "the machine failed: see the worker's log"))
        except TaskFailed:
            job._set(None, (True, (1, ExceptionInfo(), 0.0)))  # as if the task had raised it

    def join(self) -> None:
        """As Celery's, but first kill the children that would not end. A task that one of them has comes again.

        - One that pauses after faults, or is still loading, does not read the request to exit.
        - One to which a task is being written would take that request for the rest of the task. Celery shuts down
          inside the signal handler, so that rest would never come.
        - One that waits for a hung GPU never gets to handle the signal that has cancelled its task.
        - One that has only just got a task would finish it. Celery cancels only tasks that it knows to have begun.
        """
        starting = [job._write_to for job in self._cache.values() if state.should_terminate and not job.accepted()]
        readers = [child for fd, child in self._fileno_to_inq.items() if fd not in self._active_writes]
        listening = [child for child in readers if child not in starting]
        cancelled = [child for child in listening if getattr(child, "_job_terminated", False)]
        until = time.monotonic() + EXIT_S
        for child in cancelled:
            child.join(max(0.0, until - time.monotonic()))
        waiting = [child for child in self._pool if child.is_alive() and (child in cancelled or child not in listening)]
        for child in waiting:
            self.terminate_job(child.pid, signal.SIGKILL)
            child.join()
        if waiting:
            self._join_exited_workers(shutdown=True)
        super().join()

    def _join_exited_workers(self, shutdown: bool = False) -> Any:
        """Look at the children that Celery has removed, because one may end at any moment during this call."""
        deadlines = {child: self._deadline_at(child) for child in self._pool}
        for child in self._pool:
            if child.exitcode in (AFTER_TASK, BEFORE_TASKS, STOPPED):
                child._controlled_termination = True  # not an error that Celery should log
        exitcodes = super()._join_exited_workers(shutdown)
        for child, deadline_s in deadlines.items():
            if child not in self._pool and child.exitcode in (AFTER_TASK, BEFORE_TASKS):
                self._note_failure(child, deadline_s if child.exitcode == AFTER_TASK else None)
        return exitcodes

    def _note_failure(self, child: Any, deadline_s: float | None) -> None:
        handler = self._initargs[0].handler
        if not handler.child_failed(child.index, deadline_s):
            state.should_stop = EX_FAILURE
        elif deadline_s is None and handler.has_child_per_gpu:
            self._retired.add(child.index)
            self._processes -= 1

    def _avail_index(self) -> int:
        taken = self._retired | {child.index for child in self._pool}
        return next(index for index in count() if index not in taken)

    def _deadline_at(self, child: Any) -> float:
        """The deadline of the child's task; 0 if it had none."""
        jobs = [job for job in self._cache.values() if child.pid in job.worker_pids()]
        return max((job._soft_timeout or 0.0 for job in jobs), default=0)

    def _repopulate_pool(self, exitcodes: Any) -> None:
        if state.should_stop is None:
            super()._repopulate_pool(exitcodes)


class Pool(TaskPool):  # type: ignore[misc]
    """Celery's pool with these children."""

    Pool = Children

    @property
    def pulses_in(self) -> Connection:
        """Where the pulses of the children arrive (see `hang_watch`)."""
        return self._pool.pulses_in

    def on_start(self) -> None:
        """Start the children, and read the queue only while one is free."""
        super().on_start()
        Transport.wants = lambda: len(state.reserved_requests) < self._pool.ready()
