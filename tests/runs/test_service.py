"""The service, its spool and the commands around it. Loops run in this process, or are stand-ins without torch."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from quorate import ConfigError
from quorate.orchestrator.service import follower, loop_process
from quorate.orchestrator.service.spool import Progress, Service, Submission
from quorate.orchestrator.service.supervisor import FIRST_S, LONGEST_S, MAX_CRASHES, OUTAGE, Supervisor
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.intervals import share_of
from tests.support.embedded import stopped
from tests.support.hospitals import BACKBONE, SITES, federated
from tests.support.product import Event, Spool, quorate
from tests.support.small_runs import small
from tests.support.toys import paint

WAITS = ("sh", "-c", "read line")


@pytest.fixture
def spool(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("COLUMNS", "160")
    monkeypatch.setattr("quorate.infra.logs.setup", lambda level: None)  # it would outlast the test
    return Spool()


def command(*arguments):
    """Raises the errors of Quorate."""
    return CliRunner().invoke(quorate, arguments, catch_exceptions=False)


def listed():
    return {run["run"]: run for run in json.loads(command("runs", "--json").stdout)}


def submitted(spool, *names):
    jobs = [spool.job(name) for name in names]
    for job in jobs:
        job.submit(Submission(), is_first=True)
    return jobs


def simulation():
    data = {"params": {"root": str(paint(Path("images"), per_class=5))}, "partition": "by_domain"}
    document = {"name": "toy", "data": data, "model": BACKBONE, "method": "logistic", "rounds": {"versions": 2}}
    Path("toy.yaml").write_text(yaml.safe_dump(document))


def federation(**changes):
    document = {"name": "r", "sites": list(SITES), "model": BACKBONE, "method": "logistic", **changes}
    Path("r.yaml").write_text(yaml.safe_dump(document))


def test_a_submitted_run_is_watched_like_one_in_the_terminal(spool):
    simulation()
    with spool.as_service(Service(bus="local", max_runs=1)):
        said = command("submit", "toy.yaml", "--set", "rounds.versions=3")
        assert said.stdout == "toy\n" and said.stderr.endswith("quorate watch toy\n")
        assert loop_process.run(spool.job("toy")) == 0
        assert command("submit", "toy.yaml").stdout == "toy-2\n", "as with run, a finished one is not continued"
    watched, direct = command("watch", "toy"), command("run", "--resume", "toy")
    assert (watched.exit_code, watched.stdout) == (0, direct.stdout) and "version 3 of" in watched.stderr
    assert json.loads(command("watch", "toy", "--json").stdout)["version"] == 3
    assert {name: run["status"] for name, run in listed().items()} == {"toy": "finished", "toy-2": "unfinished"}
    assert spool.job("toy").progress().mean == json.loads(Path("runs/toy/report.json").read_text())["accuracy"]["mean"]


def test_a_mistake_that_only_the_loop_finds_ends_the_submission(spool):
    with spool.as_service(Service(bus="local", max_runs=1)), pytest.raises(ConfigError, match="no run 'nothing'"):
        command("submit", "--resume", "nothing")
    assert listed() == {}
    submitted(spool, "nothing")
    assert loop_process.run(spool.job("nothing")) == 0
    said = command("watch", "nothing")
    assert said.exit_code == 2 and "there is no run 'nothing' in the store" in said.stderr
    assert listed()["nothing"]["status"] == "failed"


def test_wrong_settings_end_a_new_run_and_not_one_that_has_begun(spool, monkeypatch):
    new, begun = submitted(spool, "new", "begun")
    begun.set_progress(Progress(experiment=federated(), versions=3, version=1))
    monkeypatch.setenv("QUORATE_BUS", "nonsense")
    assert (loop_process.run(new), loop_process.run(begun)) == (0, OUTAGE)
    assert "QUORATE_BUS" in new.ending().error and new.ending().exit_code == 2 and begun.is_open()


def test_submit_needs_a_service_that_can_run_the_experiment(spool):
    federation()
    with pytest.raises(ConfigError, match="no service runs in this folder"):
        command("submit", "r.yaml")
    with spool.as_service(Service(bus="local", max_runs=1)):
        with pytest.raises(ConfigError, match="needs the workers of its sites"):
            command("submit", "r.yaml")
        with (
            pytest.raises(ConfigError, match="a service runs in this folder already"),
            spool.as_service(spool.service()),
        ):
            pass
    with pytest.raises(ConfigError, match="no run 'r' was submitted"):
        command("watch", "r")


def test_submit_says_that_a_run_which_has_begun_keeps_its_labels(spool):
    job = spool.job("r")
    federation()
    with spool.as_service(Service(bus="redis", max_runs=1)):
        assert "labels" not in command("submit", "r.yaml").stderr
        job.set_progress(Progress(experiment=job.submission().experiment, versions=20, version=1))
        assert "keeps the labels that it began with" in command("submit", "r.yaml").stderr


def test_the_changed_file_goes_to_the_unfinished_run_if_that_can_take_it(spool):
    job, four = spool.job("r"), "sites=[east, north, south, west]"
    federation(secure_aggregation=True)
    with spool.as_service(Service(bus="redis", max_runs=1)):
        command("submit", "r.yaml")
        first = job.submission()
        assert "was submitted before" in command("submit", "r.yaml").stderr and job.submission() == first
        assert command("submit", "r.yaml", "--set", four).stdout == "r\n"
        assert job.submission().experiment["sites"][-1] == "west"
        job.set_progress(Progress(experiment=job.submission().experiment, versions=20, version=1))
        with pytest.raises(ConfigError, match="fifth cannot join run r"):
            command("submit", "r.yaml", "--set", four.replace("]", ", fifth]"))
        with pytest.raises(ConfigError, match=r"another experiment, which differs in seed, sites \("):
            command("submit", "r.yaml", "--name", "r", "--set", "seed=1")
        assert command("submit", "r.yaml", "--set", "seed=1").stdout == "r-2\n"


def test_runs_and_watch_show_a_pause_and_ctrl_c_only_detaches(spool, monkeypatch):
    (job,) = submitted(spool, "r")
    facts = {"who": ["south (no answer)"], "more": 0, "left_s": 9.0, "paused": True}
    waiting = Event(event="waiting", at=0, wall=0, version=2, facts=facts)
    scores = {"headline": Headline(score=share_of(0.5, 20), images=20), "mean": 0.4, "worst": 0.25}
    job.set_progress(Progress(experiment=federated(), versions=3, version=2, waiting=waiting, **scores))
    with job.as_loop():
        words = set(command("runs").stdout.split())
        assert {"paused", "2/3", "50.0", "20", "south"} <= words and "running" not in words
        assert (listed()["r"]["scores"]["mean"], listed()["r"]["scores"]["worst"]) == (0.4, 0.25)
        assert listed()["r"]["status"] == "paused"

    def interrupt(seconds):
        raise KeyboardInterrupt

    monkeypatch.setattr(follower.time, "sleep", interrupt)
    said = command("watch", "r")
    assert said.exit_code == 130 and "waits for the service, which does not run" in said.stderr
    assert job.is_open() and not job.is_cancelled()


def test_a_submitted_run_is_cancelled_without_settings(spool):
    submitted(spool, "r")
    assert command("cancel", "r").stderr == "run r is cancelled at its last version\n"
    assert listed()["r"]["status"] == "cancelled" and command("watch", "r").exit_code == 1


def test_only_a_run_with_a_model_can_be_finished(spool):
    (job,) = submitted(spool, "r")
    with pytest.raises(ConfigError, match="quorate cancel r"):
        command("finish", "r")
    assert not job.is_finishing()
    job.set_progress(Progress(experiment=small(Path("images")), versions=5, version=2))
    assert command("finish", "r").exit_code == 0 and job.is_finishing() and not job.is_cancelled()


def test_a_run_without_a_loop_shows_its_accuracy_and_can_be_cancelled(spool):
    made = small(paint(Path("images").absolute(), per_class=5), evaluate={"every": 1})
    commits, _ = stopped(made, Path(".quorate").absolute(), 2)
    accuracies = [e.facts["accuracy"] for e in commits.journal() if e.event == "evaluated" and e.version == 1]
    before = command("runs").stdout
    assert "--resume r" in before and f"{100 * min(accuracies[:4]):.1f} %" in before
    assert "is cancelled" in command("cancel", "r").stderr
    assert listed()["r"]["status"] == "cancelled" and "--resume" not in command("runs").stdout


def test_runs_wait_for_their_turn_except_to_be_cancelled(spool):
    first, second, third = submitted(spool, "c", "b", "a")
    supervisor = Supervisor(spool, 1, WAITS)
    supervisor.step(0)
    assert list(supervisor.loops) == [first]
    third.cancel()
    supervisor.step(1)
    assert list(supervisor.loops) == [first, third] and second.is_open()
    processes = [loop.child.process for loop in supervisor.loops.values()]
    assert [loop.has_metrics for loop in supervisor.loops.values()] == [True, False]
    supervisor.stop()
    assert all(process.returncode is not None for process in processes) and first.is_open()


@pytest.mark.parametrize("has_died", [False, True])
def test_an_idle_service_keeps_one_spare_loop_for_the_next_run(spool, has_died):
    supervisor = Supervisor(spool, 2, WAITS)
    supervisor.prepare()
    spare = supervisor.spare.process
    if has_died:
        spare.kill()
        spare.wait()
    supervisor.prepare()
    assert supervisor.spare.process is spare
    first, second = submitted(spool, "a", "b")
    supervisor.step(0)
    supervisor.prepare()
    assert (supervisor.loops[first].child.process is spare) != has_died
    assert supervisor.loops[second].child.process is not spare and supervisor.spare is None
    supervisor.stop()
    supervisor.prepare()
    supervisor.stop()
    assert supervisor.spare.process.returncode is not None


@pytest.mark.parametrize("has_job", [False, True])
def test_a_spare_loop_writes_to_the_log_of_its_job_and_ends_with_the_service(spool, has_job):
    (job,) = submitted(spool, "r")
    program = f"import {loop_process.__name__} as p; p._SLOW_TO_IMPORT = (); p.main = print; p._be_spare()"
    said = subprocess.run(
        [sys.executable, "-c", program],
        input=bytes(job.folder) + b"\n" if has_job else b"",
        capture_output=True,
        check=True,
    )
    assert said.stdout == b""
    assert job.log.read_text() == f"{job.folder}\n" if has_job else not job.log.exists()


def test_each_submission_tells_the_service_to_look(spool):
    assert spool.changed_at() == 0
    (job,) = submitted(spool, "r")
    os.utime(job.folder.parent, ns=(1, 1))
    job.submit(Submission(), is_first=False)
    assert spool.changed_at() > 1


def test_a_new_submission_replaces_the_loop_and_a_damaged_one_stops_no_other(spool):
    damaged, job = submitted(spool, "a", "r")
    (damaged.folder / "submission.json").write_text('{"experiment":')
    supervisor = Supervisor(spool, 2, WAITS)
    supervisor.step(0)
    old = supervisor.loops[job].child.process
    job.submit(Submission(), is_first=False)
    supervisor.step(0)
    assert old.returncode is not None and supervisor.loops[job].submission == job.submission().id
    supervisor.stop()


@pytest.mark.parametrize("code", [1, OUTAGE])
def test_a_loop_is_restarted_ever_later_and_given_up_only_for_crashes(spool, code):
    (job,) = submitted(spool, "r")
    supervisor, starts = Supervisor(spool, 1, ("sh", "-c", f"echo no luck; exit {code}")), []
    for now in range(130):
        supervisor.step(now)
        if job in supervisor.loops:
            starts.append(now)
            supervisor.loops[job].child.process.wait()
            supervisor.step(now)
    waits = [min(FIRST_S * 2**n, LONGEST_S) for n in range(MAX_CRASHES - 1 if code == 1 else 7)]
    assert starts == [sum(waits[:n]) for n in range(len(waits) + 1)]
    assert "no luck" in (job.ending().error if code == 1 else job.problem()) and job.is_open() == (code == OUTAGE)


def test_only_submit_and_the_loops_load_torch():
    modules = ", ".join(f"quorate.cli.{name}" for name in ("service", "watch", "runs", "cancel", "finish"))
    subprocess.run([sys.executable, "-c", f"import sys, {modules}; assert 'torch' not in sys.modules"], check=True)


def test_a_private_run_keeps_its_unwritten_floor_and_quorum_when_it_gets_more_sites(spool):
    federation(method="fedclip", privacy={"epsilon": 8, "unit": "client"})
    with spool.as_service(Service(bus="redis", max_runs=1)):
        command("submit", "r.yaml")
        assert command("submit", "r.yaml", "--set", "sites=[east, north, south, west, fifth]").stdout == "r\n"
    rounds = spool.job("r").submission().experiment["rounds"]
    assert (rounds["in_flight"], rounds["quorum"], rounds["floor"]) == (5, 3, 2)


def test_check_refuses_more_sites_than_a_masked_sum_allows(spool):
    federation(sites=[f"s{number}" for number in range(1000)], secure_aggregation=True)
    assert command("check", "r.yaml").exit_code == 0
    federation(sites=[f"s{number}" for number in range(1001)], secure_aggregation=True)
    with pytest.raises(ConfigError, match=r"at most 1000 sites.* 1001"):
        command("check", "r.yaml")
