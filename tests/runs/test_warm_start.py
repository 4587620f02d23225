"""A waiting process runs a command in place of a new one."""

import json
import os
import signal
import socket
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from quorate.infra.local import warm_start
from tests.support.capabilities import needs_proc
from tests.support.fork_server import clean_environment
from tests.support.hospitals import BACKBONE
from tests.support.toys import paint
from tests.support.up_process import eventually

pytestmark = needs_proc

PROGRAM = """
import os, sys, time
from quorate.infra.local import warm_start

def program(*_, **__):
    print(sys.argv[1:], os.getenv("OWN"), os.getenv("SECRET"), oct(os.umask(0)), sys.stdin.readline().strip())
    print("ü", file=sys.stderr)
    time.sleep(600 * ("hang" in sys.argv))
    os._exit(0) if "crash" in sys.argv else sys.exit(7)

warm_start.runpy.run_module = program
wait = warm_start.select.select
warm_start.select.select = lambda *lists: print("ready", flush=True) or wait(*lists)
warm_start.serve_until_input()
"""
CALLER = "import sys; from quorate.infra.local.warm_start import run_warm; sys.exit(run_warm() or 'alone')"


@pytest.fixture
def waiting(tmp_path):
    options = {
        "cwd": tmp_path,
        "env": os.environ | {"SECRET": "s"},
        "stdin": subprocess.PIPE,
        "stdout": subprocess.PIPE,
    }
    with subprocess.Popen([sys.executable, "-c", PROGRAM], **options) as process:
        assert process.stdout.readline() == b"ready\n"
        yield process
        process.kill()


def call(folder: Path, word: str = "a b") -> subprocess.CompletedProcess:
    options = {"env": os.environ | {"OWN": "o", "PYTHONIOENCODING": "utf-8"}, "umask": 0o27, "encoding": "utf-8"}
    words = [sys.executable, "-c", CALLER, word]
    return subprocess.run(words, cwd=folder, input="typed\n", capture_output=True, check=False, **options)


def test_the_command_has_the_callers_arguments_variables_and_streams(waiting, tmp_path):
    for _ in range(2):
        done = call(tmp_path)
        assert (done.returncode, done.stdout, done.stderr) == (7, "['a b'] o None 0o27 typed\n", "ü\n")


def test_a_caller_in_another_folder_with_own_files_or_after_the_wait_works_alone(waiting, tmp_path):
    assert call(tmp_path.parent).stderr == call(tmp_path, "/dev/fd/63").stderr == "alone\n"
    waiting.stdin.close()
    assert waiting.wait() == 0 and call(tmp_path).stderr == "alone\n"


def test_a_caller_works_alone_if_the_process_hangs_but_never_repeats_what_it_has_begun(waiting, tmp_path):
    assert "stopped in the middle" in call(tmp_path, "crash").stderr
    waiting.send_signal(signal.SIGSTOP)
    assert call(tmp_path).stderr == "alone\n"


def test_submit_loads_no_torch_beside_an_idle_service_whose_run_then_finishes(tmp_path):
    quorate, env = [sys.executable, "-X", "importtime", "-m", "quorate"], clean_environment()
    run = partial(subprocess.run, cwd=tmp_path, env=env, capture_output=True, encoding="utf-8", check=False)
    data = {"params": {"root": str(paint(tmp_path / "images", per_class=3))}}
    (tmp_path / "toy.yaml").write_text(json.dumps({"name": "toy", "data": data, "model": BACKBONE, "method": "ridge"}))
    with subprocess.Popen([*quorate, "service"], cwd=tmp_path, env=env, stderr=subprocess.DEVNULL) as service:
        try:
            eventually(lambda: "redis" not in run([*quorate, "submit"]).stderr, "the spare loop waits")
            wrong = run([*quorate, "submit", "toy.yaml", "--set", "colour=1"])
            assert wrong.returncode == 2 and "unknown key 'colour'" in wrong.stderr
            done = run([*quorate, "submit", "toy.yaml", "--name", "warm"])
            assert (done.returncode, done.stdout) == (0, "warm\n") and "torch" not in done.stderr
            assert run([*quorate, "watch", "warm"]).returncode == 0
        finally:
            service.terminate()


def test_the_command_ends_with_its_caller(waiting, tmp_path):
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
    with subprocess.Popen([sys.executable, "-c", CALLER, "hang"], cwd=tmp_path, **pipes) as caller:
        assert b"hang" in caller.stdout.readline()
        caller.kill()
        assert caller.stdout.read() == b""


@pytest.mark.parametrize("stranger", [(os, "geteuid", lambda: -1), (warm_start, "_files_of", str)])
def test_another_user_or_container_is_refused(monkeypatch, stranger):
    one, other = socket.socketpair()
    with one, other:
        warm_start._require_own(one)
        monkeypatch.setattr(*stranger)
        with pytest.raises(PermissionError):
            warm_start._require_own(one)
