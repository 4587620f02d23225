"""How a signal ends a worker: Ctrl-C does the same as SIGTERM, and neither can wait for ever.

After Ctrl-C, Celery alone would wait for the running task. After any signal, it would wait for a child that is frozen.
"""

import os
import signal
import threading
from contextlib import suppress
from typing import Any

from billiard import active_children
from celery.apps import worker as celery_worker
from celery.platforms import EX_OK

from quorate.infra.queues.celery_pool import exit_child

LONGEST_S = 15.0
"""Seconds from the signal to the end of the worker. Compose and the service of a site wait longer."""


def install_handlers(worker: Any) -> None:
    """Replace Celery's handlers of both signals."""
    for name in ("SIGINT", "SIGTERM"):
        celery_worker.install_worker_term_hard_handler(worker, sig=name, callback=_shut_down)


def _shut_down(worker: Any) -> None:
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
