"""`quorate.run` and `quorate.submit` in a coordinator's folder. Loops run in this process."""

import os
import threading
from pathlib import Path

import pytest

import quorate
from quorate.infra.site_access import UP_FOLDER, SiteAccess, write_environment
from quorate.orchestrator.launching import launcher
from quorate.orchestrator.service import loop_process
from quorate.orchestrator.service.spool import Ending, Service
from tests.support.hospitals import BACKBONE
from tests.support.product import Spool, settings
from tests.support.toys import paint

REDIS = "unix:///nowhere/redis.sock"
JOINT = {"name": "joint", "sites": ["north", "south"], "model": BACKBONE, "method": "logistic"}


class Connecting(Exception):
    """Ends a run where it would connect, with its settings."""


@pytest.fixture
def simulation(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    data = {"params": {"root": str(paint(Path("images"), per_class=5))}, "partition": "by_domain"}
    return {"name": "toy", "data": data, "model": BACKBONE, "method": "logistic", "rounds": {"versions": 2}}


@pytest.fixture
def coordinator(simulation):
    write_environment(UP_FOLDER / "env", {"QUORATE_BUS": REDIS, "QUORATE_STATE": REDIS})
    SiteAccess(0, 0, "secret", public="example.org:443").save(UP_FOLDER)


@pytest.fixture
def service(simulation):
    with Spool().as_service(Service(bus="local", max_runs=1)):
        yield Spool()


def bus_of(experiment, monkeypatch):
    def connect(environment, *_):
        raise Connecting(environment.bus)

    monkeypatch.setattr(launcher, "connect", connect)
    with pytest.raises(Connecting) as ended:
        quorate.run(experiment, verbose=False)
    return str(ended.value)


def test_only_a_run_with_sites_gets_the_settings_of_the_coordinator(coordinator, simulation, monkeypatch):
    before = dict(os.environ)
    assert bus_of(JOINT, monkeypatch) == REDIS
    assert bus_of(simulation, monkeypatch) == "local:"
    assert dict(os.environ) == before


def test_servers_in_the_environment_come_before_those_of_the_folder(coordinator, monkeypatch):
    for name in ("BUS", "STATE"):
        monkeypatch.setenv(f"QUORATE_{name}", "unix:///other.sock")
    assert bus_of(JOINT, monkeypatch) == "unix:///other.sock"


def test_other_threads_keep_their_settings():
    seen = []
    with settings.using({"QUORATE_BUS": REDIS, "QUORATE_STATE": REDIS}):
        go = threading.Thread(target=lambda: seen.append(settings.read().bus))
        go.start()
        go.join()
        assert (settings.read().bus, seen) == (REDIS, ["local:"])


def test_submit_needs_a_service(simulation):
    with pytest.raises(quorate.ConfigError, match="quorate up"):
        quorate.submit(simulation)
    with pytest.raises(quorate.ConfigError, match="'toy'"):
        quorate.SubmittedRun("toy")


def test_a_handle_waits_for_the_result_and_can_be_found_again(service, simulation, capsys, monkeypatch):
    run = quorate.submit(simulation, rounds={"versions": 3})
    assert (run.name, run.has_ended, run.progress) == ("toy", False, None)
    assert quorate.submit(simulation, rounds={"versions": 3}).name == "toy"
    with pytest.raises(TimeoutError, match="toy"):
        run.wait(timeout_s=0)
    loop_process.run(service.job("toy"))
    again = quorate.SubmittedRun("toy")
    heard = []
    monkeypatch.chdir("images")
    result = run.wait(callback=heard.append)
    assert heard == [quorate.Progress("toy", 3, 3, pytest.approx(result.accuracy))] and run.has_ended
    capsys.readouterr()
    assert again.watch().accuracy == result.accuracy and "version 3 of" in capsys.readouterr().err


def test_a_handle_raises_what_has_ended_its_run(simulation):
    with Spool().as_service(Service(bus="local", max_runs=1)):
        cancelled, wrong = (quorate.submit(simulation, name=name) for name in ("cancelled", "wrong"))
    assert "service" in cancelled.waiting
    cancelled.cancel()
    with pytest.raises(quorate.Cancelled):
        cancelled.wait()
    job = Spool().job("wrong")
    job.end(Ending(submission=job.submission().id, error="no such folder", exit_code=2))
    with pytest.raises(quorate.ConfigError, match="no such folder"):
        wrong.wait()


def test_submit_prints_and_keeps_the_warnings_of_the_command(service, simulation, capsys, monkeypatch):
    monkeypatch.setattr("quorate.orchestrator.experiment.preflight.doomed_warnings", lambda _: ["it is doomed"])
    assert "it is doomed" in quorate.submit(simulation).warnings
    assert "warning: it is doomed" in capsys.readouterr().err
