"""The program behind fork_server.py: it imports the slow libraries once, and forks for each `python -m MODULE`.

Its argument is the checkout from which it imports Quorate. A request is one byte on standard input with open files:
a socket for the job and its answers, the way to this server, and the files that the job gets.
"""

import atexit
import contextlib
import fcntl
import gc
import importlib
import json
import os
import runpy
import signal
import socket
import subprocess
import sys
import warnings
import weakref
from typing import Any

from tests.support import fork_server

COMMANDS = (
    "run",
    "check",
    "report",
    "init",
    "predict",
    "audit",
    "runs",
    "submit",
    "watch",
    "site",
    "join",
    "flower",
    "up",
)
MODULES = (
    "orchestrator.launching.launcher", "workers.execution.worker", "workers.execution.site", "workers.child_device",
    "infra.celery_app", "infra.queues.celery_bus", "infra.object_store.s3_blobs", "api.submitting",
    *(f"cli.{name}" for name in COMMANDS),
)  # fmt: skip
LIBRARIES = ("open_clip", "minio", "flower.command", "celery.worker.consumer", "celery.concurrency.prefork")
SHARES_LIBRARIES = sys.platform != "darwin"
"""Apple's libraries fail in a forked process, so on a Mac each fork starts a new Python."""
WITH_TORCH = """
import gc, os, runpy, sys
gc.disable()
import torch
gc.freeze()
gc.enable()
sys.argv, sys.path[0] = sys.argv[1:], os.getcwd()
runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
"""
"""The program of that Python. Like a fork it has torch already, so a command does not print that it starts."""
CRASHED = 99
"""The exit status after an uncaught exception. Python's own is 1, which also means a failed run."""

MOST_FILES = 16

status = CRASHED


def leave() -> None:
    """End without taking the imported libraries apart, which takes a second."""
    try:
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(status)


def serve() -> dict[str, Any]:
    """Fork for each request. Returns in the process that is to do the job."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel reaps the children
    with socket.socket(fileno=os.dup(0)) as requests:
        while files := socket.recv_fds(requests, 1, MOST_FILES)[1]:
            if os.fork() == 0:
                requests.close()  # now, because one of the job's files may get its number
                return supervise(*files)
            for file in files:
                os.close(file)
    os._exit(0)


def supervise(channel: int, *files: int) -> dict[str, Any]:
    """Fork again, and report the child's pid and then its exit status. Returns in the child."""
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    with open(channel, closefd=False) as lines:
        job: dict[str, Any] = json.loads(lines.readline())
    if (pid := os.fork()) == 0:
        if job.pop("own_session"):
            os.setsid()
        if neighbour := job.pop("beside"):
            enter_namespaces(neighbour)
        os.write(channel, b"%d\n" % os.getpid())
        os.close(channel)
        fork_server.SERVERS[sys.argv[1]] = socket.socket(fileno=take_files(files, job.pop("numbers")))
        fork_server.ForkingPopen.beside = os.getpid() if neighbour else None
        subprocess.Popen = fork_server.ForkingPopen
        return job
    try:
        for file in files:
            os.close(file)
        os.write(channel, b"%d\n" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
    finally:
        os._exit(0)


def take_files(files: tuple[int, ...], numbers: list[int]) -> int:
    """Give all files but the first these numbers. Returns the new number of the first."""
    server, *own = [fcntl.fcntl(file, fcntl.F_DUPFD_CLOEXEC, max(*files, *numbers) + 1) for file in files]
    for file in files:
        os.close(file)
    for number, file in zip(numbers, own, strict=True):
        os.dup2(file, number)
        os.close(file)
    return server


def enter_namespaces(pid: int) -> None:
    """Share the network and the mounts of a process."""
    for kind in ("net", "mnt"):
        with open(f"/proc/{pid}/ns/{kind}", "rb") as namespace:
            os.setns(namespace)


def execute(argv: list[str], cwd: str, env: dict[str, str]) -> int:
    """Do what `python -m` does, and return the exit status."""
    os.chdir(cwd)
    if not SHARES_LIBRARIES:
        os.execve(sys.executable, [sys.executable, "-c", WITH_TORCH, *argv], env)
    os.environ.clear()
    os.environ.update(env)
    importlib.reload(sys.modules["huggingface_hub.constants"])  # it reads the environment
    if env.get("PYTHONWARNINGS") == "ignore":
        warnings.simplefilter("ignore")
    warnings.filterwarnings("ignore", ".* found in sys.modules after import", RuntimeWarning, "runpy")
    sys.argv, sys.path[0] = argv, cwd
    try:
        runpy.run_module(argv[0], run_name="__main__", alter_sys=True)
    except SystemExit as e:
        return int(e.code or 0)
    return 0


def preload(source: str) -> None:
    """Import the libraries, and Quorate from this checkout."""
    sys.path[:0] = [source, source]  # a job replaces the first
    os.environ["REMAP_SIGTERM"] = "SIGQUIT"  # as a worker does before it imports billiard
    for name in LIBRARIES:
        importlib.import_module(name)
    is_earlier = source != str(fork_server.ROOT)
    for name in MODULES:
        with contextlib.suppress(ModuleNotFoundError) if is_earlier else contextlib.nullcontext():
            importlib.import_module(f"quorate.{name}")


if __name__ == "__main__":
    atexit.register(leave)  # the first to be registered is the last to run
    gc.disable()
    if SHARES_LIBRARIES:
        preload(sys.argv[1])
    for finalizer in filter(lambda found: type(found) is weakref.finalize, gc.get_objects()):
        finalizer.atexit = False  # or each fork would unregister the operators of torch
    gc.freeze()
    gc.enable()
    print("ready", flush=True)
    status = execute(**serve())
