"""The stream: the write-ahead log of a run.

Workers append manifests and failures; the loop appends its decisions before it acts on them. After a crash the loop
replays the entries since its last commit, and reaches the same state.
"""

import json
import os
from bisect import bisect_right
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, Literal, Protocol

from quorate.infra.clock import Clock
from quorate.infra.disk.file_status import exists
from quorate.infra.disk.files import lines, store_errors, without_waiting, write_whole
from quorate.schemas.errors import StoreError

Author = Literal["manifest", "failure", "decision"]
REFUSED = "refused"
"""The author of an entry that replaces one without a valid signature. Its body is the reason."""

START = "0"
"""The cursor before the first entry."""

LONGEST = 64 * 2**20
"""Bytes of the longest line of a file: the manifest of 100,000 clients."""


@dataclass(frozen=True)
class Entry:
    """An entry of the log. at: seconds of the run's clock. body: JSON, not validated yet."""

    id: str
    at: float
    author: str
    body: str


@dataclass(frozen=True)
class SignedEntry(Entry):
    """An answer with a valid signature. site: who has signed it; None is the pool."""

    site: str | None


def position(cursor: str) -> tuple[int, ...]:
    """The key to sort cursors by. Ids are `<number>`, or `<milliseconds>-<number>`.

    >>> position("9") < position("10"), position(START) < position("1763000000000-0") < position("1763000000000-1")
    (True, True)
    """
    return tuple(int(part) for part in cursor.split("-"))


class StreamWriter(Protocol):
    """What a worker needs of a stream."""

    def append(self, run: str, author: Author, body: str) -> Entry:
        """Add an entry, which survives a crash of this process. Raises StoreError."""


class Stream(StreamWriter, Protocol):
    """An ordered log per run. Ids grow and are never used again."""

    def read(self, run: str, after: str, until: float) -> list[Entry]:
        """The entries after a cursor, oldest first. If there are none, wait for one until that moment of the clock.

        On a wall clock it may return earlier with none, or with some of the entries: read again.
        """

    def trim(self, run: str, upto: str) -> None:
        """Delete the entries up to and including a cursor."""

    def delete(self, run: str) -> None:
        """Delete the log of a run that has ended."""


class FileStream:
    """A file of JSON lines per run, for one process. Drops an incomplete last line, which was never acknowledged."""

    def __init__(self, root: Path, clock: Clock) -> None:
        self.root, self.clock = root, clock
        self._entries: dict[str, list[Entry]] = {}
        self._reached: dict[str, int] = {}

    def append(self, run: str, author: Author, body: str) -> Entry:
        """As Stream."""
        entries = self._load(run)
        last = int(entries[-1].id) if entries else int(START)
        last = max(last, self._reached.get(run, last))  # a file that has lost its end may have had more entries
        entry = Entry(str(last + 1), self.clock.now(), author, body)
        self._write(run, (json.dumps(vars(entry)) + "\n").encode())
        entries.append(entry)
        return entry

    def read(self, run: str, after: str, until: float) -> list[Entry]:
        """As Stream. No other process writes here, so if there is nothing new, time passes until `until`."""
        entries, reached = self._load(run), position(after)[0]  # the run may have begun on Redis, with its cursors
        self._reached[run] = reached
        new = entries[bisect_right(entries, reached, key=lambda entry: int(entry.id)) :]
        if not new:
            self.clock.wait(until)
        return new

    def trim(self, run: str, upto: str) -> None:
        """As Stream, but keeps the last entry, so that later ids are larger even after a restart."""
        entries = self._load(run)
        kept = [e for e in entries if int(e.id) > position(upto)[0]] or entries[-1:]
        with store_errors(f"stream of {run}"):
            write_whole(self._path(run), "".join(json.dumps(vars(e)) + "\n" for e in kept).encode())
            self._entries[run] = kept

    def delete(self, run: str) -> None:
        """As Stream."""
        self._entries.pop(run, None)
        with store_errors(f"stream of {run}"):
            self._path(run).unlink(missing_ok=True)

    def _path(self, run: str) -> Path:
        return self.root / f"{run}.stream"

    def _open(self, run: str) -> BinaryIO:
        return open(self._path(run), "ab", buffering=0, opener=without_waiting)

    def _write(self, run: str, line: bytes) -> None:
        """Write all of the line or nothing: on a full disk, a part of it would become the beginning of the next one."""
        with store_errors(f"stream of {run}"), self._open(run) as file:
            end = os.fstat(file.fileno()).st_size
            written = file.write(line)
            if written < len(line):
                file.truncate(end)
        if written < len(line):
            raise StoreError(f"stream of {run}: {written} of {len(line)} bytes written", hint="is the disk full?")

    def _load(self, run: str) -> list[Entry]:
        if run not in self._entries:
            path = self._path(run)
            with store_errors(path):
                self.root.mkdir(parents=True, exist_ok=True)
                complete = [s for s in (lines(path, LONGEST) if exists(path) else ()) if s.endswith(b"\n")]
            entries = [_entry(line, path, number) for number, line in enumerate(complete, start=1)]
            with store_errors(f"stream of {run}"), self._open(run) as file:
                file.truncate(sum(map(len, complete)))
            self._entries[run] = entries
        return self._entries[run]


def _entry(line: bytes, path: Path, number: int) -> Entry:
    try:
        entry = Entry(**json.loads(line))
        int(entry.id)
        float(entry.at)
    except ValueError, TypeError, RecursionError:
        hint = "without this file the run continues from its last version"
        raise StoreError(f"{path}: line {number} is damaged", hint=hint) from None
    return entry
