"""The order of .ci/run, with stand-ins for make and for the programs that it would install."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason=".ci/run is for Linux")
ROOT = Path(__file__).parents[2]
PRESENT = ("apt-get", "docker", "prometheus")
MAKE = """
echo "$1" >>targets
if [ "$1" = test-slow ]; then sleep 3600 & fi
if [ "$1" = "$FAILS" ]; then seq 2000; echo "the cause"; exit 2; fi
if [ "$1" = "$HANGS" ]; then exec sleep 3600; fi
"""
FIRST = {"demo", "setup", "check", "test"}
LATER = {"test-published", "test-slow", "test-stack", "test-faults", "test-lowest", "test-charts", "test-compose"}


def run_ci(folder, fails="", hangs=""):
    """The exit status, the output, and the targets that were begun. It returns once every process has ended."""
    shutil.copytree(ROOT / ".ci", folder / ".ci")
    shutil.copy(ROOT / ".python-version", folder)
    (programs := folder / "bin").mkdir()
    for name, script in (dict.fromkeys(PRESENT, "true") | {"micromamba": "false", "make": MAKE}).items():
        (programs / name).write_text(f"#!/bin/sh\n{script}\n")
        (programs / name).chmod(0o755)
    env = {"PATH": f"{programs}:{os.environ['PATH']}", "HOME": str(folder), "FAILS": fails, "HANGS": hangs}
    as_typed = ["bash", "-o", "pipefail", "-mc", ".ci/run | cat"]  # with job control, both share a process group
    done = subprocess.run(
        as_typed, cwd=folder, env=env, capture_output=True, text=True, check=False, start_new_session=True
    )
    return done.returncode, done.stdout, set((folder / "targets").read_text().split())


def test_every_stage_runs_if_none_fails(tmp_path):
    """The slow tier also leaves a process behind, which must not keep the run open."""
    status, _, targets = run_ci(tmp_path)
    assert (status, targets) == (0, FIRST | LATER)


@pytest.mark.parametrize(("fails", "hangs"), [("check", "test"), ("test", "check"), ("setup", "")])
def test_an_early_failure_stops_the_stage_beside_it_and_begins_no_later_one(tmp_path, fails, hangs):
    status, output, targets = run_ci(tmp_path, fails, hangs)
    assert status == 1 and targets <= FIRST and "the cause" in output
    assert "FAILED" in output.splitlines()[-1]
    assert [fails, "FAILED"] in [line.split()[::3] for line in output.splitlines()], "the table names the stage"


def test_a_later_failure_stops_no_other_stage(tmp_path):
    status, _, targets = run_ci(tmp_path, fails="test-stack")
    assert (status, targets) == (1, FIRST | LATER)
