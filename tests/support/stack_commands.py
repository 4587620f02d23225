"""Starts a stack with `quorate up`, and runs on it as a user does."""

import os
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from quorate.infra.local.child_process import wait_for
from quorate.schemas.report import Report
from tests.support.fork_server import run, start

CLI = [sys.executable, "-m", "quorate.cli.app"]
ROOT = Path(__file__).parents[2]
WITHIN_S = 300.0


def quorate(*arguments: str, env: dict[str, str], cwd: Path) -> Report:
    """A run as a user starts it, and that its history holds; its report from stdout."""
    report = Report.model_validate_json(output_of("run", *arguments, "--json", env=env, cwd=cwd))
    assert "none missing (finished)" in output_of("audit", report.run, env=env, cwd=cwd)
    return report


def output_of(*arguments: str, env: dict[str, str], cwd: Path) -> str:
    done = run([*CLI, *arguments], env={**os.environ, "PYTHONPATH": str(ROOT), **env}, cwd=cwd)
    assert done.returncode == 0, done.stderr[-3000:]
    return done.stdout


@contextmanager
def up(folder: Path, workers: int, **variables: str) -> Iterator[dict[str, str]]:
    """`quorate up` in a folder of its own; the environment that it tells a user to source."""
    folder.mkdir()
    env = {"PYTHONPATH": str(ROOT), "QUORATE_CACHE": str(folder.parent / "cache"), **variables}
    child = start("up", [*CLI, "up", "--workers", str(workers)], folder, env=env, cwd=folder)
    try:
        wait_for(lambda: "In another shell" in child.log.read_text(), child, WITHIN_S)
        lines = (folder / ".quorate/up/env").read_text().splitlines()
        yield dict(line.removeprefix("export ").replace("'", "").split("=", 1) for line in lines)
        pids = [int(line.split()[0]) for line in (folder / ".quorate/up/pids").read_text().splitlines()]
        child.process.send_signal(signal.SIGINT)
        assert child.process.wait(WITHIN_S) == 0, child.log.read_text()
        assert not [pid for pid in pids if Path(f"/proc/{pid}").exists()], "all that was started is stopped"
    finally:
        child.stop(60)
