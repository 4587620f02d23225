"""`quorate up` as a process whose output a test reads."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from quorate.infra.local.local_servers import s3_program, valkey
from tests.stack.servers import eventually, needed
from tests.support.fork_server import Forked

WITHIN_S = 300.0
UP = [sys.executable, "-m", "quorate.cli.app", "up", "--workers", "1"]


@contextmanager
def up(folder: Path, *options: str, is_forked: bool = True) -> Iterator[subprocess.Popen[bytes] | Forked]:
    """A running `quorate up` in a folder, once it says what to type. is_forked: it and its parts are forks."""
    needed(valkey(), "Valkey"), needed(s3_program(), "MinIO")
    clean = {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_")}
    clean |= {"QUORATE_DEVICE": "cpu", "QUORATE_CACHE": str(folder / "cache")}
    command = [*UP, *options]
    with (folder / "out").open("wb") as out:
        if is_forked:
            process = Forked(command, clean, folder, out, out, own_session=True)
        else:
            process = subprocess.Popen(command, cwd=folder, stdout=out, stderr=out, env=clean, start_new_session=True)
    try:
        eventually(lambda: "Ctrl-C stops" in said(folder) or process.poll() is not None, "it is up")
        assert process.poll() is None, said(folder)
        yield process
    finally:
        if process.poll() is None:
            process.send_signal(signal.SIGINT)
            process.wait(WITHIN_S)


def said(folder: Path) -> str:
    return (folder / "out").read_text()
