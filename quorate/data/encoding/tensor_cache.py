"""Keeps on disk what each epoch would compute again: decoded images, and the outputs of frozen blocks.

They are too large for memory, and they show the images. So they are in a file without a name, which ends with its
process.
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
"""Size of the file at most: 28,000 decoded images of 224 pixels, or 7,100 outputs of a ViT-B/16."""

MIN_FREE = 2 * 2**30
"""Bytes that it leaves free on the disk."""

log = structlog.get_logger()


class TensorCache:
    """Tensors by key. When it is full, it keeps what it has: an epoch would evict each entry before its use.

    folder: of the file; None for that of temporary files.
    """

    def __init__(self, folder: Path | None) -> None:
        self._folder = folder or Path(tempfile.gettempdir())
        self._places: dict[bytes, tuple[int, torch.Size, torch.dtype]] = {}
        self._lock, self._size, self._is_full = threading.Lock(), 0, False

    def get(self, key: bytes, compute: Callable[[], torch.Tensor]) -> torch.Tensor:
        """The tensor of a key, from the file if it is there. Without a working disk it is computed each time."""
        with self._lock, suppress(OSError):
            if key in self._places:
                return self._read(*self._places[key])
        value = compute().contiguous()
        with self._lock:
            if not self._is_full and not self._add(key, value):
                self._is_full = True
                log.warning("no room to keep more decoded images or outputs of frozen blocks", kept=len(self._places))
        return value

    def _read(self, start: int, shape: torch.Size, dtype: torch.dtype) -> torch.Tensor:
        self._file.seek(start)
        return torch.frombuffer(bytearray(self._file.read(dtype.itemsize * shape.numel())), dtype=dtype).view(shape)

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
        self._places[key] = (self._size, value.shape, value.dtype)
        self._size += len(data)
        return True

    @cached_property
    def _file(self) -> BinaryIO:
        self._folder.mkdir(parents=True, exist_ok=True)
        file = tempfile.TemporaryFile(buffering=0, dir=self._folder)  # noqa: SIM115
        weakref.finalize(self, file.close)
        return file


def cache_of(folder: Path | None, experiment: str) -> TensorCache:
    """The cache of this process. Another experiment replaces it with an empty one."""
    return _latest(folder, experiment, os.getpid())  # after a fork, two processes must not append to one file


@lru_cache(maxsize=1)
def _latest(folder: Path | None, *_: object) -> TensorCache:
    return TensorCache(folder)
