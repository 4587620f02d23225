"""Processes by number: who came of whom, and how to kill them."""

import time
from collections.abc import Callable
from contextlib import suppress

import psutil


def descendants(pid: int) -> dict[int, psutil.Process]:
    """A process and all that came of it, as they are now, by number."""
    with suppress(psutil.NoSuchProcess):
        first = psutil.Process(pid)
        return {process.pid: process for process in (first, *first.children(recursive=True))}
    return {}


def slay(processes: dict[int, psutil.Process]) -> None:
    """Send SIGKILL to each, unless its number belongs to a newer process by now."""
    for process in processes.values():
        with suppress(psutil.NoSuchProcess):
            process.kill()


def wait_for(ready: Callable[[], bool], what: str, within_s: float = 120.0) -> None:
    """Wait until `ready` is true. Raises TimeoutError."""
    until = time.monotonic() + within_s
    while not ready():
        if time.monotonic() > until:
            raise TimeoutError(f"{what}: not in {within_s:g} s")
        time.sleep(0.05)
