"""Saves hashing an upload twice when the worker and the orchestrator are one process.

The orchestrator still reads the stored file. If that equals the bytes that were hashed, it has their hash, and
comparing is many times as fast as hashing.
"""

import threading

MIN_BYTES, MAX_BYTES = 256 * 1024, 32 * 1024 * 1024
"""The smallest upload that is kept, and the size of all together."""


class KnownHashes:
    """The latest large uploads of this process that it has not read back yet, by their SHA-256."""

    def __init__(self) -> None:
        self._uploads: dict[str, bytes] = {}
        self._lock = threading.Lock()

    def add(self, sha256: str, data: bytes) -> None:
        """Keep bytes whose hash was just computed. The oldest ones make room."""
        if not MIN_BYTES <= len(data) <= MAX_BYTES:
            return
        with self._lock:
            self._uploads[sha256] = data
            while sum(map(len, self._uploads.values())) > MAX_BYTES:
                del self._uploads[next(iter(self._uploads))]

    def confirm(self, sha256: str, data: bytes) -> bool:
        """Whether these bytes are known to have this hash. The upload is then forgotten."""
        with self._lock:
            return self._uploads.pop(sha256, None) == data
