"""Remembers the cache keys of unchanged files, so that a search does not read a whole archive again."""

import os
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from quorate.data.feature_cache.cache import IMAGE, FeatureCache
from quorate.models._weights_hash import SETTLED_S
from quorate.schemas.base import digest

Keys = Callable[[Sequence[Path]], Iterable[str]]

KEY_BYTES = 96
"""Keys are padded to this size, because the cache reads values of one size."""


def remembered_keys(read_keys: Keys, cache: FeatureCache, min_side: int, paths: Sequence[Path]) -> list[str]:
    """The key of each file. read_keys: computes those of new and changed files. min_side: as for `image_key`."""
    stamps = [_stamp(path, min_side) for path in paths]  # first, so that a file that changes meanwhile is read again
    known = cache.read(filter(None, stamps), KEY_BYTES)
    new = [place for place, stamp in enumerate(stamps) if stamp not in known]
    keys = dict(zip(new, read_keys([paths[place] for place in new]), strict=True))
    if lasting := {stamps[place]: key for place, key in keys.items() if stamps[place] and key.startswith(IMAGE)}:
        cache.write({stamp: key.encode().ljust(KEY_BYTES) for stamp, key in lasting.items()})
    return [keys.get(place) or known[stamp].decode().rstrip() for place, stamp in enumerate(stamps)]


def _stamp(path: Path, min_side: int) -> str:
    """Changes when a file is written or replaced. Empty if it is missing, or so new that a change might not show."""
    try:
        status = os.stat(path)
    except OSError:
        return ""
    if time.time() - max(status.st_mtime, status.st_ctime) < SETTLED_S:
        return ""
    facts = (os.path.abspath(path), status.st_size, status.st_mtime_ns, status.st_ctime_ns, min_side)
    return f"file:{status.st_ino}:{digest(ascii(facts).encode())[:32]}"  # the inode keeps a folder's rows together
