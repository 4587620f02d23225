"""The commands around an exposure: an operator agrees to it, and an owner is told of it before refusing."""

import json

import pytest
from click.testing import CliRunner

import quorate
from quorate.cli.app import quorate as cli
from quorate.infra.state_store.state import FileState
from quorate.orchestrator.service.spool import Service, Spool
from quorate.orchestrator.storage import agreements
from quorate.schemas.errors import ConfigError
from quorate.workers.governance.approvals import Approvals, experiment_hash
from tests.support.embedded import Killed
from tests.support.four_sites import FOUR
from tests.support.growing_sites import logistic, sites
from tests.support.hospitals import BACKBONE

__all__ = ["sites"]

THREE = ["east", "north", "west"]
WITHOUT_SOUTH = {"name": "r", "sites": THREE, "model": BACKBONE, "method": "logistic", "secure_aggregation": True}


def command(*arguments, answer=None):
    return CliRunner().invoke(cli, arguments, input=answer)


@pytest.fixture
def service(sites):
    (sites.root / "r.yaml").write_text(json.dumps(WITHOUT_SOUTH))
    with Spool().as_service(Service(bus="redis", max_runs=1)):
        yield Spool()


def test_submit_names_the_command_unless_the_operator_has_agreed(sites, service):
    sites.run(logistic(), name="first")
    assert "quorate agree r south" in " ".join(command("submit", "r.yaml").output.split())
    assert not service.job("r").agreed()
    assert command("agree", "r", "south").exit_code == 0 and service.job("r").agreed() == {"south"}
    said = command("submit", "r.yaml", "--name", "other", "--agree", "south").output
    assert "singles out south" in " ".join(said.split()) and "quorate agree" not in said
    assert service.job("other").agreed() == {"south"}


def test_python_agrees_in_the_same_ways(sites, service):
    sites.run(logistic(), name="first")
    quorate.submit("r.yaml", agree="south").agree("east")
    assert service.job("r").agreed() == {"east", "south"}


@pytest.mark.parametrize(("site", "cause"), [("soutj", "south"), ("../up", "not the name"), ("south", "same_members")])
def test_an_agreement_that_cannot_hold_is_refused_before_anything_is_submitted(sites, service, site, cause):
    sites.settings = {"south": {"policy": {"same_members": True}}}
    sites.run(logistic(), name="first")
    with pytest.raises(ConfigError, match=cause):
        quorate.submit("r.yaml", agree=[site])
    assert not service.jobs()


def test_a_run_without_the_service_gets_the_agreement_through_its_store(sites, monkeypatch):
    def stop(event):
        if event.event == "paused":
            raise Killed

    sites.run(logistic(), name="first")
    with pytest.raises(Killed):
        sites.run(logistic(sites=THREE), watch=stop)
    monkeypatch.setattr("quorate.cli.cancel.connect", lambda *_, **__: sites.runtime())
    assert command("agree", "r", "south").exit_code == 0
    assert sites.run(logistic(sites=THREE)).report.status == "finished"
    assert not agreements.read(FileState(sites.root / "state"), "r"), "it ends with the run"


@pytest.mark.parametrize("was_masked", [True, False])
def test_an_owner_is_told_what_a_refusal_reveals_before_it_decides(sites, was_masked):
    sites.run(logistic(secure_aggregation=was_masked or None, sites=FOUR), name="first")
    (sites.root / "site.yaml").write_text(
        "data: {params: {root: images/south}}\nprivate: south\npolicy: {approve: true}"
    )
    approvals = Approvals(sites.root / "south")
    approvals.request("second", asked := logistic(seed=1))
    listed = command("approve").output
    before_question = command("approve", "second", answer="n\n").output.split("Approve experiment")[0]
    assert not approvals.is_refused(experiment_hash(asked))
    refusing = command("approve", "second", "--refuse").output
    for said in (listed, before_question, refusing):
        assert ("run first" in " ".join(said.split())) == was_masked
    assert approvals.is_refused(experiment_hash(asked))
