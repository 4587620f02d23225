"""The ledger of a site: a line of JSON for everything that leaves. It is on the disk before anything is sent.

Several processes append under a lock. A crash can leave an incomplete last line. Nothing was sent for that line, so
readers skip it and the next writer removes it.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO

from pydantic import ValidationError

from quorate.infra.disk.file_locks import wait_for_lock
from quorate.infra.disk.file_status import exists
from quorate.infra.disk.files import NO_WAIT, open_regular, os_errors
from quorate.schemas.advice import Command
from quorate.schemas.errors import LedgerError, LedgerWithoutLocks
from quorate.schemas.site_records import SentRecord
from quorate.workers.governance.spending import Spending

FILE = ".ledger.jsonl"
"""No run has this name, so it cannot clash with a folder of private state."""

BLOCK = 65_536


class Ledger:
    """The ledger in a private folder. Everything raises LedgerError."""

    def __init__(self, private: Path) -> None:
        self.path = private / FILE
        self._spending = Spending()
        self._position = 0
        self._yielded = 0

    def check(self) -> None:
        """Create the file if there is none, and so find out whether it can be written."""
        with self._locked():
            pass

    def size(self) -> int:
        """The bytes of its complete lines; 0 if there is no file. It never shrinks, unless lines are lost."""
        with self._reading() as file:
            return _complete_size(file) if file else 0

    def append(self, record: SentRecord, check: Callable[[], None] = lambda: None) -> None:
        """Add a line and wait for the disk. check: may raise instead; no other process writes in between."""
        with self.appending() as write:
            check()
            write(record)

    @contextmanager
    def appending(self) -> Iterator[Callable[[SentRecord], None]]:
        """Yield a function that adds a line and waits for the disk. No other process writes during the block."""
        with self._locked() as file:
            _drop_incomplete_line(file)
            yield partial(_write, file)

    def records(self, on_damage: Callable[[int], None]) -> Iterator[SentRecord]:
        """All lines, oldest first. on_damage: gets the number of each line that cannot be read."""
        for number, line in enumerate(self._lines(0), start=1):
            try:
                yield SentRecord.model_validate_json(line)
            except ValidationError:
                on_damage(number)

    def new_records(self) -> Iterator[SentRecord]:
        """The readable lines that no earlier call has yielded, oldest first."""
        for line in self._lines(self._yielded):
            self._yielded += len(line)
            with suppress(ValidationError):
                yield SentRecord.model_validate_json(line)

    def has_split_numbers(self, run: str) -> bool:
        """Whether masked numbers have left in parts for the latest run of this name."""
        found, name = False, f'"{run}"'.encode()
        for line in (line for line in self._lines(0) if name in line):
            with suppress(ValidationError):
                record = SentRecord.model_validate_json(line)
                if record.run == run and (record.split_numbers or record.what == "description"):
                    found = record.split_numbers
        return found

    def spending(self) -> Spending:
        """What all runs have spent. It reads only the lines that are new, and none may be damaged."""
        for line in self._lines(self._position):
            try:
                self._spending.add(SentRecord.model_validate_json(line))
            except ValidationError:
                hint = Command("ledger").quoted + " names the line; restore it from a backup"
                raise LedgerError("the ledger is damaged, so the spent epsilon is unknown", hint=hint) from None
            self._position += len(line)
        return self._spending

    def _lines(self, start: int) -> Iterator[bytes]:
        with self._reading() as file:
            if start > (_complete_size(file) if file else 0):
                raise LedgerError("the ledger has lost lines", hint="restore it, and restart the site")
            if file:
                file.seek(start)
                yield from (line for line in file if line.endswith(b"\n"))

    @contextmanager
    def _reading(self) -> Iterator[BinaryIO | None]:
        with os_errors(LedgerError, "cannot read the ledger", hint=f"it is {self.path}"), ExitStack() as opened:
            file = None
            with suppress(FileNotFoundError):
                file = opened.enter_context(open_regular(self.path))
            yield file

    @contextmanager
    def _locked(self) -> Iterator[BinaryIO]:
        hint = f"nothing leaves the site until the worker can write to {self.path}"
        with os_errors(LedgerError, "cannot write the ledger", hint=hint):
            if not exists(self.path):
                _create(self.path)
            with os.fdopen(os.open(self.path, os.O_RDWR | os.O_APPEND | NO_WAIT), "r+b") as file:
                with os_errors(LedgerWithoutLocks, self.path):
                    wait_for_lock(file.fileno())
                yield file


def _write(file: BinaryIO, record: SentRecord) -> None:
    file.write(record.model_dump_json().encode() + b"\n")
    file.flush()
    os.fsync(file.fileno())


def _create(path: Path) -> None:
    """Make an empty file that only its owner may read, and that is still there after a power cut."""
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    path.touch(mode=0o600)
    folder = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


def _drop_incomplete_line(file: BinaryIO) -> None:
    if (end := _complete_size(file)) < os.fstat(file.fileno()).st_size:
        file.truncate(end)


def _complete_size(file: BinaryIO) -> int:
    end = os.fstat(file.fileno()).st_size
    while end and os.pread(file.fileno(), 1, end - 1) != b"\n":
        start = max(0, end - BLOCK)
        end = start + os.pread(file.fileno(), end - start, start).rfind(b"\n") + 1
    return end
