"""Starts a child as a fork of this process: what is loaded here need not be loaded there.

A new worker process needs 3.6 s of processor time and 345 MB to load its libraries, and a fork starts with 2 MB of its
own (AMD EPYC). So workers are forks where that works.
"""

import multiprocessing
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TextIO, cast

from quorate.infra.local.child_process import Child

GPUS = ("nvidiactl", "dxg")
"""The devices of NVIDIA's driver on Linux, and of a GPU in Windows' Linux."""

FORKS = sys.platform not in ("darwin", "win32") and not any(os.path.exists(f"/dev/{name}") for name in GPUS)
"""Apple's libraries fail in a forked process, and so does CUDA once the parent has asked for its GPUs."""


class Fork(multiprocessing.Process):
    """A forked process with the methods of `subprocess.Popen` that `Child` uses."""

    def poll(self) -> int | None:
        """Its exit status, or None while it runs."""
        return self.exitcode

    def send_signal(self, number: int) -> None:
        """Send a signal, if it still runs."""
        if self.pid and self.poll() is None:
            os.kill(self.pid, number)

    def wait(self, timeout: float | None = None) -> int:
        """Wait until it has ended; its exit status. Raises subprocess.TimeoutExpired."""
        self.join(timeout)
        if self.exitcode is None:
            raise subprocess.TimeoutExpired(self.name, timeout or 0)
        return self.exitcode


def fork(name: str, run: Callable[[], None], folder: Path, *, env: Mapping[str, str]) -> Child:
    """Call `run` in a new process that logs to `<folder>/<name>.log`. env: variables to add.

    It inherits all open files. No other thread may hold a lock that it needs.
    """
    multiprocessing.set_start_method("fork", force=True)
    log = folder / f"{name}.log"
    with log.open("a", encoding="utf-8", buffering=1) as out:
        process = Fork(target=_begin, args=(run, out, env), name=name)
        process.start()
    return Child(name, cast("subprocess.Popen[bytes]", process), log)


def _begin(run: Callable[[], None], log: TextIO, env: Mapping[str, str]) -> None:
    os.setsid()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_DFL)
    sys.stdout = sys.stderr = log  # another thread may have held a lock of the old ones
    for standard in (1, 2):
        os.dup2(log.fileno(), standard)
    os.environ.update(env)
    run()
