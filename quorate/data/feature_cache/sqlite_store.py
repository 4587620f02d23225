"""Byte strings by key in a SQLite file that several processes share."""

import contextlib
import os
import sqlite3
import stat
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path

from quorate.infra.disk.file_status import exists
from quorate.schemas.errors import StoreError

MMAP_SIZE = 4 * 2**20
"""Bytes of a file that are read through mapped memory. They count as memory of the process, so not all are."""

KEYS_PER_QUERY = 500

COUNT_BY_KIND = "SELECT substr(key, 1, instr(key || ':', ':') - 1), COUNT(*) FROM kept GROUP BY 1"

Read = Callable[[Iterable[str], int], dict[str, bytes]]
"""Returns the undamaged values of a given size among some keys."""


class SqliteStore:
    """Byte strings by key in one SQLite file. The first value written for a key stays until it is deleted.

    Each value carries a checksum. A damaged file is replaced with an empty one, and a damaged value counts as missing,
    because everything can be computed again. durable: false for values that need not survive a restart of the machine;
    writing them does not wait for the disk.
    """

    def __init__(self, path: Path, *, durable: bool = True) -> None:
        self.path, self.durable = path, durable

    @contextlib.contextmanager
    def reading(self) -> Iterator[Read]:
        """A function that reads values over one connection, which holds no lock between calls. Raises StoreError."""

        def read(keys: Iterable[str], size: int) -> dict[str, bytes]:
            with self._store_errors():
                return _select(db, keys, size)

        with self._store_errors():
            db = self._connect()
        with contextlib.closing(db):
            yield read

    def write(self, values: dict[str, bytes]) -> dict[str, bytes]:
        """Store all values or none, and return them as stored: what another process wrote first stays.

        Raises StoreError.
        """
        if not values:
            return {}
        with self._transaction() as db:
            db.execute("BEGIN IMMEDIATE")
            first = _select(db, values, len(next(iter(values.values()))))
            missing = [(k, _with_checksum(v)) for k, v in values.items() if k not in first]
            db.executemany("INSERT OR REPLACE INTO kept VALUES (?, ?)", missing)
        return values | first

    def delete(self, values: Mapping[str, bytes]) -> None:
        """Delete the keys that still have these values, all or none. Raises StoreError."""
        if values:
            rows = [(k, _with_checksum(v)) for k, v in values.items()]
            with self._transaction() as db:
                db.executemany("DELETE FROM kept WHERE key = ? AND value = ?", rows)

    def count_by_kind(self) -> dict[str, int]:
        """The number of values by the part of their keys before `:`. Changes nothing. Raises StoreError."""
        address = f"{self.path.absolute().as_uri()}?mode=ro"
        with self._store_errors():
            if not self.path.stat().st_size:
                return {}  # another process has just created the file
            with contextlib.closing(sqlite3.connect(address, uri=True)) as db:
                return dict(db.execute(COUNT_BY_KIND))

    def clear(self) -> None:
        """Delete everything and free its disk space. Raises StoreError."""
        with self._transaction() as db:
            db.execute("DELETE FROM kept")
        with self._store_errors(), contextlib.closing(self._connect()) as db:
            db.execute("VACUUM")

    @contextlib.contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        with self._store_errors(), contextlib.closing(self._connect()) as db, db:
            yield db

    @contextlib.contextmanager
    def _store_errors(self) -> Iterator[None]:
        try:
            yield
        except (sqlite3.Error, OSError) as e:
            raise StoreError(f"feature cache {self.path}: {e}", hint="QUORATE_CACHE names its folder") from e

    def _connect(self) -> sqlite3.Connection:
        """A connection to the file, which is replaced if it is damaged."""
        self.path.parent.mkdir(parents=True, exist_ok=True)
        try:
            db = _open(self.path, self.durable)
        except sqlite3.OperationalError:
            raise
        except sqlite3.DatabaseError:
            self.path.with_name(f"{self.path.name}-journal").unlink(missing_ok=True)
            self.path.unlink(missing_ok=True)
            db = _open(self.path, self.durable)
        with contextlib.suppress(OSError):
            os.utime(self.path)  # `quorate cache --prune` reads the time of last use here
        return db


def _make_private(path: Path) -> None:
    """Let only the owner read the file, because features show much of their images. SQLite's journals inherit that.

    A file that its group may write was shared on purpose, and stays so. An existing file is not opened: closing it
    would release the locks of this process.
    """
    with contextlib.suppress(OSError):  # SQLite reports what matters
        if not exists(path):
            path.touch(mode=0o600, exist_ok=False)
        elif (mode := path.stat().st_mode) & 0o077 and not mode & stat.S_IWGRP:
            path.chmod(mode & 0o700)


def _open(path: Path, durable: bool) -> sqlite3.Connection:
    _make_private(path)
    # One thread at a time uses a connection, but not always the thread that opened it closes it.
    db = sqlite3.connect(path, timeout=60, check_same_thread=False)
    try:
        db.execute(f"PRAGMA mmap_size = {MMAP_SIZE}").fetchone()
        if not durable:
            db.execute("PRAGMA synchronous = OFF")
        db.execute("CREATE TABLE IF NOT EXISTS kept (key TEXT PRIMARY KEY, value BLOB NOT NULL)")
        db.execute("SELECT value FROM kept LIMIT 1").fetchone()
    except sqlite3.Error:
        db.close()
        raise
    return db


def _select(db: sqlite3.Connection, keys: Iterable[str], size: int) -> dict[str, bytes]:
    """The undamaged values of `size` bytes among these keys."""
    wanted, rows = list(keys), dict[str, bytes]()
    for start in range(0, len(wanted), KEYS_PER_QUERY):
        some = wanted[start : start + KEYS_PER_QUERY]
        marks = ",".join("?" * len(some))
        rows |= db.execute(f"SELECT key, value FROM kept WHERE key IN ({marks})", some).fetchall()
    return {k: v[:-4] for k, v in rows.items() if len(v) == size + 4 and _with_checksum(v[:-4]) == v}


def _with_checksum(value: bytes) -> bytes:
    return value + zlib.crc32(value).to_bytes(4, "big")
