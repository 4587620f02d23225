"""Heartbeats while a worker executes a task, and the report to the run's stream at the end."""

import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from math import inf

import structlog

from quorate.infra import activity, logs
from quorate.infra.queues.hang_watch import pulse
from quorate.infra.state_store.state import StateStore
from quorate.infra.state_store.stream import Author, StreamWriter
from quorate.schemas.activity import Activity
from quorate.schemas.errors import StoreError, StoreUnavailable
from quorate.schemas.messages import Task, TaskReference

INTERVAL_S, HEARTBEAT_S = 1.0, 3.0
"""Seconds between two heartbeats, and how long one is valid. Then the orchestrator sends the task again."""

LONGEST_HEARTBEAT_S = 30.0
"""On a slow line, heartbeats queue behind a transfer. Each is then valid for three of their intervals, up to this."""

LOG_EVERY_S = 5.0
"""Seconds between two lines of the log that say what a task is busy with."""

RETRY_S = 0.5
"""Seconds between two attempts to report."""

MIN_WORK_S = 0.005
"""Seconds of the processor that count as progress."""

log = structlog.get_logger()

_watching_s, _watcher = 0.0, threading.local()


def discount_thread() -> None:
    """Note that this thread only watches a task, so that the processor time it has used is no progress."""
    global _watching_s  # noqa: PLW0603
    before_s, _watcher.used_s = getattr(_watcher, "used_s", 0.0), time.thread_time()
    _watching_s += _watcher.used_s - before_s


@contextlib.contextmanager
def repeating(call: Callable[[], object], interval_s: float) -> Iterator[None]:
    """Make a call now and then every `interval_s` seconds, in a thread, while the block runs. Ignores StoreError."""
    finished = threading.Event()

    def repeat() -> None:
        while True:
            with contextlib.suppress(StoreError):
                call()
            if finished.wait(interval_s):
                return

    thread = threading.Thread(target=repeat, name="heartbeat", daemon=True)
    thread.start()
    try:
        yield
    finally:
        finished.set()
        thread.join()


class StallDetector:
    """Tells whether a task still advances: its process has used the processor within the last `limit_s` seconds.

    Only the thread of the heartbeats may ask, because it leaves out its own work. A GPU that hangs uses the
    processor too, so `gpu_watch` looks for that.
    is_transferring: a slow transfer hardly uses the processor, and fails by itself if its bytes stop.
    """

    def __init__(self, limit_s: float = inf, is_transferring: Callable[[], bool] = lambda: False) -> None:
        self.limit_s, self._is_transferring = limit_s, is_transferring
        self._used_s, self._advanced_at = time.process_time() - _watching_s, time.monotonic()

    def is_stalled(self) -> bool:
        """Whether the task hangs, for example on a disk that does not answer."""
        used_s, now = time.process_time() - time.thread_time() - _watching_s, time.monotonic()
        self._used_s = min(self._used_s, used_s)  # a watcher is discounted only after its work
        if used_s >= self._used_s + MIN_WORK_S or self._is_transferring():
            self._used_s, self._advanced_at = used_s, now
        return now > self._advanced_at + self.limit_s

    @property
    def idle_s(self) -> float:
        """The seconds since `is_stalled` has last seen the task advance."""
        return time.monotonic() - self._advanced_at


@contextlib.contextmanager
def beating(
    state: StateStore,
    task: Task | TaskReference,
    stall: StallDetector,
    watch: Callable[[], None] = lambda: None,
    *,
    hides_progress: bool = False,
) -> Iterator[None]:
    """While the block runs and does not stall, tell the run and the log what it is busy with, and send pulses.

    watch: called as often, in the same thread, also during a stall. hides_progress: only the log gets it.
    """
    began = logged_at = sent_at = time.monotonic()

    def beat() -> None:
        nonlocal logged_at, sent_at
        watch()
        if stall.is_stalled():
            return
        busy, now = activity.current(), time.monotonic()
        if busy and now >= logged_at + LOG_EVERY_S:
            logged_at = now
            log.info("working", **logs.facts(task), **busy.model_dump(exclude_none=True), seconds=round(now - began))
        valid_s = min(HEARTBEAT_S * max(1.0, (now - sent_at) / INTERVAL_S), LONGEST_HEARTBEAT_S)
        if stall.idle_s <= task.deadline_s:  # the tasks of the start have no other limit for a stall
            pulse(valid_s)
        if busy and hides_progress:
            busy = Activity(work=busy.work, active_s=max(0, int(now - began - stall.idle_s)))
        state.beat(task.run, task.attempt_id, valid_s, busy.model_dump_json() if busy else "")
        sent_at = now

    try:
        with activity.tracking(), repeating(beat, INTERVAL_S):
            yield
    finally:
        pulse(LONGEST_HEARTBEAT_S)  # a child may still hang before Celery has its answer


def report(stream: StreamWriter, task: Task | TaskReference, author: Author, body: str, *, until: float) -> None:
    """Append to the stream, and retry until that moment of `time.monotonic` while the stream does not answer.

    Raises StoreError for any other failure, such as a LedgerError.
    """
    while True:
        try:
            stream.append(task.run, author, body)
            return
        except StoreUnavailable as e:
            if time.monotonic() > until:
                log.error("gave up reporting the result", error=str(e))  # the task is sent again without heartbeats
                return
            time.sleep(RETRY_S)
