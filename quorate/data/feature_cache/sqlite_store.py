"""Byte strings by key in a SQLite file that several processes share."""

import contextlib
import os
import sqlite3
import stat
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from pathlib import Path

import structlog

from quorate.infra.disk.file_status import exists
from quorate.schemas.errors import StoreError

MMAP_SIZE = 4 * 2**20
"""Bytes of a file that are read through mapped memory. They count as memory of the process, so not all are."""

KEYS_PER_QUERY = 500

COUNT_BY_KIND = "SELECT substr(key, 1, instr(key || ':', ':') - 1), COUNT(*) FROM kept GROUP BY 1"

DAMAGE = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR)
"""Primary codes of errors. Our statements are fixed, so the last means that the table's definition is damaged."""

TABLE = "CREATE TABLE IF NOT EXISTS kept (key TEXT PRIMARY KEY, value BLOB NOT NULL)"

SELECT = "SELECT own.key, own.value FROM kept LEFT JOIN kept AS own ON own.rowid = kept.rowid WHERE kept.key IN ({})"
"""It takes each key from its row, because a damaged index may point to another row, or to none."""

Read = Callable[[Iterable[str], int], dict[str, bytes]]
"""Returns the undamaged values of a given size among some keys."""

log = structlog.get_logger()


class SqliteStore:
    """Byte strings by key in one SQLite file. The first value written for a key stays until it is deleted.

    Each value carries a checksum. A damaged value counts as missing, because everything can be computed again. A
    damaged file is written anew with the values that can still be read. durable: false for values that need not survive
    a restart of the machine; writing them does not wait for the disk.
    """

    def __init__(self, path: Path, *, durable: bool = True) -> None:
        self.path, self.durable = path, durable

    @contextlib.contextmanager
    def reading(self) -> Iterator[Read]:
        """A function that reads values over one connection, which holds no lock between calls. Raises StoreError."""
        with self._store_errors():
            db = self._connect()
        with contextlib.closing(db):
            yield lambda keys, size: self._mending(db, partial(_select, keys=list(keys), size=size))

    def write(self, values: dict[str, bytes]) -> dict[str, bytes]:
        """Store all values or none, and return them as stored: what another process wrote first stays.

        Raises StoreError.
        """
        return self._access(partial(_insert, values=values)) if values else {}

    def delete(self, values: Mapping[str, bytes]) -> None:
        """Delete the keys that still have these values, all or none. Raises StoreError."""
        if values:
            rows = [(k, _with_checksum(v)) for k, v in values.items()]
            self._access(lambda db: db.executemany("DELETE FROM kept WHERE key = ? AND value = ?", rows))

    def count_by_kind(self) -> dict[str, int]:
        """The number of values by the part of their keys before `:`. Changes nothing.

        Raises StoreError, also if any page is damaged.
        """
        address = f"{self.path.absolute().as_uri()}?mode=ro"
        with self._store_errors():
            if not self.path.stat().st_size:
                return {}  # another process has just created the file
            with contextlib.closing(sqlite3.connect(address, uri=True)) as db:
                if db.execute("PRAGMA quick_check(1)").fetchall() != [("ok",)]:
                    raise sqlite3.DatabaseError("it is damaged")
                return dict(db.execute(COUNT_BY_KIND))

    def clear(self) -> None:
        """Delete everything and free its disk space. Raises StoreError."""
        self._access(lambda db: db.executescript("DELETE FROM kept; VACUUM"))

    def _access[T](self, access: Callable[[sqlite3.Connection], T]) -> T:
        with self._store_errors(), contextlib.closing(self._connect()) as db:
            return self._mending(db, access)

    def _mending[T](self, db: sqlite3.Connection, access: Callable[[sqlite3.Connection], T]) -> T:
        """The result of one transaction. If it meets damage, it is repeated on the mended file."""
        with self._store_errors():
            with self._noting_damage(), db:
                return access(db)
            _rewrite(db)
            with db:
                return access(db)

    @contextlib.contextmanager
    def _noting_damage(self) -> Iterator[None]:
        """Log and suppress an error that shows damage."""
        try:
            yield
        except (sqlite3.DatabaseError, UnicodeDecodeError) as e:
            code = getattr(e, "sqlite_errorcode", sqlite3.SQLITE_CORRUPT)  # Python finds bad text, and we a bad index
            if code & 0xFF not in DAMAGE:
                raise
            log.warning("mending a damaged cache", file=str(self.path), hint="what is lost is computed again")

    @contextlib.contextmanager
    def _store_errors(self) -> Iterator[None]:
        try:
            yield
        except (sqlite3.Error, OSError, UnicodeDecodeError) as e:
            raise StoreError(f"feature cache {self.path}: {e}", hint="QUORATE_CACHE names its folder") from e

    def _connect(self) -> sqlite3.Connection:
        """A connection to the file, which is replaced if it is too damaged to be opened."""
        self.path.parent.mkdir(parents=True, exist_ok=True)
        with self._noting_damage():
            return _open(self.path, self.durable)
        self.path.with_name(f"{self.path.name}-journal").unlink(missing_ok=True)
        self.path.unlink(missing_ok=True)
        return _open(self.path, self.durable)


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
        db.execute(TABLE)
    except sqlite3.Error:
        db.close()
        raise
    with contextlib.suppress(OSError):
        os.utime(path)  # `quorate cache --prune` reads the time of last use here
    return db


def _rewrite(db: sqlite3.Connection) -> None:
    """Keep the rows before the first damaged page and after the last. Other connections to the file stay valid."""
    with contextlib.closing(sqlite3.connect("")) as rescued:  # a temporary file that no kill leaves behind
        rescued.execute(TABLE)
        for order in ("ASC", "DESC"):
            with rescued, contextlib.suppress(sqlite3.DatabaseError):
                rows = db.execute(f"SELECT key, value FROM kept ORDER BY rowid {order}")
                with contextlib.closing(rows):
                    rescued.executemany("INSERT OR IGNORE INTO kept VALUES (?, ?)", rows)
        rescued.backup(db)


def _insert(db: sqlite3.Connection, values: dict[str, bytes]) -> dict[str, bytes]:
    """Add the values that are missing, and return all as they are stored."""
    db.execute("BEGIN IMMEDIATE")
    first = _select(db, values, len(next(iter(values.values()))))
    missing = [(k, _with_checksum(v)) for k, v in values.items() if k not in first]
    db.executemany("INSERT OR REPLACE INTO kept VALUES (?, ?)", missing)
    return values | first


def _select(db: sqlite3.Connection, keys: Iterable[str], size: int) -> dict[str, bytes]:
    """The undamaged values of `size` bytes among these keys."""
    wanted, rows = list(keys), dict[str, bytes]()
    for start in range(0, len(wanted), KEYS_PER_QUERY):
        some = wanted[start : start + KEYS_PER_QUERY]
        found = dict(db.execute(SELECT.format(",".join("?" * len(some))), some))
        if not found.keys() <= set(some):
            raise sqlite3.DatabaseError("its index is damaged")
        rows |= {k: v for k, v in found.items() if isinstance(v, bytes)}
    return {k: v[:-4] for k, v in rows.items() if len(v) == size + 4 and _with_checksum(v[:-4]) == v}


def _with_checksum(value: bytes) -> bytes:
    return value + zlib.crc32(value).to_bytes(4, "big")
