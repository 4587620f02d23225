"""What a run has sent and may have to withdraw (see `schemas.withdrawals`)."""

from collections.abc import Callable

from quorate.schemas.messages import Manifest, TaskFailure
from quorate.schemas.withdrawals import Reason, SentTask


class SentTasks:
    """The messages without an answer. This base has none, because a task in this process is done when it is sent."""

    def hear(self, answer: Manifest | TaskFailure) -> None:
        """Note that a worker has ended an attempt."""

    def withdraw(self, run: str, reason: Reason, is_unwanted: Callable[[SentTask], bool] = lambda _: True) -> None:
        """Take the run's unwanted tasks out of their queues, or tell their workers to stop. Raises StoreError."""
