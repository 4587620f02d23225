"""What a worker's parent process tells monitors about a task that has failed, and which tasks it discards."""

import re
import time
from typing import Any

from celery.worker import state
from celery.worker.request import Request as CeleryRequest

from quorate.infra.queues.bus import TaskFailed


class Request(CeleryRequest):  # type: ignore[misc]
    """Celery's record of a task in the parent."""

    _failed: TaskFailed | None = None

    def revoked(self) -> bool:
        """As Celery's, but ids repeat: a revocation does not hold for a task that was sent after it."""
        if self.id in state.revoked:
            revoked_at = time.time() - time.monotonic() + state.revoked.as_dict()[self.id]
            if revoked_at < self.message.properties.get("timestamp", 0):
                state.revoked.discard(self.id)
        return bool(super().revoked())

    def on_accepted(self, pid: int, time_accepted: float) -> None:
        """As Celery's. If a shutdown has begun, the pool kills the child, and the task must go back to the queue."""
        super().on_accepted(pid, time_accepted)
        if state.should_terminate:
            self._announce_cancelled(emit_retry=False)

    def on_failure(self, exc_info: Any, *arguments: Any, **options: Any) -> Any:
        """As Celery's."""
        error = getattr(exc_info.exception, "exc", exc_info.exception)  # billiard may have wrapped it
        self._failed = error if isinstance(error, TaskFailed) else None
        return super().on_failure(exc_info, *arguments, **options)

    def send_event(self, type: str, **fields: Any) -> None:
        """As Celery's, but a failure has only its cause. Of any other error, a site gives only the class."""
        failed = self._failed
        if type == "task-failed" and failed is None and self.app.handler.site:
            name = re.match(r"\w+(?=\()", fields.get("exception", ""))
            failed = TaskFailed(f"{name[0] if name else 'an error'}: see the worker's log")
        if type != "task-failed" or failed is None:
            super().send_event(type, **fields)
        elif self.app.is_confined:
            super().send_event(type, cause=failed.cause, is_late=failed.is_late)
        else:
            super().send_event("task-retried" if failed.is_late else type, exception=failed.cause)
