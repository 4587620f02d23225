"""Parties with different protocol numbers refuse each other at once, and both say whom to upgrade."""

import json
import threading
from math import inf
from pathlib import Path

import pytest
import urllib3
from structlog.testing import capture_logs

from quorate.api import site_checks
from quorate.api.findings import Findings
from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.sites import status
from quorate.infra.sites.events import read_event
from quorate.infra.sites.status import SiteStatus
from quorate.infra.state_store.stream import START
from quorate.protection import key_holder_client
from quorate.protection.key_holder_client import GREETING, RemoteKeyHolder
from quorate.protection.key_holder_server import KeyHolderServer
from quorate.schemas.errors import ProtocolMismatch
from quorate.schemas.protocol import WIRE
from tests.support.hospitals import Federation, Trouble, joint_only, painted, scripted
from tests.support.messages import MANIFEST
from tests.support.product import Description, KeptResults, KeyHolder, Ledger, Manifest
from tests.support.site_federation import command, site_in
from tests.support.small_runs import events
from tests.support.worker_bench import Bench

LOWER, HIGHER = WIRE - 1, WIRE + 1
OF_PROTOCOL_1 = {"code": "client", "message": "the run uses Quorate 0.40.0, but this worker uses 0.39.0 (install it)"}
OF_A_HIGHER_ONE = {
    "code": "client",
    "refused": True,
    "message": f"it speaks protocol {HIGHER} (upgrade the coordinator)",
}


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    return painted(tmp_path_factory.mktemp("images"))


@pytest.mark.parametrize("is_site", [True, False])
@pytest.mark.parametrize("more", [{}, {"invented": 1}], ids=["readable", "unreadable"])
@pytest.mark.parametrize(("wire", "older"), [(LOWER, "the coordinator"), (HIGHER, "the worker")])
def test_a_worker_refuses_a_task_in_the_protocol_of_its_sender(tmp_path, wire, older, more, is_site):
    bench = Bench(tmp_path, site=site_in(tmp_path) if is_site else None)
    task = json.loads(bench.office.task("describe", "t").model_dump_json()) | {"wire": wire} | more
    with capture_logs() as logs:
        bench.worker.handle(json.dumps(task))
    (answer,) = (json.loads(entry.body) for entry in bench.stream.read("toy", START, 0))
    assert answer.keys() == {"wire", "run", "task_id", "attempt", "code", "message", "refused"}
    assert (answer["wire"], answer["code"], answer["refused"]) == (wire, "client", True)
    assert f"upgrade {older}" in answer["message"] and [line["error"] for line in logs] == [answer["message"]]
    assert [record.what for record in Ledger(tmp_path / "private").records(pytest.fail)] == ["refusal"] * is_site


@pytest.mark.parametrize(("failure", "older"), [(OF_PROTOCOL_1, "the worker"), (OF_A_HIGHER_ONE, "the coordinator")])
def test_a_run_that_needs_such_a_site_fails_without_waiting(images, tmp_path, failure, older):
    report = scripted(tmp_path, images, [Trouble("south", "describe", 0, inf, failure)]).run(joint_only()).report
    assert (report.status, report.virtual_seconds) == ("failed", 0)
    assert "south" in report.reason and f"upgrade {older}" in report.reason


def test_a_run_that_has_begun_asks_such_a_site_only_once_and_goes_on_after_its_upgrade(images, tmp_path):
    sites = scripted(tmp_path, images, [Trouble("south", "train", 1, inf, OF_PROTOCOL_1)])
    outcome = sites.run(joint_only())
    (refused,) = events(outcome.events, "refused")
    assert refused.facts["site"] == "south" and "upgrade the worker" in refused.facts["reason"]
    assert (outcome.report.version, outcome.report.virtual_seconds) == (1, 0)
    sites.troubles = []
    assert sites.run(joint_only(), reopen=True).report.ledger["south"].accepted == 3


def as_sent_before_the_upgrade(sites):
    for queue in sites.queues.values():
        queue[:] = [(task.model_copy(update={"wire": LOWER}), expires) for task, expires in queue]
    assert any(sites.queues.values())


def test_tasks_that_were_queued_before_the_upgrade_are_sent_again(images, tmp_path):
    expected = Federation(tmp_path / "whole", images).run(joint_only()).report
    sites = Federation(tmp_path, images)

    def stop_when_asked(event):
        if any(task.base == 1 and task.kind == "train" for queue in sites.queues.values() for task, _ in queue):
            raise KeyboardInterrupt

    sites.seconds = {"south": 5.0}
    with pytest.raises(KeyboardInterrupt):
        sites.run(joint_only(), watch=stop_when_asked)
    as_sent_before_the_upgrade(sites)
    sites.come_back()
    outcome = sites.run(joint_only())
    assert not events(outcome.events, "refused") and outcome.report.adapter_sha256 == expected.adapter_sha256
    assert "refusal" in [record.what for record in Ledger(tmp_path / "south").records(pytest.fail)]


def test_a_final_model_that_was_queued_before_the_upgrade_arrives(images, tmp_path):
    sites = Federation(tmp_path, images, [Trouble("south", "describe", 0, inf)])
    report = sites.run(joint_only({"versions": 1, "quorum": 2, "floor": 2}, pause_s=0)).report
    as_sent_before_the_upgrade(sites)
    sites.come_back()
    assert KeptResults(tmp_path / "south").versions("r") == [report.version]


def test_stored_messages_of_protocol_1_open():
    assert Manifest.model_validate(MANIFEST.model_dump() | {"wire": 1}) == MANIFEST
    facts = {"clients": {}, "classes": (), "fingerprint": "f"}
    features = {"stacks": True, "flags": True, "can_halve": True, "release": 37}
    assert Description.model_validate(facts | features) == Description(**facts)


# --- the key holder


@pytest.fixture
def key_holder(tmp_path):
    with KeyHolderServer(KeyHolder(tmp_path), "127.0.0.1", 0) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize(("named", "older"), [({}, "the coordinator"), ({"wire": HIGHER}, "the key holder")])
@pytest.mark.parametrize("path", ["check", "sum"])
def test_a_key_holder_refuses_another_protocol(key_holder, path, named, older):
    request = {key: value for key, value in json.loads(GREETING).items() if key != "wire"} | named
    with capture_logs() as logs:
        answer = urllib3.request("POST", f"{key_holder.url}/{path}", json=request)
    assert answer.status == 422 and f"upgrade {older}" in answer.data.decode()
    assert [line["reason"] for line in logs] == [answer.data.decode()]


def test_a_run_learns_the_protocol_of_its_key_holder_with_the_public_key(key_holder, monkeypatch):
    remote = RemoteKeyHolder(key_holder.url)
    assert remote.public_key() == key_holder.holder.public_key()
    monkeypatch.setattr(key_holder_client, "GREETING", json.dumps(json.loads(GREETING) | {"wire": LOWER}).encode())
    with pytest.raises(ProtocolMismatch, match="upgrade the coordinator"):
        remote.public_key()
    key_holder.answer = lambda *_: (400, b"")  # how one of protocol 1 answers a request with a number
    with pytest.raises(ProtocolMismatch, match="upgrade the key holder"):
        remote.public_key()


# --- before a run


def test_a_site_that_names_no_protocol_speaks_the_first():
    event = {"type": "worker-heartbeat", "worker": "w"}
    assert [read_event({"event": json.dumps(event | named)}).wire for named in ({}, {"wire": 3, "new": 1})] == [1, 3]


@pytest.mark.parametrize(("wire", "older"), [(LOWER, "south"), (HIGHER, "the coordinator")])
def test_check_and_the_overviews_say_whom_to_upgrade(tmp_path, monkeypatch, wire, older):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_KEYS", "keys")
    KeyFolder(Path("keys")).init()
    wires = {"south": wire, "east": WIRE, "north": None}
    known = [SiteStatus(name, "site", 1, wire=own) for name, own in wires.items()]
    for module in (status, site_checks):
        monkeypatch.setattr(module, "site_statuses", lambda *_: known)
    for words in (["runs"], ["site", "list"]):
        said = command(*words).output
        assert f"to do at {older}: upgrade" in said and said.count("to do") == 1
    findings = Findings(quiet=True)
    site_checks.check_sites(joint_only(), findings)
    (warning,) = findings.urgent
    assert warning.startswith("south cannot take part") and f"upgrade {older}" in warning
