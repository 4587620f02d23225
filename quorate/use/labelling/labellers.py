"""Who is labelling a table, and which batches the others must leave alone.

A page holds its batch while it is open. A batch that was handed out is held until its labeller takes the next one.
"""

import hashlib
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path

from quorate.infra.disk.file_locks import has_owner, locked
from quorate.infra.disk.files import os_errors
from quorate.schemas.advice import Flag
from quorate.schemas.errors import ConfigError
from quorate.use.labelling.history import Claim
from quorate.use.labelling.log_file import beside, is_named

PAGE = "page"
"""The labeller of a page without a name. Further ones that are open at the same time get a number."""

PYTHON = "Python"

CALL = "\0call"
"""Who is present during a call that opens no page. No labeller can have this name."""

HELD_S = 7 * 24 * 3600
"""After so long, a batch that was handed out is taken for abandoned."""


def name_of(file: Path, table: Path) -> str:
    """Return what the log calls a batch or a file of answers: its path from the table."""
    path = os.path.abspath(file.expanduser())
    with suppress(ValueError):  # on another drive of Windows
        path = os.path.relpath(path, table.parent)
    return os.fsencode(Path(path).as_posix()).decode(errors="replace")


@contextmanager
def seated(table: Path, name: str | None, unnamed: str = PAGE) -> Iterator[str]:
    """Yield a labeller, who counts as present until the block ends. Raises ConfigError.

    While anybody is present, readers accept a table that is behind its log.
    """
    for own in [name] if name else (unnamed if number == 1 else f"{unnamed} {number}" for number in count(1)):
        seat = _seat(table, own)
        with os_errors(ConfigError, f"cannot write beside {table}"):
            file = open(seat, "ab", buffering=0, opener=_shared)  # noqa: SIM115
        with file:
            if locked(file) and is_named(file, seat):
                try:
                    yield own
                finally:
                    with suppress(OSError):
                        seat.unlink()
                return
    raise ConfigError(f"{name} is labelling {table} already", hint="use that page, or another " + Flag("labeller"))


def is_present(table: Path, labeller: str) -> bool:
    """Return whether a labeller has a page open."""
    seat = _seat(table, labeller)
    try:
        with seat.open("rb") as file:
            return has_owner(file, seat)
    except FileNotFoundError:
        return False


def is_held(table: Path, labeller: str, claim: Claim) -> bool:
    """Return whether the open images of a batch are still its labeller's."""
    if claim.batch.file is None:
        return is_present(table, labeller)
    return time.time() - claim.time_s < HELD_S


def _seat(table: Path, labeller: str) -> Path:
    return beside(table, f"seat-{hashlib.sha256(labeller.encode()).hexdigest()[:12]}")


def _shared(path: str, flags: int) -> int:
    """A killed page leaves its file, and another user must be able to lock it."""
    return os.open(path, os.O_RDONLY if os.path.exists(path) and not os.access(path, os.W_OK) else flags, 0o666)
