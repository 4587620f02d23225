"""The service replaces a loop that hangs, and no other. Loops are stand-ins, and time is that of the test."""

import json
import os
import signal
import subprocess
import sys
from itertools import count
from types import SimpleNamespace

import psutil
import pytest

from quorate import LeaseLost
from quorate.infra.local.frozen_processes import is_frozen
from quorate.infra.queues.hang_watch import HUNG_S
from quorate.orchestrator.service.loop_watch import BUSY_S, LoopWatch, Usage
from quorate.orchestrator.service.overview import obstacle
from quorate.orchestrator.service.spool import Service, Submission
from quorate.orchestrator.service.supervisor import PULSES, Supervisor
from quorate.orchestrator.storage import lease as lease_module
from quorate.orchestrator.storage.lease import CALL_S, IDLE_S, UNLEASED_S, Lease, LeasedBlobs, loop_name
from quorate.reports.run_catalog import RunCatalog
from quorate.status.run_rows import footnotes, row_of
from tests.support.product import FileBlobs, FileState, Settings, Spool, StoreUnavailable, keys
from tests.support.up_process import eventually

LOOP = f"""
import os, signal, struct, subprocess, sys, threading
signal.signal(signal.SIGUSR1, signal.SIG_IGN)
os.write(int(os.environ["{PULSES}"]), struct.pack("qd", os.getpid(), {IDLE_S}))
print(subprocess.Popen(["sleep", "600"]).pid, flush=True)
threading.Event().wait()
"""
"""It takes the lease, starts a child, and then waits for ever."""


def seconds_until_hang(state, cores, allowed_s=IDLE_S, step_s=1):
    """None if it lasts for ten hours. cores: how many the loop uses."""
    watch = LoopWatch(0.0)
    watch.hear(allowed_s)
    for now in range(step_s, 36_000, step_s):
        watch.look(Usage(state, cores * now), now)
        if watch.hang:
            return now
    return None


@pytest.mark.parametrize(
    ("state", "cores", "allowed_s", "seconds"),
    [
        pytest.param("frozen", 0, CALL_S, HUNG_S, id="frozen in a transfer"),
        pytest.param("waiting", 0.005, IDLE_S, IDLE_S + HUNG_S, id="deadlock beside living threads"),
        pytest.param("working", 1, IDLE_S, BUSY_S, id="endless computation"),
        pytest.param("working", 64, IDLE_S, BUSY_S, id="many cores have as long as one"),
        pytest.param("waiting", 0, UNLEASED_S, UNLEASED_S + HUNG_S, id="deadlock before the lease"),
    ],
)
def test_a_loop_hangs_after_its_time(state, cores, allowed_s, seconds):
    assert seconds_until_hang(state, cores, allowed_s) == seconds + 1


@pytest.mark.parametrize(
    ("state", "cores", "allowed_s"),
    [
        pytest.param("working", 0.01, IDLE_S, id="loaded machine"),
        pytest.param("working", 0, UNLEASED_S, id="torch from a slow disk"),
        pytest.param("waiting", 2, UNLEASED_S, id="children that work"),
    ],
)
def test_a_slow_loop_does_not_hang(state, cores, allowed_s):
    assert seconds_until_hang(state, cores, allowed_s) is None


def test_hours_in_which_the_machine_stood_still_count_as_seconds():
    assert seconds_until_hang("frozen", 0, step_s=7200) is None


@pytest.fixture
def pulses(monkeypatch):
    monkeypatch.setattr(lease_module, "pulse", (sent := []).append)
    return sent


def down(*_):
    raise StoreUnavailable("Redis does not answer")


def test_a_loop_shows_life_while_redis_is_down_and_behind_a_standby(pulses):
    with pytest.raises(StoreUnavailable):
        Lease("r", "me", SimpleNamespace(acquire=down)).acquire()
    with pytest.raises(StoreUnavailable):
        Lease("r", "me", SimpleNamespace(save=down)).renew(1)
    with pytest.raises(LeaseLost):
        Lease("r", "me", SimpleNamespace(acquire=lambda *_: False)).acquire()
    assert pulses == [IDLE_S] * 3


def test_a_loop_may_wait_long_only_within_a_call_to_its_store(pulses, tmp_path):
    (lease := Lease("r", "me", FileState(tmp_path))).acquire()
    LeasedBlobs(SimpleNamespace(put=lambda *_, **__: pulses.append("put")), lease).put("k", b"")
    lease.release()
    assert pulses[-4:] == [CALL_S, "put", IDLE_S, UNLEASED_S]


@pytest.mark.parametrize(("cores", "renewals"), [(0, IDLE_S - 1), (1, 100)])
def test_the_thread_keeps_the_lease_of_a_merge_only_while_that_computes(pulses, monkeypatch, cores, renewals):
    saves, seconds, looks = [], count(), count()
    monkeypatch.setattr(lease_module, "process_time", lambda: cores * next(seconds))
    lease = Lease("r", "me", SimpleNamespace(save=lambda *_: saves.append(1)))
    lease._extend_until(SimpleNamespace(wait=lambda _: next(looks) == 100), [], IDLE_S)
    assert (len(saves), pulses) == (renewals, [])


@pytest.fixture
def spool(tmp_path):
    (found := Spool(tmp_path / "service")).job("r").submit(Submission(), is_first=True)
    with found.as_service(Service(bus="redis", max_runs=1)):
        yield found


def is_gone(pid):
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def freeze(pid):
    os.kill(pid, signal.SIGSTOP)
    eventually(lambda: is_frozen(pid), "it is frozen")


@pytest.mark.parametrize("how", ["frozen", "frozen and cancelled", "hung"])
def test_the_service_replaces_a_loop_that_hangs_and_leaves_no_process(spool, how):
    if how == "hung" and sys.platform != "linux":
        pytest.skip("only Linux shows that a thread waits")
    job, supervisor = spool.job("r"), Supervisor(spool, 1, (sys.executable, "-c", LOOP))
    supervisor.step(0)
    first, problems = supervisor.loops[job].child.process, set()
    try:
        eventually(lambda: job.log.read_text().endswith("\n"), "it has begun")
        if how == "hung":
            eventually(lambda: psutil.Process(first.pid).status() == psutil.STATUS_SLEEPING, "it waits")
        else:
            freeze(first.pid)
        if "cancelled" in how:
            job.cancel()
        child, seconds = int(job.log.read_text()), count(1)

        def is_replaced():
            for _ in range(10):
                supervisor.step(next(seconds))
                problems.add(obstacle(spool, job))
                if job in supervisor.loops and supervisor.loops[job].child.process is not first:
                    return True
            return False

        eventually(is_replaced, "another loop runs")
        eventually(lambda: is_gone(child), "its child has ended")
        assert first.returncode == -signal.SIGKILL and any(how.split()[0] in problem for problem in problems)
    finally:
        for loop in supervisor.loops.values():
            os.killpg(loop.child.process.pid, signal.SIGKILL)
        supervisor.stop()


DEADLOCK = """
import sys, threading
from quorate.infra.queues.hang_watch import pulse
from quorate.orchestrator.service import loop_process

def wait_for_ever(job):
    pulse(1.0)
    threading.Event().wait()

loop_process.run = wait_for_ever
loop_process.main(sys.argv[1])
"""


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux shows that a thread waits")
def test_the_real_process_sends_its_pulses_and_logs_where_it_hangs(spool, monkeypatch):
    monkeypatch.setattr("quorate.orchestrator.service.supervisor._kill", lambda _: None)  # it may be slow to write
    job, supervisor, seconds = spool.job("r"), Supervisor(spool, 1, (sys.executable, "-c", DEADLOCK)), count()
    supervisor.step(0)
    try:
        eventually(lambda: supervisor.step(0) or supervisor.loops[job].watch.allowed_s == 1, "its pulse arrives")
        eventually(lambda: supervisor.step(next(seconds)) or "wait_for_ever" in job.log.read_text(), "it says where")
        assert "hung" in obstacle(spool, job)
    finally:
        supervisor.stop()


@pytest.fixture
def frozen():
    """A frozen process in a session of its own."""
    with subprocess.Popen(["sleep", "600"], start_new_session=True) as process:
        freeze(process.pid)
        yield process
        process.kill()


def test_a_frozen_loop_that_dies_slowly_keeps_its_name_in_the_list_of_runs(spool, monkeypatch):
    states, killed = SimpleNamespace(now="frozen"), []
    monkeypatch.setattr("quorate.orchestrator.service.supervisor.usage_of", lambda _: Usage(states.now, 0.0))
    monkeypatch.setattr("quorate.orchestrator.service.supervisor._kill", killed.append)
    monkeypatch.setattr("quorate.orchestrator.service.supervisor.TRACEBACK_S", 0)
    job, supervisor, seconds = spool.job("r"), Supervisor(spool, 1, ("sh", "-c", "sleep 600")), count()
    supervisor.step(0)
    try:
        process = supervisor.loops[job].child.process
        monkeypatch.setattr(process, "send_signal", lambda _: None)
        eventually(lambda: supervisor.step(2 * next(seconds)) or bool(killed), "it is killed")
    finally:
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()
    states.now = "waiting"
    supervisor.step(2 * next(seconds))
    (note,) = footnotes([row_of(None, spool, "r", [], is_stored=False)])
    assert note.startswith("r: waits for a restart") and "frozen" in note


def test_a_frozen_loop_of_an_earlier_service_is_named_and_killed(spool, frozen):
    job, supervisor = spool.job("r"), Supervisor(spool, 1, ("true",))
    with job.as_loop():
        assert obstacle(spool, job) == ""
        (job.folder / "loop.lock").write_text(str(frozen.pid))
        assert "frozen" in obstacle(spool, job)
        supervisor.step(0)
    supervisor.stop()
    assert frozen.wait(60) == -signal.SIGKILL


@pytest.fixture
def catalog(tmp_path, monkeypatch):
    """It has the run `r`, which nobody has submitted."""
    monkeypatch.chdir(tmp_path)
    FileBlobs(tmp_path / "blobs").put(keys.experiment("r"), json.dumps({"rounds": {"versions": 3}}).encode())
    return RunCatalog(Settings(blobs="file:blobs", state="file:state"))


def test_a_frozen_loop_that_keeps_its_lock_is_not_called_running(catalog, frozen):
    name = loop_name().replace(f"-{os.getpid()}-", f"-{frozen.pid}-")
    (lease := Lease("r", name, FileState(catalog.state.root))).acquire()
    run = catalog.summary("r")
    os.kill(frozen.pid, signal.SIGCONT)
    eventually(lambda: catalog.summary("r").status == "running", "it goes on")
    lease.release()
    assert run.status == "unfinished" and f"kill -CONT {frozen.pid}" in run.holdup


def test_a_loop_that_has_lost_its_lease_is_named_and_one_that_gave_it_up_is_not(catalog, monkeypatch):
    notes = {}
    monkeypatch.setattr(FileState, "beat", lambda _, run, id, ttl_s, note="": notes.update({id: note}))
    monkeypatch.setattr(FileState, "notes", lambda *_: notes)
    (lease := Lease("r", "elsewhere-7-ab", catalog.state)).acquire()
    catalog.state.release("r", lease.owner)
    assert "elsewhere-7-ab has lost its lease" in catalog.summary("r").holdup
    lease.release()
    assert catalog.summary("r").holdup == ""
