"""The hash of a file of weights. It takes seconds, so the cache remembers it for as long as the file is unchanged."""

import hashlib
import re
import time
from contextlib import suppress
from pathlib import Path

from quorate.infra.disk.files import read_whole, write_whole
from quorate.schemas.base import digest

LARGE = 64 * 2**20
"""Bytes from which a hash is worth remembering."""

SETTLED_S = 3.0
"""A file that was written more recently could be written again with the same time stamp: FAT's are 2 s apart."""


def weights_hash(weights: Path, cache: Path | None = None) -> str:
    """Hex sha256 of a file. cache: a folder that may remember it. Raises OSError if the file cannot be read."""
    stamp = _stamp(weights)
    if cache is None or stamp is None:
        return _hash(weights)
    note = cache / "hashes" / stamp
    with suppress(OSError):
        if re.fullmatch(b"[0-9a-f]{64}", known := read_whole(note, 64)):
            return known.decode()
    found = _hash(weights)
    with suppress(OSError):
        if _stamp(weights) == stamp:
            note.parent.mkdir(parents=True, exist_ok=True)
            write_whole(note, found.encode())
    return found


def _hash(weights: Path) -> str:
    with weights.open("rb") as f:
        return hashlib.file_digest(f, "sha256").hexdigest()


def _stamp(weights: Path) -> str | None:
    """A name that changes when the file is written or replaced, also by `cp -p`. None for a small or new file."""
    status = weights.stat()
    if status.st_size < LARGE or time.time() - status.st_ctime < SETTLED_S:
        return None
    facts = (str(weights.resolve()), status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns)
    return digest(ascii(facts).encode())
