"""A thread of a worker's parent process. It speaks for tasks that no child has begun, and reports hangs."""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property
from queue import Empty, SimpleQueue

import structlog
from billiard.connection import Connection
from celery import signals
from celery.worker import state

from quorate.infra.queues.bus import split_id
from quorate.infra.queues.hang_watch import HangWatch, read_pulses
from quorate.infra.settings import read, touch_heartbeat
from quorate.infra.state_store.redis_state import RedisState
from quorate.infra.state_store.state import HUNG, hang_beat
from quorate.schemas.errors import StoreError

REPORT_EVERY_S = 1.0
"""Seconds between two heartbeats for tasks that the parent has taken and no child has begun."""

VALID_S = 5.0
"""How long the report of a hang lasts unless it is repeated."""

log = structlog.get_logger()


class TaskWatcher:
    """site: None in the pool. beat: sends the heartbeat for a run, a task and an attempt."""

    def __init__(self, site: str | None, beat: Callable[[str, str, int], None]) -> None:
        self._site = site
        self._beat = beat
        self._hangs = HangWatch()
        self._fresh: SimpleQueue[str] = SimpleQueue()

    def start(self, pulses_in: Connection) -> None:
        """Begin to watch."""
        signals.task_received.connect(lambda request, **_: self._fresh.put(request.id), weak=False)
        threading.Thread(target=self._watch, args=(pulses_in,), name="holds", daemon=True).start()

    def show_health(self) -> None:
        """Touch the file for health checks, unless a task hangs."""
        if not self._hangs.hung:
            touch_heartbeat()

    def _watch(self, pulses_in: Connection) -> None:
        while True:
            began = time.monotonic()
            ids = set()
            with suppress(Empty):
                ids.add(self._fresh.get(timeout=REPORT_EVERY_S))
            with suppress(RuntimeError):  # a set changed during the iteration, so try again next time
                children = _children_by_task()
                ids |= {id for id, child in children.items() if child is None}
                self._look(children, read_pulses(pulses_in), time.monotonic() - began)
            for id in ids - self._hangs.hung:  # without heartbeats, the run notices a hang too
                with suppress(ValueError):  # not a task of Quorate
                    self._beat(*split_id(id))

    def _look(self, children: dict[str, int | None], pulses: dict[int, float], passed_s: float) -> None:
        known = self._hangs.hung
        self._hangs.look(children, pulses, passed_s)
        for id in sorted(self._hangs.hung - known):
            log.error("a task hangs", task=id, hint="restart this worker")
        if self._hangs.hung and self._site:
            with suppress(StoreError):
                self._store.beat(HUNG, hang_beat(self._site), VALID_S, "hung")

    @cached_property
    def _store(self) -> RedisState:
        return RedisState(read().state_url)


def _children_by_task() -> dict[str, int | None]:
    """The tasks that this worker has taken, each with the process that has begun it."""
    active = {request.id: request.worker_pid for request in set(state.active_requests)}
    return {request.id: active.get(request.id) for request in set(state.reserved_requests)}
