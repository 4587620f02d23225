"""Finds and stops the processes that have outlived a killed `quorate up`.

They have inherited its lock, and Linux shows which processes share a lock and which one has taken it. So no process is
mistaken for another that once had its id. Without /proc, as on a Mac, none is found.
"""

import os
import re
import signal
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

import psutil

from quorate.infra.clock import poll

STOPS_WITHIN_S = 10.0
"""Seconds from SIGTERM to SIGKILL."""


def orphans_of(lock: Path) -> list[psutil.Process]:
    """The processes that hold the lock on a file, if the one that has taken it has ended. Otherwise none."""
    takers = {process: taker for process in psutil.process_iter() if (taker := _taker(process, lock)) is not None}
    is_alive = any(process.pid == taker for process, taker in takers.items())
    return [] if is_alive else list(takers)


def stop_orphans(orphans: Collection[psutil.Process], within_s: float = STOPS_WITHIN_S) -> None:
    """Send SIGTERM to those that lead a session. Then kill the others, and whatever is left of these sessions."""
    leaders = [process for process in orphans if process.pid == _session(process)]
    _send(leaders, signal.SIGTERM)
    members = _members(leaders)
    _wait_for(leaders, within_s)
    left = {*orphans, *members, *_members(leaders)}
    _send(left, signal.SIGKILL)
    _wait_for(left, max(within_s, STOPS_WITHIN_S))  # even a killed process needs time to release its locks


def _members(leaders: Collection[psutil.Process]) -> list[psutil.Process]:
    """The processes in the sessions of the leaders that still run."""
    sessions = {leader.pid for leader in leaders if _is_running(leader)}
    return [process for process in psutil.process_iter() if _session(process) in sessions]


def _session(process: psutil.Process) -> int | None:
    with suppress(OSError):
        return os.getsid(process.pid)
    return None


def _send(processes: Collection[psutil.Process], number: int) -> None:
    for process in processes:
        with suppress(psutil.Error):
            process.send_signal(number)


def _wait_for(processes: Collection[psutil.Process], within_s: float) -> None:
    """`psutil.wait_procs` would also wait for zombies, which nobody may reap in a container."""
    poll(lambda: not any(map(_is_running, processes)), within_s)


def _is_running(process: psutil.Process) -> bool:
    """Whether any of its threads runs."""
    with suppress(psutil.Error):
        return process.is_running() and (process.status() != psutil.STATUS_ZOMBIE or process.num_threads() > 1)
    return False


def _taker(process: psutil.Process, lock: Path) -> int | None:
    """The id of the process that has taken the lock, if this process shares it.

    psutil tells only that a file is open, as it is in a program that reads it.
    """
    folder = Path(f"/proc/{process.pid}")
    for number in _names(folder / "fd"):
        with suppress(OSError):
            file = folder / "fd" / number
            if file.readlink().name == lock.name and file.samefile(lock):  # the name first: a dead share would block
                held = re.search(rb"FLOCK +\w+ +WRITE +(-?\d+)", (folder / "fdinfo" / number).read_bytes())
                if held:
                    return int(held[1])
    return None


def _names(folder: Path) -> list[str]:
    """What a folder of /proc holds; nothing if the process has ended or belongs to another user."""
    try:
        return os.listdir(folder)
    except OSError:
        return []
