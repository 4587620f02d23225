"""The state store: the owner of a run, its progress, a flag to cancel it, and the heartbeats of workers.

A run survives the loss of all this, because its commits are in the object store.
"""

import contextlib
import json
import os
import time
from collections.abc import Iterable
from pathlib import Path
from typing import IO, Literal, Protocol

from quorate.infra.disk.file_locks import has_owner, locked
from quorate.infra.disk.file_status import exists, matching
from quorate.infra.disk.files import NO_WAIT, open_regular, store_errors, write_whole
from quorate.schemas.disk_faults import DiskFault

Answer = Literal["mine", "missing", "taken"]
"""Who has a lease: the caller; nobody, because the store was emptied (acquire it again); or another loop (stop)."""

LONGEST = 16 * 2**20
"""Bytes that are read at most, of a value or an owner's name."""

WAITING = "@waiting"
"""The id of the heartbeat in whose note a loop says for whom it waits. No attempt has an @ in its id."""


def claim_name(site: str) -> str:
    """The name under which a worker holds the lease on its site. No run has an @ in its name."""
    return f"site@{site}"


def site_beat(site: str, attempt_id: str) -> str:
    """The id in the heartbeat of a site with its own Redis user, which can write no others."""
    return f"{site}:{attempt_id}"


HUNG, DISK = "@hung", "@disk"
"""In the place of a run, for the heartbeats with which workers say that a task hangs, or give a DiskFault."""


def hang_beat(site: str) -> str:
    """The id of a site's heartbeat under HUNG or DISK. It counts only with a note."""
    return site_beat(site, "worker")


def hung_sites(state: "StateStore", sites: Iterable[str]) -> set[str]:
    """Return those of the sites that say so. Raises StoreError."""
    return set(_worker_notes(state, HUNG, sites))


def disk_faults(state: "StateStore", sites: Iterable[str]) -> dict[str, DiskFault]:
    """Return why sites cannot write their ledgers, if they say so. Raises StoreError."""
    notes = _worker_notes(state, DISK, sites)
    return {site: DiskFault(note) for site, note in notes.items() if note in tuple(DiskFault)}


def _worker_notes(state: "StateStore", subject: str, sites: Iterable[str]) -> dict[str, str]:
    by_beat = {hang_beat(site): site for site in sites}
    notes = state.notes(subject, by_beat) if by_beat else {}
    return {by_beat[beat]: note for beat, note in notes.items() if note}


class StateStore(Protocol):
    """A lease, a value, flags and heartbeats per run. Times are in seconds."""

    def acquire(self, run: str, owner: str, ttl_s: float) -> bool:
        """Take the lease on the run, if nobody else has it. Returns whether that worked."""

    def save(self, run: str, owner: str, ttl_s: float, value: str | None = None) -> Answer:
        """Atomically extend the lease and save the value (None keeps the old one)."""

    def load(self, run: str) -> str | None:
        """The value last saved, or None."""

    def owner(self, run: str) -> tuple[str, float | None] | None:
        """The owner, if there is one, and the seconds until its lease ends (None: it ends with the process)."""

    def release(self, run: str, owner: str) -> None:
        """Give up the lease, if the owner still has it."""

    def flag(self, run: str, name: str) -> None:
        """Set a flag for the owner of the run, e.g. `cancel`."""

    def flagged(self, run: str, name: str) -> bool:
        """Whether the flag is set."""

    def forget(self, run: str) -> None:
        """Remove the value, the flags and the note WAITING of a run that has ended."""

    def beat(self, run: str, attempt_id: str, ttl_s: float, note: str = "") -> None:
        """A heartbeat: a worker is working on this attempt at a task. It is valid for `ttl_s` seconds."""

    def notes(self, run: str, attempt_ids: Iterable[str]) -> dict[str, str]:
        """The notes of those that have a valid heartbeat."""

    def beating(self, run: str, attempt_ids: Iterable[str]) -> set[str]:
        """Which of these have a valid heartbeat."""


class FileState:
    """The state store for one process. The lease is a lock file per run."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self._locks: dict[str, IO[bytes]] = {}

    def acquire(self, run: str, owner: str, ttl_s: float) -> bool:
        """As StateStore. The lock ends with the process, so `ttl_s` does not matter."""
        if run in self._locks:
            return True
        path = self._path(f"{run}.lock")
        with store_errors(path):
            flags = os.O_APPEND | os.O_CREAT | os.O_WRONLY | NO_WAIT
            lock = os.fdopen(os.open(path, flags, 0o666), "ab")
        with contextlib.ExitStack() as opened:
            opened.callback(lock.close)
            if not locked(lock, path=path):
                return False
            opened.pop_all()
        self._locks[run] = lock
        with contextlib.suppress(OSError):  # on a full disk the name is missing, but the lock is valid
            lock.truncate(0)
            os.write(lock.fileno(), b" " + owner.encode())  # on Windows, the lock hides the first byte
        return True

    def owner(self, run: str) -> tuple[str, float | None] | None:
        """As StateStore. Creates no folder and no file."""
        name = f"{run}.lock"
        with store_errors(name), contextlib.suppress(FileNotFoundError), open_regular(self.root / name) as lock:
            if has_owner(lock, self.root / name):
                lock.seek(1)
                return lock.read(LONGEST).decode(errors="replace") or "another process", None
        return None

    def save(self, run: str, owner: str, ttl_s: float, value: str | None = None) -> Answer:
        """As StateStore."""
        if run not in self._locks:
            return "taken"
        if value is not None:
            self._write(f"{run}.json", value)
        return "mine"

    def load(self, run: str) -> str | None:
        """As StateStore."""
        path, absent = self._path(f"{run}.json"), (FileNotFoundError, ValueError, KeyError)
        with store_errors(path.name), contextlib.suppress(*absent), open_regular(path) as file:
            return str(json.loads(file.read(LONGEST))["value"])
        return None

    def release(self, run: str, owner: str) -> None:
        """As StateStore."""
        if (lock := self._locks.pop(run, None)) is not None:
            lock.close()

    def flag(self, run: str, name: str) -> None:
        """As StateStore."""
        self._write(f"{run}@{name}", "")  # no run has an @ in its name

    def flagged(self, run: str, name: str) -> bool:
        """As StateStore."""
        return exists(self._path(f"{run}@{name}"))

    def forget(self, run: str) -> None:
        """As StateStore."""
        with store_errors(self.root):
            for path in matching(self.root, f"{run}@*"):
                path.unlink(missing_ok=True)
            self._path(f"{run}.json").unlink(missing_ok=True)

    def beat(self, run: str, attempt_id: str, ttl_s: float, note: str = "") -> None:
        """Nothing to do: the loop and the worker are the same process."""

    def notes(self, run: str, attempt_ids: Iterable[str]) -> dict[str, str]:
        """Always empty, like `beating`."""
        return {}

    def beating(self, run: str, attempt_ids: Iterable[str]) -> set[str]:
        """Always empty, because a task in this process is done before the loop can ask."""
        return set()

    def _path(self, name: str) -> Path:
        with store_errors(self.root):
            self.root.mkdir(parents=True, exist_ok=True)
        return self.root / name

    def _write(self, name: str, value: str) -> None:
        path = self._path(name)
        with store_errors(path):
            write_whole(path, json.dumps({"value": value, "written": time.time()}).encode())
