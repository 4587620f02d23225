"""Stops a task that its run has withdrawn (see `schemas.withdrawals`).

The work stops itself at its next `activity.check`, between two steps, so the process stays fit for the next task. Work
that reaches no such point, such as a plugin's own loop, ends with its process. If its run was still going on at the
withdrawal, that happens only at the task's deadline. The run gets no answer: one that has been resumed, or has taken
over the name, would take it for the answer to its own task.
"""

import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from math import inf

import structlog

from quorate.infra import activity, logs
from quorate.infra.state_store.state import StateStore
from quorate.schemas.errors import LedgerError, StoreError
from quorate.schemas.messages import Task, TaskReference
from quorate.schemas.withdrawals import MARKS, REASONS, Withdrawn
from quorate.workers.governance.gate import Gate

GRACE_S = 3.0
"""Seconds in which the work must stop itself. If the run goes on, the process stays: it may be loading the backbone."""

log = structlog.get_logger()


@dataclass
class Withdrawal:
    """Watches one task. end_process: does not return; None if the process must not end.

    reason: why the task is unwanted, in words; empty while it is wanted.
    """

    task: Task | TaskReference
    mark_id: str
    state: StateStore
    gate: Gate | None
    end_process: Callable[[], None] | None
    reason: str = ""
    _ends_at: float = inf

    def watch(self) -> None:
        """Called with each heartbeat: look for the mark, and end the process if the work has not stopped in time."""
        self._look()
        if self.end_process and time.monotonic() >= self._ends_at:
            self.record()
            self.end_process()

    def check(self) -> None:
        """Look for the mark now. Raises Withdrawn."""
        self._look()
        if self.reason:
            raise Withdrawn

    def record(self) -> None:
        """Write one line into the log, and one into a site's ledger."""
        log.info("task stopped", **logs.facts(self.task), reason=self.reason)
        try:
            if self.gate:
                self.gate.record_stop(self.reason)
        except LedgerError as e:
            log.error("the ledger lacks the end of this task", error=str(e))

    def _look(self) -> None:
        with suppress(StoreError):
            if not self.reason and (mark := self.state.notes(MARKS, [self.mark_id]).get(self.mark_id)):
                self.reason = REASONS.get(mark, REASONS["needless"])
                self._ends_at = inf if mark == "needless" else time.monotonic() + GRACE_S
                activity.stop()
