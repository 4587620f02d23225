"""A plugin of pytest with one process per session that imports torch once, and forks for each command."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SERVER = """
import gc, json, os, sys, traceback
import torchvision  # what takes longest when a backbone is loaded
from quorate.orchestrator.api import launcher
from quorate.orchestrator.cli import app
gc.freeze()

def work(job):
    os.chdir(job["cwd"])
    os.environ.update(job["env"])
    for number, file in ((1, job["out"]), (2, job["err"])):
        os.dup2(os.open(file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC), number)
    sys.argv = ["quorate", *job["argv"]]
    code = 0
    try:
        app.main()
    except SystemExit as e:
        code = e.code or 0
    except BaseException:
        traceback.print_exc()
        code = 99
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)

for line in sys.stdin:
    pid = os.fork()
    if pid == 0:
        work(json.loads(line))
    print(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), flush=True)
"""


def clean_environment() -> dict[str, str]:
    """The environment of a command: this checkout, a wide terminal and one thread."""
    return os.environ | {"PYTHONPATH": str(ROOT), "COLUMNS": "120", "OMP_NUM_THREADS": "1"}


@pytest.fixture(scope="session")
def fork_server() -> Iterator[subprocess.Popen[str]]:
    command = [sys.executable, "-W", "ignore", "-c", SERVER]
    with subprocess.Popen(command, stdin=-1, stdout=-1, text=True, env=clean_environment(), cwd=ROOT) as process:
        yield process
        process.kill()  # a process that a test has forked may hold its input open
