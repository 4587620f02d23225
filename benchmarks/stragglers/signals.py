"""Kills, freezes and slows down a child with all processes that it has started."""

import os
import signal
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress

import psutil

from benchmarks.peers.processes import descendants, slay
from quorate.infra.local.child_process import Child

PERIOD_S = 0.3
"""A slowed process runs once in this time, which is often enough for its heartbeats."""


def processes_of(child: Child) -> dict[int, psutil.Process]:
    """As `descendants`; none once it has ended, because another process may have its number then."""
    return descendants(child.process.pid) if child.process.poll() is None else {}


def cpu_seconds(pids: Iterable[int]) -> float:
    """What those that still exist have used so far."""
    seconds = 0.0
    for pid in pids:
        with suppress(psutil.NoSuchProcess):
            times = psutil.Process(pid).cpu_times()
            seconds += times.user + times.system
    return seconds


def send(pids: Iterable[int], number: signal.Signals) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def kill(child: Child) -> None:
    send(processes_of(child), signal.SIGSTOP)  # so that none replaces another, or reports its death
    send(processes_of(child), signal.SIGKILL)
    child.process.wait()


def stop(child: Child) -> None:
    """Let it clean up, also if it is frozen, and kill what is left."""
    processes = processes_of(child)
    try:
        send(processes, signal.SIGCONT)
        child.stop()
    finally:
        slay(processes)


@contextmanager
def slowed(child: Child, factor: float) -> Iterator[None]:
    """Within the block it runs for only 1 / factor of the time."""
    over = threading.Event()

    def cycle() -> None:
        pids = processes_of(child)
        while not over.wait(PERIOD_S / factor):
            send(pids, signal.SIGSTOP)
            stopped, pids = pids, processes_of(child)
            over.wait(PERIOD_S - PERIOD_S / factor)
            send(stopped, signal.SIGCONT)

    thread = threading.Thread(target=cycle, daemon=True)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()
