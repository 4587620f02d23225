"""Decodes and resizes image files in other processes, one for each thread that asks.

Threads of one process share Python's lock, so on many cores they get little further than on two. The processes are not
those of `multiprocessing`: a Celery worker may not have any, a fork can hang after torch has started threads, and a
container may have little shared memory. They import no torch, and answer through pipes.

Each process takes about 40 MB.
"""

import hashlib
import os
import pickle
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import IO, cast

from quorate.pixels.image_files import decode, read
from quorate.pixels.image_transform import Bytes, ImageTransform
from quorate.schemas.errors import DataError

ONE_THREAD = {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"}
"""numpy would start a thread for each core, and not use them."""

KEEP_MEMORY = {"MALLOC_TOP_PAD_": str(16 * 2**20)}
"""glibc would give the memory of each image back to the system, and get new pages for the next one (mallopt(3))."""

COMPILE_AFTER_S = 3.0
"""Has no effect any more, like the argument `compile_after_s`."""

Resized = tuple[str, Bytes]
"""The sha256 of an image file, and its pixels in the size of a model, uint8 (3, size, size)."""

Reader = Callable[[Path, ImageTransform], Resized]
"""Reads, decodes and resizes an image file. Raises DataError."""

Decoder = Callable[[Path, bytes, ImageTransform], Bytes]
"""From an image file and its bytes to its resized pixels. Raises DataError."""


def with_pillow(path: Path, data: bytes, transform: ImageTransform) -> Bytes:
    """Decode and resize an image."""
    return transform.resized(decode(path, data, transform.min_side))


def read_resized(path: Path, transform: ImageTransform, decoder: Decoder = with_pillow) -> Resized:
    """Read, decode and resize an image file here. Raises DataError."""
    data = read(path)
    return hashlib.sha256(data).hexdigest(), decoder(path, data, transform)


class DecodingProcesses(ExitStack):
    """Processes that read, decode and resize image files. They end with this context, or with the program."""

    def __init__(self, compile_after_s: float = COMPILE_AFTER_S) -> None:
        super().__init__()
        self._own = threading.local()

    def read_resized(self, path: Path, transform: ImageTransform) -> Resized:
        """The same as the function, computed by this thread's process. Raises DataError, also if the process ends."""
        if not hasattr(self._own, "process"):
            self._own.process = self._start()
        if self._own.process is None:
            return read_resized(path, transform)
        try:
            answer = _ask(self._own.process, (path, transform))
        except (OSError, EOFError, pickle.UnpicklingError):
            code = self._own.process.wait()
            del self._own.process  # the next image gets a new one
            raise DataError(f"cannot read {path}: the process that decoded it ended with code {code}") from None
        if isinstance(answer, DataError):
            raise answer
        return cast(Resized, answer)

    def _start(self) -> "subprocess.Popen[bytes] | None":
        """A new process; None if this machine or program can have none."""
        folders = os.pathsep.join(map(os.path.abspath, sys.path))
        try:
            process = subprocess.Popen(
                [sys.executable, "-P", "-m", __name__],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                env=os.environ | ONE_THREAD | KEEP_MEMORY | {"PYTHONPATH": folders},
                creationflags=getattr(subprocess, "CREATE_NO_WINDOW", 0),
            )
            self.callback(_end, process)
            _widen(cast(IO[bytes], process.stdout))
            _ask(process, None)
        except (OSError, EOFError, pickle.UnpicklingError):
            return None
        return process


def _widen(pipe: IO[bytes]) -> None:
    """Make room in a pipe for a whole image of 224 pixels, if the system allows it."""
    if sys.platform == "linux":
        import fcntl  # noqa: PLC0415 (Windows has none)

        with suppress(OSError):
            fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, 2**18)


def _ask(process: "subprocess.Popen[bytes]", request: object) -> object:
    requests, answers = cast(IO[bytes], process.stdin), cast(IO[bytes], process.stdout)
    pickle.dump(request, requests)
    requests.flush()
    return pickle.load(answers)


def _end(process: "subprocess.Popen[bytes]") -> None:
    for pipe in (process.stdin, process.stdout):
        with suppress(OSError):  # what a process has not read when it ended
            cast(IO[bytes], pipe).close()
    process.wait()


def _answer(request: tuple[Path, ImageTransform] | None) -> Resized | DataError | None:
    try:
        return read_resized(*request) if request else None
    except DataError as e:
        return e


def main(compile_after_s: float = COMPILE_AFTER_S) -> None:
    """Answer requests from standard input until it ends."""
    for number in (signal.SIGINT, signal.SIGTERM):  # may reach a whole group, and a worker first ends its task
        signal.signal(number, signal.SIG_IGN)
    with os.fdopen(os.dup(sys.stdout.fileno()), "wb") as answers, suppress(EOFError, BrokenPipeError):
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # for a library that prints
        while True:
            pickle.dump(_answer(pickle.load(sys.stdin.buffer)), answers, protocol=5)
            answers.flush()


if __name__ == "__main__":
    main()
