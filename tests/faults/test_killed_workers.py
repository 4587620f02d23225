"""Workers that are killed, frozen or asleep, and tasks that are delivered twice: what is done counts once."""

import contextlib
import os
import signal
from pathlib import Path
from typing import Any

import pytest

from quorate.infra.celery_app import make_app
from quorate.infra.object_store.blobs import BlobStore
from quorate.learning.pipeline import RESIDUAL
from quorate.schemas.decisions import Sent, Started
from quorate.schemas.messages import attempt_id
from tests.stack.field import Field, resolved, stage, undisturbed
from tests.stack.processes import Process, sessions
from tests.stack.servers import eventually, shown_on
from tests.support import embedded
from tests.support.product import Commits, FileBlobs, Manifest, Outcome, unpack

__all__ = ["stage", "undisturbed"]
MANIFEST = r'manifest\r\n.*"task_id":"v1-flat-0-'
QUORUM = {"in_flight": 4, "quorum": 3, "floor": 2, "grace_s": 2, "deadline_s": 60, "max_staleness": 2,
          "min_updates": 0, "keep_latest": False}  # fmt: skip
"""FedBuff, which discounts a late update. The grace is shorter than a frozen one is believed to live."""


@pytest.fixture(autouse=True)
def staffed(stage: Field) -> None:
    """Two workers before each test, whatever the one before has done to them."""
    stage.staff(2)


def test_killed_in_training_it_is_done_elsewhere_before_its_deadline(stage: Field, undisturbed: Outcome) -> None:
    """test_liveness.py counts the checks until a worker is missed, and benchmarks/recovery.py measures the seconds."""
    orders = stage.orders("killed")
    with orders.tell("wait", "flat-0", 1) as waiting:
        orchestrator = stage.run("killed")
        pid = orders.trains("flat-0", 1)
        stage.records("killed", Started, "flat-0", 1)  # or the task counts as lost on the way
        stage.worker_of(pid).kill()
        orders.trains("flat-0", 1, besides=[pid])
        waiting.unlink()
    orchestrator.leaves()
    stage.equals("killed", undisturbed)
    resent = [e.facts["reason"] for e in stage.events("killed", "resent") if e.facts["task"].startswith("v1-flat-0-")]
    assert resent == ["worker gone"]


def test_what_a_codec_has_kept_back_survives_the_worker_that_held_it(stage: Field) -> None:
    coded = {"codec": {"name": "cvlc", "params": {"bits": 4.0, "groups": 1}}}
    alone = resolved(stage.experiment("coded-alone", **coded))
    expected = embedded.run(alone, stage.folder / "coded-alone")
    orders = stage.orders("coded")
    with orders.tell("wait", "flat-0", 1) as waiting:
        orchestrator = stage.run("coded", **coded)
        pid = orders.trains("flat-0", 1)
        kept = unpack(stage.runtime.blobs.get(Commits("coded", stage.runtime.blobs).all()[1].private["flat-0"]))
        stage.worker_of(pid).kill()
        orders.trains("flat-0", 1, besides=[pid])
        waiting.unlink()
    orchestrator.leaves()
    assert [name for name, t in kept.items() if name.startswith(RESIDUAL) and t.any()]
    stage.equals("coded", expected)  # in whose second version that, and no more, was sent too


KEEPING: dict[str, dict[str, Any]] = {
    "pfedmac": {},
    "user_centric": {"streams": 1},
    "zoopfl": {"pretrain_versions": 0},
    "fedmd": {"images": 8},
}
"""Methods with a private model for each client, and one whose server remembers the clients."""


def told(stage: Field, run: str, method: str) -> dict[str, Any]:
    """Clients train by this method, and do as files say before."""
    params = {"method": {"name": method, "params": KEEPING[method]}, "orders": str(stage.orders(run).folder)}
    public = {"public": {"name": "shapes", "params": {"per_class": 3}}, "codec": {"name": "raw"}}
    return {"method": {"name": "tests.stack.plugins:Told", "params": params}, **(public if method == "fedmd" else {})}


@pytest.mark.parametrize("method", KEEPING)
def test_what_a_method_remembers_survives_the_worker(stage: Field, method: str) -> None:
    alone = resolved(stage.experiment("alone", **told(stage, f"{method}-alone", method)))
    expected = embedded.run(alone, folder := stage.folder / f"{method}-alone")
    orders = stage.orders(method)
    with orders.tell("wait", "flat-0", 1) as waiting:  # from version 1 on there is something to lose
        orchestrator = stage.run(method, **told(stage, method, method))
        pid = orders.trains("flat-0", 1)
        stage.worker_of(pid).kill()
        orders.trains("flat-0", 1, besides=[pid])
        waiting.unlink()
    orchestrator.leaves()
    stage.equals(method, expected)
    found, expected = private(stage.runtime.blobs, method), private(FileBlobs(folder / "blobs"), "r")
    assert len(found) == 4
    assert found == expected


def private(store: BlobStore, run: str) -> dict[str, str]:
    """The hash of what each client keeps at the end of a run."""
    last = Commits(run, store).last()
    assert last is not None
    return {client: ref.sha256 for client, ref in last.private.items()}


def test_killed_with_a_task_that_no_child_had_begun_it_is_sent_again(stage: Field, undisturbed: Outcome) -> None:
    (worker,) = stage.staff(1)
    _, *children = sessions()[worker.child.process.pid]
    for pid in children:
        os.kill(pid, signal.SIGSTOP)
    orchestrator = stage.run("unbegun")
    first = attempt_id("v0-describe-pool", 1)
    eventually(lambda: bool(stage.runtime.state.beating("unbegun", [first])), "the parent says that it holds the task")
    worker.kill()
    stage.staff(1)
    orchestrator.leaves()
    stage.equals("unbegun", undisturbed)


def test_while_its_child_loads_a_worker_leaves_the_tasks_to_others(
    stage: Field, undisturbed: Outcome, tmp_path: Path
) -> None:
    stage.staff(1)
    loading = stage.worker({"HOLD_CHILDREN": str(hold := tmp_path / "hold")}, module="tests.stack.held_children")
    hold.touch()  # a child loads in a tenth of a second, which is too fast to stop it from here
    before, orders = set(sessions()[loading.child.process.pid]), stage.orders("loading")
    with orders.tell("wait", "flat-0", 0) as first, orders.tell("wait", "flat-1", 0) as second:
        orchestrator = stage.run("loading")
        pids = [orders.trains("flat-0", 0), orders.trains("flat-1", 0)]
        (lost,) = [pid for pid in pids if pid in before]
        os.kill(lost, signal.SIGKILL)  # the parent starts another child
        eventually(lambda: bool(new(loading, before)), "there is another child")
        first.unlink()
        second.unlink()
        orchestrator.leaves()
    stage.equals("loading", undisturbed)
    loading.stop()


def new(worker: Process, before: set[int]) -> set[int]:
    """Processes of a worker that were not there before."""
    return set(sessions()[worker.child.process.pid]) - before


@pytest.mark.parametrize("after", [False, True], ids=["before", "after"])
def test_killed_between_its_upload_and_its_report_or_after_it(
    stage: Field, undisturbed: Outcome, *, after: bool
) -> None:
    run = f"reporting-{after}"
    orders = stage.orders(run)
    with orders.tell("wait", "flat-0", 1) as waiting:
        orchestrator = stage.run(run)
        worker = stage.worker_of(orders.trains("flat-0", 1))
        with stage.redis.hold(MANIFEST, after=after) as report:
            waiting.unlink()
            report.wait()
            assert [p for m, p in stage.s3.seen if m == "PUT" and f"runs/{run}/updates/v1-flat-0-" in p]
            worker.kill()
    orchestrator.leaves()
    stage.equals(run, undisturbed)
    assert len(orders.begun("flat-0", 1)) == (1 if after else 2)


def test_a_task_that_kills_its_worker_is_given_up_after_three_attempts_and_shows_no_grant(stage: Field) -> None:
    orders, rounds = stage.orders("poisoned"), {**QUORUM, "quorum": 4, "grace_s": 0}
    with stage.monitor() as tasks:
        with orders.tell("die", "flat-0", 0):
            stage.run("poisoned", rounds=rounds, versions=2).leaves()
        eventually(lambda: tasks().count("WorkerLostError") >= 3, "the monitor shows three lost processes")
        shown = [tasks(), *shown_on(stage.memory.server)]
    assert len(orders.begun("flat-0", 0)) == 3
    found = stage.outcome("poisoned").report
    assert found.version == 2
    assert (found.ledger["flat-0"].asked, found.ledger["flat-0"].lost) == (2, 1)
    assert len(stage.s3.signatures) > 10
    assert not [s for s in stage.s3.signatures for text in shown if s in text]


@pytest.mark.parametrize("how", ["frozen", "asleep"])
def test_a_version_closes_without_a_silent_worker_at_quorum_and_grace(stage: Field, how: str) -> None:
    """It is silent in the first round, because any round before could close without a worker that is just slow."""
    orders = stage.orders(how)
    with orders.tell("wait", "flat-0", 0) as asleep, orders.tell("wait", "flat-1", 1) as next_round:
        orchestrator = stage.run(how, rounds=QUORUM, versions=3)
        worker = stage.worker_of(orders.trains("flat-0", 0))
        with worker.frozen() if how == "frozen" else contextlib.nullcontext():
            stage.reaches(how, 1)
        stage.records(how, Sent, "flat-1", 1)  # or flat-0 may be asked in this round too, and be late twice
        asleep.unlink()
        eventually(lambda: "flat-0" in answered(stage, how), "its update arrives")
        next_round.unlink()
    orchestrator.leaves()
    found = stage.outcome(how)
    first, second = Commits(how, stage.runtime.blobs).all()[1:3]
    assert first.without == ("flat-0",)
    arrivals = sorted(a.at for a in first.counted)
    assert QUORUM["grace_s"] <= first.at - arrivals[-1]
    assert found.report.ledger["flat-0"].lost == 0, "the round did not wait for the deadline"
    assert [(a.client, a.base) for a in second.counted if a.base < 1] == [("flat-0", 0)]
    (closed,) = [e for e in found.events if e.event == "closed" and e.version == 2]
    weight = sum(a.weight * (1 + 1 - a.base) ** -0.5 for a in second.counted if a.client == "flat-0")
    assert closed.facts["weights"]["flat-0"] == pytest.approx(weight)  # less for being a version behind
    assert found.report.ledger["flat-0"].late == 1


def answered(stage: Field, name: str) -> set[str]:
    """Clients of whom there is a manifest since the last commit."""
    return {r.client for said in stage.said(name) if isinstance(said, Manifest) for r in said.results}


def test_a_task_that_is_delivered_twice_counts_once(stage: Field, undisturbed: Outcome) -> None:
    app, orders = make_app(stage.memory.server.url), stage.orders("twice")
    app.conf.broker_transport_options["visibility_timeout"] = 1  # seconds, much shorter than this training

    def redelivered() -> bool:
        with app.connection_for_read() as connection:
            connection.default_channel.qos.restore_visible(interval=1)
        return len(orders.begun("flat-0", 1)) > 1

    def has_arrived() -> bool:
        return any(isinstance(said, Manifest) and said.task_id.startswith("v1-flat-0-") for said in stage.said("twice"))

    with orders.tell("wait", "flat-0", 1) as waiting, orders.tell("wait", "flat-1", 2):
        orchestrator = stage.run("twice")
        orders.trains("flat-0", 1)
        eventually(redelivered, "another worker has it too")
        with stage.redis.hold(MANIFEST) as first_report:  # or the run may delete the update under the slower worker
            waiting.unlink()
            eventually(lambda: done(stage, "v1-flat-0-") >= 2, "both have done it")
            orders.trains("flat-1", 2)
            first_report.release()
            eventually(has_arrived, "the report arrives while the run goes on")
    orchestrator.leaves()
    stage.equals("twice", undisturbed)
    assert [e for e in stage.events("twice", "ignored") if e.facts["task"].startswith("v1-flat-0-")]


def done(stage: Field, task: str) -> int:
    """How often the workers say that they have done a task of this run."""
    lines = "".join(p.text for p in stage.processes).splitlines()
    return sum('"task done"' in line and '"run": "twice"' in line and task in line for line in lines)
