"""Which processes count as left over by a killed `quorate up`, and how they are stopped."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from quorate.infra.disk.file_locks import locked
from quorate.infra.local import orphans
from quorate.infra.local.orphans import orphans_of, stop_orphans

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux shows who shares a lock")

PARENT = """
import fcntl, subprocess, sys
lock = open(sys.argv[1], "a")
fcntl.flock(lock, fcntl.LOCK_EX)
for script in ("echo $$; exec sleep 600", f"trap '' TERM; sleep 600 {lock.fileno()}>&- & echo $$ $!; wait"):
    subprocess.Popen(["sh", "-c", script], pass_fds=[lock.fileno()], start_new_session=True)
sys.stdin.read()
"""
"""It starts a polite child, and one that ignores SIGTERM and has a child of its own without the lock."""


@pytest.fixture
def family(tmp_path: Path) -> Iterator[tuple[subprocess.Popen[bytes], list[int]]]:
    command = [sys.executable, "-c", PARENT, tmp_path / "lock"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as parent:
        lines = sorted((parent.stdout.readline() for _ in range(2)), key=len)  # the polite child first
        pids = [int(pid) for line in lines for pid in line.split()]
        yield parent, pids
    for pid in filter(runs, pids):
        os.kill(pid, signal.SIGKILL)


def runs(pid: int) -> bool:
    try:
        return ") Z " not in Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return False


def test_the_children_of_a_living_owner_are_no_orphans(family, tmp_path: Path) -> None:
    assert orphans_of(tmp_path / "lock") == []


def test_orphans_are_stopped_with_their_children_and_a_reader_of_the_file_is_not(family, tmp_path: Path) -> None:
    parent, pids = family
    with (tmp_path / "lock").open() as lock, subprocess.Popen(["sleep", "600"], stdin=lock) as bystander:
        parent.kill()
        parent.wait()
        stop_orphans(orphans_of(tmp_path / "lock"), within_s=0.3)
        is_spared = bystander.poll() is None
        bystander.kill()
        assert is_spared and not any(map(runs, pids)) and locked(lock)


def test_a_process_with_the_id_of_an_ended_one_is_left_alone(family, monkeypatch: pytest.MonkeyPatch) -> None:
    pid = family[1][0]
    with monkeypatch.context() as patch:
        patch.setattr(psutil.Process, "_get_ident", lambda _: (pid, 0.01))  # it started just after the boot
        ended = psutil.Process(pid)
    stop_orphans([ended], within_s=0.0)
    assert runs(pid)


def test_a_killed_orphan_is_waited_for_even_without_a_grace_period(family, monkeypatch: pytest.MonkeyPatch) -> None:
    is_running = [False, True, True]  # the answers, from the last to the first
    monkeypatch.setattr(orphans, "_is_running", lambda _: is_running.pop())
    stop_orphans([psutil.Process(family[1][2])], within_s=0.0)
    assert is_running == []


def test_an_orphan_that_nobody_reaps_has_ended(family, monkeypatch: pytest.MonkeyPatch) -> None:
    child, answers, poll = psutil.Process(family[1][0]), [], orphans.poll
    monkeypatch.setattr(orphans, "poll", lambda *asked: answers.append(poll(*asked)))
    stop_orphans([child])
    assert answers == [True, True] and child.status() == psutil.STATUS_ZOMBIE
