"""Two hidden files beside the table: what a later session needs to go on, and the answers that the table lacks."""

import json
import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Self

from pydantic import ConfigDict, TypeAdapter, ValidationError

from quorate.infra.disk.file_locks import locked
from quorate.infra.disk.file_status import exists, is_dir
from quorate.infra.disk.files import os_errors, read_whole, write_whole
from quorate.infra.disk.user_files import is_read_only
from quorate.schemas.advice import Flag, advise
from quorate.schemas.base import Frozen
from quorate.schemas.errors import ConfigError, StoreError
from quorate.use.labelling.table import Entry

LARGEST = 2**26
"""Bytes of a record."""

_CHANGES = TypeAdapter(dict[str, Entry])
_ELSEWHERE = advise("if the archive is read-only, keep the table elsewhere with {}", Flag("to", "FILE.csv"))


class Record(Frozen):
    """The options of the last session, and its batch by the names of the images.

    size, model: with which that batch was chosen. answers_before: in the table when it was made. answers: at the end.
    """

    model_config = ConfigDict(extra="ignore")

    classes: tuple[str, ...] = ()
    backbone: str | None = None
    groups: tuple[str, ...] | None = None
    exclude: tuple[str, ...] = ()
    columns: dict[str, str | None] = {}
    encoding: str | None = None
    images: tuple[str, ...] = ()
    turns: tuple[str, ...] = ()
    size: int = 0
    model: str | None = None
    answers_before: int = 0
    answers: int = 0


class Journal:
    """The hidden files of a table. Only one process can have them open. Raises ConfigError.

    Each change is a line, so a kill can only cut off one that was not confirmed yet.
    """

    def __init__(self, table: Path) -> None:
        table = table.resolve()
        self.record_file = table.with_name(f".{table.name}.json")
        self._path = table.with_name(f".{table.name}.journal")
        if not is_dir(table.parent):
            raise ConfigError(
                f"there is no folder {table.parent}", hint="create it, or name another with " + Flag("to")
            )
        for path in (table.parent, table):
            if exists(path) and is_read_only(path):
                raise ConfigError(f"{path} is read-only", hint=_ELSEWHERE)
        with os_errors(ConfigError, f"cannot write beside {table}", hint=_ELSEWHERE):
            self._file = self._path.open("a+b", buffering=0)
        if not self._take_lock():
            raise ConfigError(f"another session is labelling {table}", hint="use its page, or end it first")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with suppress(OSError):
            if not os.fstat(self._file.fileno()).st_size:
                self._path.unlink()
        self._file.close()

    def pending(self) -> dict[str, Entry]:
        """Return the last entry of each image that a session has left here."""
        self._file.seek(0)
        whole = self._file.read().rpartition(b"\n")
        self._file.truncate(len(whole[0] + whole[1]))
        entries: dict[str, Entry] = {}
        for line in whole[0].splitlines():
            with suppress(ValidationError):
                entries |= _CHANGES.validate_json(line)
        return entries

    def append(self, entries: Mapping[str, Entry]) -> None:
        """Save the new entries of some images, all or none. Raises StoreError."""
        line = json.dumps(entries).encode() + b"\n"
        with os_errors(
            StoreError, f"cannot save the answer in {self._path.parent}", hint="make room, and answer again"
        ):
            size = self._file.seek(0, os.SEEK_END)
            try:
                while line:
                    line = line[self._file.write(line) :]
                os.fsync(self._file.fileno())
            except OSError:
                self._file.truncate(size)
                raise

    def clear(self) -> None:
        """Forget the changes, because the table has them."""
        self._file.truncate(0)

    def record(self) -> Record:
        """Return the record. If it is lost, the table alone says where to go on."""
        try:
            return Record.model_validate_json(read_whole(self.record_file, LARGEST))
        except OSError, ValidationError:
            return Record()

    def keep(self, record: Record) -> None:
        """Replace the record. Raises StoreError."""
        with os_errors(StoreError, f"cannot write {self.record_file}"):
            write_whole(self.record_file, record.model_dump_json().encode(), self._move_with_mode)

    def _move_with_mode(self, new: str, old: str | Path) -> None:
        """A colleague may go on with the table."""
        os.chmod(new, os.fstat(self._file.fileno()).st_mode & 0o666)
        os.replace(new, old)

    def _take_lock(self) -> bool:
        """A session that is ending may have removed the file since it was opened."""
        is_taken = False
        try:
            with suppress(FileNotFoundError):
                is_taken = locked(self._file) and os.path.samestat(os.fstat(self._file.fileno()), self._path.stat())
        finally:
            if not is_taken:
                self._file.close()
        return is_taken
