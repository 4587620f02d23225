"""Runs on `quorate up` with differential privacy, secure aggregation and signatures, typed as an operator would."""

import json
import os
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from quorate.infra.access.permissions import inbox
from quorate.infra.access.signatures import WorkerKey
from quorate.infra.access.worker_stores import Inbox
from quorate.infra.sites._classes import CLASSES, TERMS
from quorate.infra.sites.events import EVENTS, MODEL
from quorate.infra.state_store.redis_state import client
from quorate.learning.standardised import OF_EMBEDDING
from quorate.orchestrator.experiment.plan import Plan
from quorate.schemas.messages import TaskFailure, to_loop
from tests.stack.servers import HANGS_S, eventually
from tests.stack.sites import CLI, exported, small_file, start_site, wait_until_ready
from tests.support.embedded import ignore
from tests.support.fork_server import run
from tests.support.messages import DESCRIBE_TASK
from tests.support.product import Child, ClientResult, Commits, Event, Manifest, Settings, connect, plan, wait_for
from tests.support.product import run as runs
from tests.support.run_audit import whole
from tests.support.toys import experiment
from tests.support.up_process import up

SITES = ("archive", "clinic")
ROUNDS = {"versions": 3, "in_flight": 2, "quorum": 2, "floor": 2, "deadline_s": 120}
PROTECTED = {"method": {"name": "fedavg"}, "privacy": {"epsilon": 8, "unit": "client"}, "secure_aggregation": True}


def settings_in(path: Path) -> Settings:
    return Settings.model_validate({k.removeprefix("QUORATE_").lower(): v for k, v in exported(path).items()})


class Stack:
    """A running `quorate up --site clinic`."""

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        cleanup.enter_context(up(folder, "--site", "clinic"))
        self.folder, self.cleanup, self.up = folder, cleanup, folder / ".quorate/up"
        self.settings = settings_in(self.up / "env")

    def type(self, *words: str) -> str:
        env = os.environ | exported(self.up / "env")
        done = run([*CLI, *words], cwd=self.folder, env=env)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def start(self, site: str, more_yaml: str = "") -> Child:
        worker = start_site(site, self.folder, exported(self.up / f"sites/{site}.env"), more_yaml)
        self.cleanup.callback(worker.stop)
        return worker

    def answer_as(self, site: str, message: Manifest | TaskFailure) -> None:
        own = settings_in(self.up / f"sites/{site}.env")
        inbox = Inbox(own.state_url, lambda: WorkerKey.parse(own.worker_key.get_secret_value(), site))
        inbox.append(message.run, "manifest" if isinstance(message, Manifest) else "failure", to_loop(message))


@pytest.fixture(scope="module")
def stack(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    with ExitStack() as cleanup:
        yield Stack(tmp_path_factory.mktemp("signed"), cleanup)


def test_the_pool_runs_with_noise_masks_and_signatures(stack: Stack) -> None:
    """The first test of this file: once sites are enrolled, the key holder refuses simulated clients."""
    stack.type("keys", "rotate")  # the running worker of the pool follows
    stack.type("keys", "retire")
    rounds = {"versions": 2, "in_flight": 3, "quorum": 3, "floor": 3}
    report = json.loads(stack.type("run", str(small_file(stack.folder, rounds=rounds, **PROTECTED)), "--json"))
    assert (report["status"], report["version"]) == ("finished", 2) and 0 < report["privacy"]["epsilon"] <= 8
    assert (stack.up / "key-holder.log").read_text().count("masks summed") == 2
    connect(stack.settings.model_copy(update={"keys": ""})).bus.send(DESCRIBE_TASK, None)
    eventually(lambda: "without a valid signature" in (stack.up / "worker-1.log").read_text(), "it is discarded")


@pytest.fixture(scope="module")
def workers(stack: Stack) -> dict[str, Child]:
    stack.type("site", "add", "archive")
    enrolled = {site: stack.type("key-holder", "enrol", site).replace("threshold: 3", "threshold: 2") for site in SITES}
    started = {site: stack.start(site, enrolled[site]) for site in SITES}
    for worker in started.values():
        wait_until_ready(worker)
    return started


def private_plan() -> Plan:
    return plan(experiment(sites=SITES, rounds=ROUNDS, start_s=60, **PROTECTED))


def test_a_site_does_not_run_an_unsigned_task(stack: Stack, workers: dict[str, Child]) -> None:
    connect(stack.settings.model_copy(update={"keys": ""})).bus.send(DESCRIBE_TASK, "clinic")
    wait_for(lambda: "without a valid signature" in workers["clinic"].log.read_text(), workers["clinic"], HANGS_S)


def test_a_site_answers_for_no_task_of_another(stack: Stack, workers: dict[str, Child]) -> None:
    forged: list[str] = []

    def forge(task_id: str) -> None:
        address = {"run": "forged", "task_id": task_id, "attempt": 1}
        stack.answer_as("archive", TaskFailure(**address, code="client", message="gives up"))
        stack.answer_as("archive", Manifest(**address, worker="w", seconds=0, results=(ClientResult(client="clinic"),)))
        forged.extend([f"archive has no open task {task_id}"] * 2)

    def watch(event: Event) -> None:
        if (event.event, event.client) == ("asked", "clinic"):  # before the task is sent
            forge(event.facts["task"])
            forge("not-asked")

    forge("v0-describe-clinic")
    runtime = connect(stack.settings)
    report = runs.execute(private_plan(), runtime, "forged", watch).report
    assert [report.ledger[site].accepted for site in SITES] == [3, 3] and len(forged) == 14
    assert [e.facts["reason"] for e in Commits("forged", runtime.blobs).journal() if e.event == "ignored"] == forged


def test_a_masked_opening_round_outlasts_a_crash_and_sums_the_moments_once(
    stack: Stack, workers: dict[str, Child]
) -> None:
    def crash(event: Event) -> None:
        if event.event == "accepted":
            raise KeyboardInterrupt

    model = {"backbone": {"name": "tests.support.toys:ToyBackbone"}, "standardise": True}
    opened = {"method": {"name": "pfedmac"}, "model": model, "secure_aggregation": True}
    made, runtime = plan(experiment(sites=SITES, rounds=ROUNDS, start_s=60, **opened)), connect(stack.settings)
    with pytest.raises(KeyboardInterrupt):
        runs.execute(made, runtime, "opened", crash)
    outcome = runs.execute(made, runtime, "opened", ignore)
    assert outcome.report.status == "finished" and outcome.tensors["all"][OF_EMBEDDING].any()
    assert [bool(e.facts.get("constants")) for e in outcome.events if e.event == "closed"] == [True, False, False]
    assert [outcome.report.ledger[site].accepted for site in SITES] == [3, 3]
    whole(Commits("opened", runtime.blobs))


def test_a_run_outlasts_new_keys_and_a_crash_right_after_them(stack: Stack, workers: dict[str, Child]) -> None:
    def crash(event: Event) -> None:
        if (event.event, event.version) == ("accepted", 1):
            raise KeyboardInterrupt

    runtime = connect(stack.settings)  # it has read the old keys
    with pytest.raises(KeyboardInterrupt):
        runs.execute(private_plan(), runtime, "rotated", crash)
    stack.type("keys", "rotate")
    for site in SITES:
        workers[site].terminate()
    for site in SITES:
        assert workers[site].process.wait(HANGS_S) == 0 and '"level": "error"' not in workers[site].log.read_text()
        workers[site] = stack.start(site)
    for site in SITES:
        wait_until_ready(workers[site])
    stack.type("keys", "retire")
    report = runs.execute(private_plan(), runtime, "rotated", ignore).report
    assert report.status == "finished" and [report.ledger[site].accepted for site in SITES] == [3, 3]
    assert report.privacy.participations == 3
    whole(Commits("rotated", runtime.blobs))
    with client(stack.settings.state_url) as server:
        events = {inbox(site, kind) for site in SITES for kind in (EVENTS, MODEL, CLASSES, TERMS)}
        assert set(server.keys("quorate:inbox:*")) == events, "no answer is left, and no unsigned task was answered"
        denied = {entry["object"] for entry in server.acl_log(128) if entry["reason"] != "auth"}
    assert denied <= {"info", "client|setinfo"}, "a worker needs no more than its user may do"
