"""Finds and stops the processes that have outlived a killed `quorate up`.

They have inherited its lock, and Linux shows which processes share a lock and which one has taken it. So no process is
mistaken for another that once had its id. Without /proc, as on a Mac, none is found.
"""

import os
import re
import signal
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from quorate.infra.clock import poll

PROC = Path("/proc")
STOPS_WITHIN_S = 10.0
"""Seconds from SIGTERM to SIGKILL. A worker gives its task five of them."""


@dataclass(frozen=True)
class Process:
    """A process of this machine. started: in ticks since the boot; it tells apart processes with the same id."""

    pid: int
    session: int
    started: int

    def is_running(self) -> bool:
        """Whether this very process still runs."""
        return _process(self.pid) == self

    def send(self, number: int) -> None:
        """Send a signal, unless the process has ended."""
        if self.is_running():
            with suppress(ProcessLookupError, PermissionError):
                os.kill(self.pid, number)


def orphans_of(lock: Path) -> list[Process]:
    """The processes that hold the lock on a file, if the one that has taken it has ended. Otherwise none."""
    takers = {process: taker for process in _processes() if (taker := _taker(process, lock)) is not None}
    is_alive = any(process.pid == taker for process, taker in takers.items())
    return [] if is_alive else list(takers)


def stop_orphans(orphans: Collection[Process], within_s: float = STOPS_WITHIN_S) -> None:
    """Send SIGTERM to those that lead a session. Then kill the others, and whatever is left of these sessions."""
    leaders = [process for process in orphans if process.pid == process.session]
    for leader in leaders:
        leader.send(signal.SIGTERM)
    members = _members(leaders)
    _wait_for(leaders, within_s)
    left = {*orphans, *members, *_members(leaders)}
    for process in left:
        process.send(signal.SIGKILL)
    _wait_for(left, max(within_s, STOPS_WITHIN_S))  # even a killed process needs time to release its locks


def _members(leaders: Collection[Process]) -> list[Process]:
    """The processes in the sessions of the leaders that still run."""
    sessions = {leader.session for leader in leaders if leader.is_running()}
    return [process for process in _processes() if process.session in sessions]


def _wait_for(processes: Collection[Process], within_s: float) -> None:
    poll(lambda: not any(process.is_running() for process in processes), within_s)


def _processes() -> Iterator[Process]:
    pids = (int(name) for name in _names(PROC) if name.isdecimal())
    return filter(None, map(_process, pids))


def _process(pid: int) -> Process | None:
    """None if there is no such process, or if it has ended with all its threads."""
    try:
        fields = (PROC / str(pid) / "stat").read_bytes().rpartition(b")")[2].split()
        state, session, threads, started = fields[0], int(fields[3]), int(fields[17]), int(fields[19])
    except (OSError, IndexError):
        return None
    return None if state == b"Z" and threads <= 1 else Process(pid, session, started)


def _taker(process: Process, lock: Path) -> int | None:
    """The id of the process that has taken the lock, if this process shares it. Having the file open does not count."""
    folder = PROC / str(process.pid)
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
