"""The hidden file beside a table that has a line for each event. It only grows, and several processes may share it."""

import os
import shutil
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from io import FileIO
from pathlib import Path

from quorate.data.reading.label_log import checked, with_checksum
from quorate.infra.disk.file_locks import wait_for_lock
from quorate.infra.disk.file_status import exists, is_dir
from quorate.infra.disk.files import os_errors
from quorate.infra.disk.user_files import is_read_only
from quorate.schemas.advice import Flag, advise
from quorate.schemas.base import digest
from quorate.schemas.errors import ConfigError, StoreError
from quorate.use.labelling.events import Event

_ELSEWHERE = advise("if the archive is read-only, keep the table elsewhere with {}", Flag("to", "FILE.csv"))


def beside(table: Path, suffix: str) -> Path:
    """Return a hidden file that belongs to a table."""
    table = table.resolve()
    return table.with_name(f".{table.name}.{suffix}")


def is_named(file: FileIO, path: Path) -> bool:
    """Return whether an open file still has this name. Another process may have removed it before it was locked."""
    try:
        return os.path.samestat(os.fstat(file.fileno()), path.stat())
    except FileNotFoundError:
        return False


class LogFile:
    """Reads and appends events while it is `locked`. All threads may call it. Raises ConfigError.

    damaged: the numbers of the lines that are no event and are not mended yet, by their digests.
    """

    def __init__(self, table: Path) -> None:
        self.path = beside(table, "log")
        if not is_dir(self.path.parent):
            hint = "create it, or name another with " + Flag("to")
            raise ConfigError(f"there is no folder {self.path.parent}", hint=hint)
        for path in (self.path.parent, table, self.path):
            if exists(path) and is_read_only(path):
                raise ConfigError(f"{path} is read-only", hint=_ELSEWHERE)
        self._table = table
        self._lock = threading.RLock()
        self._file: FileIO | None = None
        self._end = 0
        self._lines = 0
        self.damaged: dict[str, int] = {}

    @contextmanager
    def locked(self) -> Iterator[list[Event]]:
        """Keep all others out, and yield the events that are new to this process. It may nest. Raises StoreError."""
        with self._lock:
            if self._file:
                yield []
                return
            with os_errors(StoreError, f"cannot open {self.path}"):
                file = self._file = self._open()
            try:
                yield self._read(file)
            finally:
                self._file = None
                self._close(file)

    def append(self, event: Event) -> None:
        """Save an event whole, or not at all. Raises StoreError."""
        assert self._file
        line = with_checksum(event.model_dump_json(exclude_defaults=True).encode()) + b"\n"
        with os_errors(StoreError, f"cannot save in {self.path.parent}", hint="make room, and try again"):
            try:
                rest = memoryview(line)
                while rest:
                    rest = rest[self._file.write(rest) :]
                os.fsync(self._file.fileno())
            except OSError:
                self._file.truncate(self._end)
                raise
        self._end += len(line)
        self._lines += 1

    def note_mended(self) -> None:
        """Save that the damaged lines need no more attention. Raises StoreError."""
        for line in list(self.damaged):
            self.append(Event(kind="mend", refers_to=line))
            del self.damaged[line]

    def _open(self) -> FileIO:
        while True:
            file = self.path.open("a+b", buffering=0)
            try:
                wait_for_lock(file.fileno())
            except OSError:
                file.close()
                raise
            if is_named(file, self.path):
                return file
            file.close()

    def _read(self, file: FileIO) -> list[Event]:
        """A line that a kill or a copy has cut off is ended, and counts as damaged."""
        with os_errors(StoreError, f"cannot read {self.path}"):
            size = file.seek(0, os.SEEK_END)
            if size < self._end:
                raise StoreError(f"{self.path} was removed or replaced", hint="end this command, and repeat it")
            if not size:
                with suppress(OSError):  # whoever may read or write the table may do so with its log
                    shutil.copymode(self._table, self.path)
            file.seek(self._end)
            data = file.read()
            if data and not data.endswith(b"\n"):
                file.write(b"\n")
            self._end = file.seek(0, os.SEEK_END)
        return list(self._events(data))

    def _events(self, data: bytes) -> Iterator[Event]:
        for line in data.splitlines():
            self._lines += 1
            try:
                event = Event.model_validate_json(checked(line))
            except ValueError:
                self.damaged[digest(line)] = self._lines
                continue
            if event.kind == "mend":
                self.damaged.pop(event.refers_to, None)
            else:
                yield event

    def _close(self, file: FileIO) -> None:
        with file, suppress(OSError):
            if not os.fstat(file.fileno()).st_size:
                self.path.unlink()
