"""A run withdraws the tasks that it no longer wants, and no others. A worker stops them. In virtual time."""

import contextlib
import shutil
from dataclasses import replace
from math import inf

import pytest
from structlog.testing import capture_logs

from quorate.infra import activity
from quorate.infra.queues.bus import SentTasks
from quorate.orchestrator.engine.core.facts import Heartbeats
from quorate.orchestrator.engine.core.site_status import BUSY_S, OFFLINE_S, busy_sites
from quorate.orchestrator.engine.effects import awaited_clients
from quorate.orchestrator.engine.effects.liveness import LivenessMonitor
from quorate.orchestrator.storage.lease import Lease
from quorate.reports.ledger_text import heading
from quorate.reports.site_runs import open_runs
from quorate.schemas.withdrawals import SentTask
from quorate.workers.execution import heartbeat, withdrawal
from tests.support.embedded import Killed
from tests.support.hospitals import BACKBONE, JOINT_ONLY, SITES, Bus, Federation, Trouble, painted
from tests.support.messages import DESCRIBE_TASK
from tests.support.observing import observe, state_at_sites
from tests.support.product import Cause, FileState, Ledger, OpenTask, StoreUnavailable, read
from tests.support.small_runs import events

BY_DEADLINE = {"min_updates": 0, "keep_latest": False}
"""Rounds that leave a slow site behind."""


class Withdrawing(Federation, SentTasks):
    """Sites that note what is withdrawn, and do it all the same. So the journal shows whether it could count."""

    def __init__(self, *arguments, **keys):
        super().__init__(*arguments, **keys, is_scripted=True)
        self.withdrawn = {}

    def runtime(self, fuse=None):
        return replace(super().runtime(fuse), sent=self)

    def withdraw(self, run, reason, is_unwanted=lambda _: True):
        for site, queue in self.queues.items():
            for task, _ in queue:
                sent = SentTask(site=site, **task.model_dump(include={"task_id", "attempt", "kind", "base"}))
                if is_unwanted(sent):
                    self.withdrawn.setdefault(sent, reason)


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    return painted(tmp_path_factory.mktemp("images"))


@pytest.fixture(autouse=True)
def checks_at_every_turn(monkeypatch):
    monkeypatch.setattr(Lease, "renewal_due", lambda _: True)


def joint(method="fedavg", keys=None, **rounds):
    rounds = {"versions": 6, "in_flight": 3, "quorum": 2, "floor": 2, "grace_s": 1} | rounds
    document = {"sites": SITES, "model": BACKBONE, "method": method, "rounds": rounds, "evaluate": JOINT_ONLY}
    return read(document | (keys or {}), "r", {})


def beside_a_slow_site(root, images, seconds, made):
    sites = Withdrawing(root, images, seconds={"south": 0})

    def slow_down(event):
        if event.event == "described":
            sites.seconds |= {"east": 1, "north": 1, "south": seconds}

    outcome = sites.run(made, watch=slow_down)
    counted = {e.facts["task"] for e in events(outcome.events, "accepted", "late")}
    assert counted.isdisjoint(task.task_id for task in sites.withdrawn)
    assert "evaluate" not in {task.kind for task in sites.withdrawn if task.base == outcome.report.version}
    return sites, outcome


def test_a_task_is_withdrawn_when_its_update_is_too_stale(images, tmp_path):
    sites, outcome = beside_a_slow_site(tmp_path, images, 20, joint(max_staleness=1, **BY_DEADLINE))
    stale = {e.facts["task"] for e in events(outcome.events, "lost") if e.facts["reason"] == "too stale"}
    assert stale and stale <= {task.task_id for task, reason in sites.withdrawn.items() if reason == "needless"}


@pytest.mark.parametrize("rounds", [BY_DEADLINE | {"max_staleness": 5}, {"min_updates": 2}])
def test_a_slow_task_that_may_count_goes_on(images, tmp_path, rounds):
    _, outcome = beside_a_slow_site(tmp_path, images, 3, joint(**rounds))
    assert outcome.report.ledger["south"].late


def test_a_task_that_has_stopped_after_the_last_version_is_neither_lost_nor_sent_again(images, tmp_path, monkeypatch):
    stopped = []

    def check_health(_, state):
        lost = [(task, Cause.WORKER_GONE) for task in state.tasks_that("train") if state.has_last_version()]
        stopped.extend(lost)
        return Heartbeats({}, {}, 0.0), [], lost

    monkeypatch.setattr(LivenessMonitor, "check_health", check_health)
    sites, outcome = beside_a_slow_site(tmp_path, images, 20, joint(versions=1, **BY_DEADLINE))
    assert len(stopped) == 1
    assert [task.kind for task in sites.withdrawn] == ["train"] and not events(outcome.events, "lost", "resent")


def test_a_finished_run_leaves_an_absent_site_only_the_tasks_that_bring_its_model(images, tmp_path):
    sites = Withdrawing(tmp_path, images, [Trouble("south", "train", 1, inf)])
    sites.run(joint(versions=2))
    left = {task.task_id for task, _ in sites.queues["south"]} - {task.task_id for task in sites.withdrawn}
    assert left == {"v2-evaluate-south", "v2-deliver-south"} and "train" in {task.kind for task in sites.withdrawn}


@pytest.mark.parametrize("kind", ["describe", "train"])
@pytest.mark.parametrize("ending", ["cancelled", "failed"])
def test_a_run_that_ends_early_withdraws_all_its_tasks(images, tmp_path, kind, ending):
    sites = Withdrawing(tmp_path, images, [Trouble("south", kind, 0, inf)])

    def cancel(event):
        if event.event == "paused" and ending == "cancelled":
            FileState(tmp_path / "state").flag("r", "cancel")

    outcome = sites.run(joint(keys={"pause_s": 5}, quorum=3, floor=3, retries=0), watch=cancel)
    assert outcome.report.status == ending and kind in {task.kind for task in sites.withdrawn}
    assert {task.task_id for task in sites.withdrawn} == {task.task_id for task, _ in sites.queues["south"]}


def test_a_loop_that_crashes_and_starts_again_withdraws_no_open_task(images, tmp_path):
    sites = Withdrawing(tmp_path, images, [Trouble("south", "train", 1, 30)])
    made = joint(versions=3, max_staleness=3, **BY_DEADLINE)
    sites.stop_at(made, 2)
    assert sites.queues["south"] and not sites.withdrawn
    sites.run(made)
    assert {task.base for task in sites.withdrawn if task.kind == "train"} <= {1}  # only once the run has version 3


# --- the worker


@pytest.fixture
def waiting(images, tmp_path, monkeypatch):
    """The bus to a site, and a task for it that would train for ever."""
    monkeypatch.setattr(heartbeat, "INTERVAL_S", 0.01)
    sites = Federation(tmp_path, images, [Trouble(site, "train", 0, inf) for site in SITES])

    def stop(event):
        if event.event == "paused":
            raise Killed

    with contextlib.suppress(Killed):
        sites.run(joint({"name": "fedavg", "params": {"epochs": 10**9}}), watch=stop)
    return sites.runtime().bus, next(task for task, _ in sites.queues["south"] if task.kind == "train")


def stored(root):
    """The objects, the stream and the site's private state."""
    return {
        p: p.read_bytes() for part in ("blobs", "state", "south/r") for p in (root / part).rglob("*") if p.is_file()
    }


def mark_in_training(bus: Bus, mark: str) -> None:
    """Redis is away at first, and then has the mark."""
    errors = [StoreUnavailable("away")] * 3

    def notes(run, ids):
        if (busy := activity.current()) is None or busy.work != "training":
            return {}
        if errors:
            raise errors.pop()
        return dict.fromkeys(ids, mark)

    bus.state.notes = notes


@pytest.mark.parametrize(
    ("mark", "reason", "state"),
    [
        ("cancelled", "the run was cancelled", "cancelled"),
        ("\x1b[2Junknown", "the run no longer needs this task", "under way"),
    ],
)
def test_a_site_stops_without_an_answer_and_records_one_line(waiting, tmp_path, mark, reason, state):
    bus, task = waiting
    mark_in_training(bus, mark)
    worker, ledger = bus._worker("south"), Ledger(tmp_path / "south")
    before, lines = stored(tmp_path), len(list(ledger.records(print)))
    with capture_logs() as logged:
        worker.handle(task.model_dump_json())
    assert [(line["event"], line["reason"]) for line in logged if "task " in line["event"]] == [
        ("task stopped", reason)
    ]
    assert (worker.stopped, worker.fault) == (reason, None)
    assert stored(tmp_path) == before
    (line,) = list(ledger.records(print))[lines:]
    assert heading(line).endswith(f"v0 train       none  stopped: {reason}")
    assert [run.state for run in open_runs(tmp_path / "south")] == [state]
    activity.check()  # the next task is not stopped


def test_work_that_does_not_stop_in_time_ends_with_its_process(tmp_path, monkeypatch):
    state, ended = FileState(tmp_path), []
    state.notes = lambda run, ids: dict.fromkeys(ids, "failed")
    watched = withdrawal.Withdrawal(DESCRIBE_TASK, "mark", state, None, lambda: ended.append(True))
    for now, has_ended in ((0, False), (withdrawal.GRACE_S - 0.1, False), (withdrawal.GRACE_S, True)):
        with monkeypatch.context() as clock:
            clock.setattr(withdrawal.time, "monotonic", lambda now=now: now)
            watched.watch()
        assert bool(ended) == has_ended


# --- sites that are busy or offline


def test_the_progress_names_a_site_that_is_online_and_lets_its_task_wait(tmp_path):
    store, state = FileState(tmp_path), state_at_sites(joint())
    store.owner = lambda name: ("a worker", None) if name.endswith("north") else None
    for site in ("north", "south"):
        state.open[site] = OpenTask(task_id=site, kind="describe", base=0, clients=(), site=site, asked_at=0, sent=True)
    observe(state, store, 0)
    assert not busy_sites(state, BUSY_S), "its worker may have died since it has renewed the claim"
    observe(state, store, BUSY_S - 1)
    assert not busy_sites(state, BUSY_S - 1)
    event = awaited_clients.at_start(state.open.values(), BUSY_S, 600, busy=busy_sites(state, BUSY_S))
    assert event.facts["who"] == [
        "site north (online, but has not begun its task)", "site south (no worker has taken the task yet)",
    ]  # fmt: skip


def test_a_run_that_trains_waits_its_long_deadline_for_an_offline_site_with_another_class(tmp_path):
    images = painted(tmp_path / "images")
    for site, own in (("north", "amber"), ("south", "blue")):
        for other in (folder for folder in (images / site).iterdir() if folder.name != own):
            shutil.rmtree(other)
    sites = Federation(tmp_path, images, [Trouble("south", "describe", 0, 2 * OFFLINE_S)])
    made = joint(keys={"sites": ["north", "south"]}, versions=1, quorum=1, floor=1, min_updates=1, deadline_s=900)
    report = sites.run(made).report
    assert (report.status, report.reason) == ("finished", "") and report.ledger["south"].accepted


@pytest.mark.parametrize(("mark", "ends"), [("cancelled", True), ("needless", False)])
def test_a_process_that_does_not_stop_is_ended_only_after_its_run(tmp_path, monkeypatch, mark, ends):
    state, ended = FileState(tmp_path), []
    monkeypatch.setattr(state, "notes", lambda _run, ids: dict.fromkeys(ids, mark))
    monkeypatch.setattr(withdrawal, "GRACE_S", 0.0)
    watched = withdrawal.Withdrawal(DESCRIBE_TASK, "id", state, None, lambda: ended.append(True))
    watched.watch()
    assert watched.reason and bool(ended) == ends
