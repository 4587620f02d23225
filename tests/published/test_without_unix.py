"""As on Windows, a run with the default backbone works without the modules of Unix."""

import subprocess
import sys
from pathlib import Path

WITHOUT_UNIX = """
import asyncio, gc, os, shutil, signal, subprocess, sys
import filelock, psutil  # they have their own code for Windows
gc.disable()  # collections would slow the imports down
# As on Windows. The other way of rmtree needs O_NONBLOCK.
shutil._rmtree_impl = shutil._rmtree_unsafe
sys.modules["fcntl"] = sys.modules["resource"] = None
del os.O_NONBLOCK, os.O_CLOEXEC, signal.SIGHUP
from quorate.cli.app import quorate
for line in open("commands", encoding="utf-8"):
    try:
        quorate(line.split(), standalone_mode=False)
    except SystemExit as e:
        assert not e.code, line
gc.freeze()  # and the exit
"""


def test_a_run_its_report_and_its_use_work_without_the_modules_of_unix(tmp_path: Path) -> None:
    data = "{name: folder, params: {root: images/photo}, partition: {name: iid, params: {clients: 2}}}"
    experiment = f"name: mine\ndata: {data}\nmethod: {{name: fedclip}}\n"
    experiment += "rounds: {versions: 1, in_flight: 2, quorum: 1, floor: 1}\n"
    (tmp_path / "e.yaml").write_text(experiment, encoding="utf-8")
    lines = ("data shapes images --per-class 2", "check e.yaml", "run e.yaml", "report mine", "runs")
    use = "predict mine images/photo/boat"
    (tmp_path / "commands").write_text("\n".join((*lines, use)), encoding="utf-8")
    ran = subprocess.run(
        [sys.executable, "-c", WITHOUT_UNIX], cwd=tmp_path, capture_output=True, encoding="utf-8", check=False
    )
    assert ran.returncode == 0, ran.stderr
    assert "runs/mine/ holds the result" in ran.stdout
    assert "Traceback" not in ran.stderr
