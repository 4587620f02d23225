"""How a signal ends a worker.

After SIGTERM it takes no new task, and first finishes those that advance. After Ctrl-C or a second SIGTERM, they have
a few seconds before they go back to the queue. Celery alone would wait for a task that hangs, and for a frozen child.
"""

import os
import signal
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from billiard import active_children
from celery.apps import worker as celery_worker
from celery.platforms import EX_OK
from celery.worker import state

from quorate.infra.queues.bus import split_id
from quorate.infra.queues.celery_pool import exit_child
from quorate.infra.queues.celery_transport import Transport

LONGEST_S = 15.0
"""Seconds from giving up the tasks to the end of the worker."""

LOOK_EVERY_S = 0.25
PATIENCE_S = 3.0
"""Seconds for which none of its tasks must be worth finishing before a worker gives them up."""

_SIGNALS = (signal.SIGINT, signal.SIGTERM)
_is_ending = threading.Event()

Judge = Callable[[str, str, int], bool]
"""Whether an attempt is worth finishing, by the run, the id of the task and the number of the attempt."""


def install_handlers(is_worth_finishing: Judge, worker: Any) -> None:
    """Replace Celery's handlers of both signals."""
    _end_at_next_signal(worker)
    signal.signal(signal.SIGTERM, partial(_finish_first, worker, is_worth_finishing))


def _end_at_next_signal(worker: Any) -> None:
    for number in _SIGNALS:
        celery_worker.install_worker_term_hard_handler(worker, sig=number.name, callback=_shut_down)


def _finish_first(worker: Any, is_worth_finishing: Judge, *_: Any) -> None:
    """Celery's loop goes on, so that the worker stays healthy, and acknowledges its tasks."""
    Transport.wants = lambda: False
    _end_at_next_signal(worker)
    if state.reserved_requests:
        celery_worker.safe_say("worker: finishing its task before it stops; a second signal gives the task back")
    threading.Thread(target=_end_after_tasks, args=(is_worth_finishing,), name="shutdown", daemon=True).start()


def _end_after_tasks(is_worth_finishing: Judge) -> None:
    until = time.monotonic() + PATIENCE_S
    while state.reserved_requests and time.monotonic() < until:
        with suppress(RuntimeError, ValueError):  # the set has changed meanwhile, or it is not a task of Quorate
            if any(is_worth_finishing(*split_id(request.id)) for request in set(state.reserved_requests)):
                until = time.monotonic() + PATIENCE_S
        time.sleep(LOOK_EVERY_S)
    if not _is_ending.is_set():
        os.kill(os.getpid(), signal.SIGTERM)


def _shut_down(worker: Any) -> None:
    _is_ending.set()
    timer = threading.Timer(LONGEST_S, _end_now)
    timer.daemon = True
    timer.start()
    celery_worker.on_cold_shutdown(worker)


def _end_now() -> None:
    """The run sends a task again when its heartbeats stop."""
    celery_worker.safe_say(f"worker: killing the processes that have not ended in {LONGEST_S:g} s")
    for child in active_children():
        with suppress(ProcessLookupError):
            os.kill(child.pid, signal.SIGKILL)
    exit_child(EX_OK)
