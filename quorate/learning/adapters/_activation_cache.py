"""Outputs of frozen blocks on disk: 0.6 MB for an image in a ViT-B/16, too much for memory or for the feature cache.

They show the images almost as well as pixels do. So they are in a file without a name, which ends with its process.
"""

import os
import shutil
import tempfile
import threading
import weakref
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property, lru_cache
from pathlib import Path
from typing import BinaryIO

import structlog
import torch

MAX_BYTES = 4 * 2**30
"""Size of the file at most: 7,100 images of a ViT-B/16."""

MIN_FREE = 2 * 2**30
"""Bytes that it leaves free on the disk."""

log = structlog.get_logger()


class ActivationCache:
    """Float32 tensors by key. When it is full, it keeps what it has: an epoch would evict each entry before its use.

    folder: of the file; None for that of temporary files.
    """

    def __init__(self, folder: Path | None) -> None:
        self._folder = folder or Path(tempfile.gettempdir())
        self._places: dict[bytes, tuple[int, torch.Size]] = {}
        self._lock, self._size, self._is_full = threading.Lock(), 0, False

    def get(self, key: bytes, compute: Callable[[], torch.Tensor]) -> torch.Tensor:
        """The tensor of a key, from the file if it is there. Without a working disk it is computed each time."""
        with self._lock:
            if key in self._places:
                with suppress(OSError):
                    return self._read(*self._places[key])
            value = compute().contiguous()
            if not self._is_full and not self._add(key, value):
                self._is_full = True
                log.warning("no room to keep the output of frozen blocks for more images", kept=len(self._places))
            return value

    def _read(self, start: int, shape: torch.Size) -> torch.Tensor:
        self._file.seek(start)
        return torch.frombuffer(bytearray(self._file.read(4 * shape.numel())), dtype=torch.float32).view(shape)

    def _add(self, key: bytes, value: torch.Tensor) -> bool:
        """Returns whether there was room."""
        data = value.numpy().tobytes()
        try:
            self._file.seek(self._size)
            room = min(MAX_BYTES - self._size, shutil.disk_usage(self._folder).free - MIN_FREE)
            if len(data) > room or self._file.write(data) < len(data):
                return False
        except OSError:
            return False
        self._places[key] = (self._size, value.shape)
        self._size += len(data)
        return True

    @cached_property
    def _file(self) -> BinaryIO:
        self._folder.mkdir(parents=True, exist_ok=True)
        file = tempfile.TemporaryFile(buffering=0, dir=self._folder)  # noqa: SIM115
        weakref.finalize(self, file.close)
        return file


def cache_of(folder: Path | None, experiment: str) -> ActivationCache:
    """The cache of this process. Another experiment replaces it with an empty one."""
    return _latest(folder, experiment, os.getpid())  # after a fork, two processes must not append to one file


@lru_cache(maxsize=1)
def _latest(folder: Path | None, *_: object) -> ActivationCache:
    return ActivationCache(folder)
