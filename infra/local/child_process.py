"""Child processes of this machine: started with a log file, watched until they are ready, and stopped in order."""

import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from quorate.schemas.errors import StoreError

STARTS_WITHIN_S = 30.0
STOPS_WITHIN_S = 20.0


@dataclass
class Child:
    """A child process. It has its own session, so that Ctrl-C does not reach it and we can stop children in order."""

    name: str
    process: subprocess.Popen[bytes]
    log: Path
    temporary: Path | None = None
    terminated: bool = False
    stops_within_s: float = STOPS_WITHIN_S
    leftovers: Sequence[Path] = ()
    """Files that `stop` deletes."""
    stop_signal: signal.Signals = signal.SIGTERM

    def ended(self) -> str:
        """How the process ended, with the last line of its log; empty while it runs."""
        status = self.process.poll()
        if status is None:
            return ""
        lines = self.log.read_bytes()[-4000:].decode(errors="replace").strip().splitlines()
        reason = signal.Signals(-status).name if status < 0 else f"status {status}"
        return f"{self.name} ended with {reason}: {lines[-1][:300] if lines else 'its log is empty'}"

    def terminate(self) -> None:
        """Send its signal, only once: a second one would cut short the shutdown of a worker."""
        if self.process.poll() is None and not self.terminated:
            self.process.send_signal(self.stop_signal)
            self.terminated = True

    def stop(self, within_s: float | None = None) -> None:
        """Send its signal, and SIGKILL if the process does not end in time. Returns when it has ended."""
        self.terminate()
        try:
            self.process.wait(self.stops_within_s if within_s is None else within_s)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        if self.temporary is not None:
            shutil.rmtree(self.temporary, ignore_errors=True)
        for file in self.leftovers:
            with suppress(OSError):
                file.unlink()
        self.leftovers = ()  # by the next call another process may use these names


def start(
    name: str,
    command: Sequence[str | Path],
    folder: Path,
    *,
    env: Mapping[str, str] | None = None,
    fds: Sequence[int] = (),
    cwd: Path | None = None,
    stdin: int = subprocess.DEVNULL,
) -> Child:
    """Start a process that logs to `<folder>/<name>.log`. env: variables to add. fds: file descriptors to inherit."""
    folder.mkdir(parents=True, exist_ok=True)
    log = folder / f"{name}.log"
    with log.open("ab") as out:
        process = subprocess.Popen(
            [str(part) for part in command],
            stdin=stdin,
            stdout=out,
            stderr=subprocess.STDOUT,
            env={**os.environ, **(env or {})},
            start_new_session=True,
            pass_fds=tuple(fds),
            cwd=cwd,
        )
    return Child(name, process, log)


def wait_for(ready: Callable[[], bool], child: Child, within_s: float = STARTS_WITHIN_S) -> None:
    """Wait until `ready` is true. If the child ends or takes too long, stop it and raise StoreError."""
    until = time.monotonic() + within_s
    while not ready():
        ended = child.ended()
        if ended or time.monotonic() > until:
            child.stop()
            raise StoreError(ended or f"{child.name} did not get ready in {within_s:g} s", hint=f"see {child.log}")
        time.sleep(0.05)
