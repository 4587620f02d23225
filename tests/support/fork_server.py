"""Starts `python -m quorate...` as a fork of a process that has imported torch and open_clip, which take ten seconds.

The fork is a real process with its own environment, output and exit status. Tests of what a command imports,
or prints while it loads, must use `subprocess`. The lasting parts that a fork starts, such as the service of
`quorate up` and its loops, are forks too.
"""

import atexit
import contextlib
import json
import os
import select
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, cast

if TYPE_CHECKING:
    from quorate.infra.local.child_process import Child

ROOT = Path(__file__).parents[2]
READ_AT_START = {"PYTHONPATH": str(ROOT), "OMP_NUM_THREADS": "1", "LD_PRELOAD": ""}
"""Variables that a fork cannot change, and their values in the fork server."""
FORKED_MODULES = ("quorate", "celery", "tests.stack.")
SERVERS: dict[str, socket.socket] = {}
"""The connections to the fork servers, by the checkout from which each has imported Quorate."""
Command = Sequence[str | Path]


def clean_environment() -> dict[str, str]:
    """The environment of a command: this checkout, a wide terminal and one thread."""
    return os.environ | {"PYTHONPATH": str(ROOT), "COLUMNS": "120", "OMP_NUM_THREADS": "1"}


def _server(source: str) -> socket.socket:
    """The connection to the fork server of a checkout, which starts at the first call."""
    if source not in SERVERS:
        SERVERS[source] = _start_server(source)
    return SERVERS[source]


def _start_server(source: str) -> socket.socket:
    ours, theirs = socket.socketpair()
    command = [sys.executable, "-m", "tests.support.fork_server_main", source]
    pipe = subprocess.PIPE  # if the streams of the server could seek, those of its forks would try to
    with theirs:
        server = subprocess.Popen(command, stdin=theirs, stdout=pipe, stderr=pipe, env=clean_environment(), cwd=ROOT)
    assert server.stdout and server.stderr
    for step in (ours.close, server.stdout.close, server.stderr.close, server.wait, server.kill):
        atexit.register(step)
    assert server.stdout.readline(), server.stderr.read().decode()
    return ours


def _source(env: Mapping[str, str]) -> str | None:
    """The checkout that PYTHONPATH names, such as that of an earlier release; None if it names anything else."""
    source, *others = set(env.get("PYTHONPATH", str(ROOT)).split(os.pathsep))
    return source if not others and Path(source, "quorate").is_dir() else None


class Forked:
    """A forked command, with the methods of `subprocess.Popen` to watch and signal it.

    env: all of its variables. beside: the pid of a process whose network and mounts it shares.
    has_input: it reads what is written to `stdin`. fds: open files that it gets under the same numbers.
    """

    def __init__(
        self,
        command: Command,
        env: Mapping[str, str],
        cwd: Path | None,
        out: IO[Any],
        err: IO[Any],
        *,
        own_session: bool = False,
        beside: int | None = None,
        has_input: bool = False,
        fds: Sequence[int] = (),
    ) -> None:
        self.args, self.returncode = [str(word) for word in command], cast("int | None", None)
        job = {
            "argv": self.args[self.args.index("-m") + 1 :],
            "cwd": os.path.abspath(cwd or "."),
            "env": {"OMP_NUM_THREADS": "1", **env},
            "own_session": own_session,
            "beside": beside,
            "numbers": [0, 1, 2, *fds],
        }
        server = _server(_source(env) or str(ROOT))
        reading, writing = os.pipe() if has_input else (os.open(os.devnull, os.O_RDONLY), None)
        self.stdin = None if writing is None else os.fdopen(writing, "wb")
        ours, theirs = socket.socketpair()
        with ours, theirs:
            socket.send_fds(
                server, [b"."], [theirs.fileno(), server.fileno(), reading, out.fileno(), err.fileno(), *fds]
            )
            os.close(reading)
            ours.sendall(f"{json.dumps(job)}\n".encode())
            self._channel = ours.detach()
        self.pid = self._read_number()

    def _read_number(self) -> int:
        line = b""
        while not line.endswith(b"\n"):
            byte = os.read(self._channel, 1)
            assert byte, "the fork server has ended"
            line += byte
        return int(line)

    def poll(self, timeout: float | None = 0) -> int | None:
        """Its exit status, or None if it still runs after the timeout."""
        if self.returncode is None:
            channel = select.poll()
            channel.register(self._channel, select.POLLIN)
            if channel.poll(timeout and 1000 * timeout):
                self.returncode = self._read_number()
                os.close(self._channel)
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        """Its exit status. Raises subprocess.TimeoutExpired."""
        if (status := self.poll(timeout)) is None:
            raise subprocess.TimeoutExpired(self.args, timeout or 0)
        return status

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


def can_fork(command: Command, env: Mapping[str, str]) -> bool:
    """Whether it is a module of ours, and no variable changes how Python starts."""
    words = [str(word) for word in command if word != "-P"]
    is_ours = words[:2] == [sys.executable, "-m"] and words[2].startswith(FORKED_MODULES)
    starts_alike = all(env.get(name, value) == value for name, value in READ_AT_START.items() if name != "PYTHONPATH")
    return is_ours and starts_alike and _source(env) is not None


class ForkingPopen(subprocess.Popen):
    """Stands in for `subprocess.Popen`, and makes a fork of a module that gets a session of its own and a log."""

    beside: int | None = None

    def __new__(cls, args: Any, *more: Any, **how: Any) -> Any:
        env, log = how.get("env") or os.environ, how.get("stdout")
        if not (how.get("start_new_session") and how.get("stderr") == subprocess.STDOUT and can_fork(args, env)):
            return super().__new__(cls)
        files = {"has_input": how.get("stdin") == subprocess.PIPE, "fds": how.get("pass_fds", ())}
        return Forked(args, env, how.get("cwd"), log, log, own_session=True, beside=cls.beside, **files)


def start(
    name: str,
    command: Command,
    folder: Path,
    *,
    env: Mapping[str, str] | None = None,
    cwd: Path | None = None,
    beside: int | None = None,
) -> "Child":
    """As `child_process.start`, which it calls for a command that cannot be forked."""
    from quorate.infra.local import child_process  # only here: a fork server chooses from where it imports Quorate

    whole, log = {**os.environ, **(env or {})}, folder / f"{name}.log"
    if not can_fork(command, whole):
        assert not beside, "only a fork can enter namespaces"
        return child_process.start(name, command, folder, env=env, cwd=cwd)
    folder.mkdir(parents=True, exist_ok=True)
    with log.open("ab") as out:
        process = Forked(command, whole, cwd, out, out, own_session=True, beside=beside)
    return child_process.Child(name, cast("subprocess.Popen[bytes]", process), log)


def run(
    command: Command, *, env: Mapping[str, str], cwd: Path, timeout: float | None = None, beside: int | None = None
) -> subprocess.CompletedProcess[str]:
    """As `subprocess.run` with `capture_output` and `text`. env: all variables of the command."""
    if not can_fork(command, env):
        assert not beside, "only a fork can enter namespaces"
        return subprocess.run(command, env=env, cwd=cwd, capture_output=True, text=True, timeout=timeout, check=False)
    with tempfile.TemporaryFile("w+") as out, tempfile.TemporaryFile("w+") as err:
        process = Forked(command, env, cwd, out, err, beside=beside)
        try:
            status = process.wait(timeout)
        finally:
            process.kill()
        out.seek(0)
        err.seek(0)
        return subprocess.CompletedProcess(process.args, status, out.read(), err.read())
