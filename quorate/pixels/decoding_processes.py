"""Decodes and resizes image files in other processes, which last as long as this one.

Threads of one process share Python's lock, so on many cores they get little further than on two. The processes are not
those of `multiprocessing`: a Celery worker may not have any, a fork can hang after torch has started threads, and a
container may have little shared memory. They import no torch, and answer through pipes.

Each process takes about 40 MB, and a third of a second to start. It ends when its pipe is closed, so also if this
process is killed.
"""

import atexit
import hashlib
import os
import pickle
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from io import BufferedReader
from pathlib import Path
from threading import Semaphore
from typing import IO, cast

from quorate.pixels.image_files import decode, read
from quorate.pixels.image_transform import Bytes, ImageTransform
from quorate.schemas.errors import DataError

ONE_THREAD = {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"}
"""numpy would start a thread for each core, and not use them."""

KEEP_MEMORY = {"MALLOC_TOP_PAD_": str(16 * 2**20)}
"""glibc would give the memory of each image back to the system, and get new pages for the next one (mallopt(3))."""

MAX_PROCESSES = 16
"""Further threads wait until one of them is free."""

RETRY_AFTER_S = 60.0
"""After a process has failed to start, no other is tried for so long."""

KILLED = -9
"""The exit code after SIGKILL, with which the system ends a process when memory runs out."""

Resized = tuple[str, Bytes]
"""The sha256 of an image file, and its pixels in the size of a model, uint8 (3, size, size)."""

Reader = Callable[[Path, ImageTransform], Resized]
"""Reads, decodes and resizes an image file. Raises DataError."""


def read_resized(path: Path, transform: ImageTransform) -> Resized:
    """Read, decode and resize an image file here. Raises DataError."""
    data = read(path)
    return hashlib.sha256(data).hexdigest(), transform.resized(decode(path, data, transform.min_side))


class DecodingProcesses:
    """Processes that read, decode and resize image files for any thread. One is started only if none is idle."""

    def __init__(self) -> None:
        self._all = set["subprocess.Popen[bytes]"]()
        self._idle = list["subprocess.Popen[bytes]"]()
        self._turns = Semaphore(MAX_PROCESSES)
        self._retry_at = 0.0

    def read_resized(self, path: Path, transform: ImageTransform) -> Resized:
        """The same as the function, computed by another process. Raises DataError, also if that process crashes."""
        with self._turns:
            process = self._take_idle() or self._start()
            answer = self._answer_of(process, path, transform) if process else None
        return answer or read_resized(path, transform)  # which also says why a file cannot be read

    def close(self) -> None:
        """End the idle processes."""
        while process := self._take_idle():
            self._end(process)

    def disown(self) -> None:
        """After a fork, leave the processes to the parent. Open copies of their pipes would keep them alive."""
        for process in self._all:
            for pipe in (process.stdin, process.stdout):
                cast(BufferedReader, pipe).raw.close()  # without sending what another thread has half written
            process.returncode = 0  # it is not our child
        self._all.clear()
        self._idle.clear()
        self._turns = Semaphore(MAX_PROCESSES)

    def _answer_of(self, process: "subprocess.Popen[bytes]", path: Path, transform: ImageTransform) -> Resized | None:
        """None if the file cannot be read."""
        try:
            answer = _ask(process, (_absolute(path), transform))
        except (OSError, EOFError, pickle.UnpicklingError):
            code = self._end(process)
            if code == KILLED:
                raise MemoryError(f"the process that decoded {path} was killed") from None
            raise DataError(f"cannot read {path}: the process that decoded it ended with code {code}") from None
        except BaseException:  # its answer would be taken for that of the next image
            self._end(process)
            raise
        self._idle.append(process)
        return cast(Resized | None, answer)

    def _take_idle(self) -> "subprocess.Popen[bytes] | None":
        with suppress(IndexError):
            while (process := self._idle.pop()).poll() is not None:  # no image is to blame for that
                self._end(process)
            return process
        return None

    def _start(self) -> "subprocess.Popen[bytes] | None":
        """A new process; None if this machine or program can have none."""
        if time.monotonic() < self._retry_at:
            return None
        process = None
        try:
            self._all.add(process := _new_process())
            _ask(process, None)
        except (OSError, EOFError, pickle.UnpicklingError):
            self._retry_at = time.monotonic() + RETRY_AFTER_S
            if process:
                self._end(process)
            return None
        return process

    def _end(self, process: "subprocess.Popen[bytes]") -> int:
        """Return its exit code."""
        for pipe in (process.stdin, process.stdout):
            with suppress(OSError):  # what a process has not read when it ended
                cast(IO[bytes], pipe).close()
        self._all.discard(process)
        return process.wait()


@cache
def lasting_processes() -> DecodingProcesses:
    """The decoding processes that all tasks of this process share."""
    processes = DecodingProcesses()
    atexit.register(processes.close)
    if sys.platform != "win32":
        os.register_at_fork(after_in_child=processes.disown)
    return processes


def _absolute(path: Path) -> Path:
    """This process may have changed its folder since the other one was started."""
    try:
        return path.absolute()
    except OSError:  # that folder was deleted
        return Path(os.devnull)  # which is no image


def _new_process() -> "subprocess.Popen[bytes]":
    folders = os.pathsep.join(map(os.path.abspath, sys.path))
    process = subprocess.Popen(
        [sys.executable, "-P", "-m", __name__],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        cwd=os.path.abspath(os.sep),  # so that it keeps no folder in use
        env=os.environ | ONE_THREAD | KEEP_MEMORY | {"PYTHONPATH": folders},
        creationflags=getattr(subprocess, "CREATE_NO_WINDOW", 0),
    )
    _widen(cast(IO[bytes], process.stdout))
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


def _answer(request: tuple[Path, ImageTransform] | None) -> Resized | None:
    with suppress(DataError, MemoryError):
        return read_resized(*request) if request else None
    return None


def main() -> None:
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
