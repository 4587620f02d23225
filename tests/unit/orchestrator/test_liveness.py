"""Who is at work: heard once and then silent twice is gone; never heard and in no queue is lost."""

from pathlib import Path

import pytest

from quorate.infra.queues.bus import LocalBus
from quorate.orchestrator.engine.core import facts
from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.engine.effects.liveness import LOST_AFTER, SETTLE_S, LivenessMonitor
from quorate.orchestrator.simulation.simulator import Simulator
from tests.support.product import FileState, Manifest, OpenTask, Rounds, plan
from tests.support.states import (
    applied,
    ask,
    expire,
    mark_sent,
    mark_started,
    state_of,
)
from tests.support.toys import experiment


class Beats(FileState):
    """A store store whose workers are heard as the test says."""

    heard: set[str] = set()

    def beating(self, run: str, attempt_ids: object) -> set[str]:
        return self.heard & set(attempt_ids)  # type: ignore[call-overload, no-any-return]


class Queue(LocalBus):
    """A bus whose queue is as long as the test says."""

    length = 1

    def backlog(self, site: str | None) -> int:
        return self.length


@pytest.fixture
def bus() -> Queue:
    return Queue(lambda _: None)


@pytest.fixture
def store(tmp_path: Path) -> Beats:
    return Beats(tmp_path)


@pytest.fixture
def state() -> RunState:
    made = state_of(Rounds())
    task = OpenTask(task_id="v0-ann-0", kind="train", base=0, clients=("ann",), attempt=1, asked_at=0.0)
    ask(made, task)
    return made


@pytest.fixture
def monitor(store: Beats, bus: Queue) -> LivenessMonitor:
    return LivenessMonitor("r", store, bus, Simulator.of(plan(experiment()), virtual=False))


def look(state: RunState, monitor: LivenessMonitor, now: float) -> list[str]:
    """Look, note who was heard, and name the tasks to send again."""
    heard, gone = monitor.check(state.unanswered(), now, state.expired)
    for task in heard:
        mark_started(state, task.task_id, now)
    return [task.task_id for task, _ in gone]


def test_a_worker_that_was_never_heard_is_not_missed(state: RunState, monitor: LivenessMonitor) -> None:
    assert [look(state, monitor, t) for t in (1.0, 2.0, 3.0, 4.0, 5.0)] == [[]] * 5
    assert state.open["v0-ann-0"].started_at is None


def test_a_worker_heard_once_and_silent_twice_is_gone(state: RunState, monitor: LivenessMonitor, store: Beats) -> None:
    store.heard = {"v0-ann-0.1"}
    assert [look(state, monitor, t) for t in (1.0, 2.0, 3.0)] == [[]] * 3
    assert state.open["v0-ann-0"].started_at == 1.0
    store.heard = set()
    assert [look(state, monitor, t) for t in (4.0, 5.0)] == [[], ["v0-ann-0"]]


def test_a_worker_that_an_earlier_life_heard_is_missed_within_seconds(
    state: RunState, monitor: LivenessMonitor, store: Beats
) -> None:
    mark_started(state, "v0-ann-0", -100.0)
    assert [look(state, monitor, t) for t in (1.0, 2.0, 3.0)] == [[]] * 3  # it may be heard yet
    assert look(state, monitor, 1.0 + SETTLE_S) == ["v0-ann-0"]


def test_after_the_store_lost_all_beats_workers_have_time_to_be_heard_again(
    state: RunState, monitor: LivenessMonitor, store: Beats
) -> None:
    store.heard = {"v0-ann-0.1"}
    assert [look(state, monitor, t) for t in (1.0, 5.0)] == [[], []]
    monitor.reset()
    store.heard = set()
    assert [look(state, monitor, t) for t in (6.0, 7.0, 8.0)] == [[]] * 3
    store.heard = {"v0-ann-0.1"}
    assert look(state, monitor, 9.0) == []


def test_one_silent_look_between_two_beats_is_forgiven(state: RunState, monitor: LivenessMonitor, store: Beats) -> None:
    for now, heard in enumerate([{"v0-ann-0.1"}, set(), {"v0-ann-0.1"}, set(), {"v0-ann-0.1"}, set()]):
        store.heard = heard
        assert look(state, monitor, float(now)) == []


def test_a_task_whose_manifest_is_here_has_lost_nobody(state: RunState, monitor: LivenessMonitor, store: Beats) -> None:
    store.heard = {"v0-ann-0.1"}
    look(state, monitor, 1.0)
    store.heard = set()
    look(state, monitor, 5.0)
    answer = Manifest(run="r", task_id="v0-ann-0", attempt=1, worker="w", seconds=1.0)
    applied(state, facts.Arrived(answer, 9.0))
    assert look(state, monitor, 6.0) == []


def test_a_task_that_is_in_no_queue_and_with_nobody_is_lost(
    state: RunState, monitor: LivenessMonitor, bus: Queue
) -> None:
    bus.length = 0
    assert [look(state, monitor, 0.0) for _ in range(LOST_AFTER)] == [
        []
    ] * LOST_AFTER  # the bus has not surely taken it
    mark_sent(state, "v0-ann-0")
    assert [look(state, monitor, 0.0) for _ in range(LOST_AFTER)] == [[]] * (LOST_AFTER - 1) + [["v0-ann-0"]]


def test_a_task_that_waits_in_a_queue_is_not_lost(state: RunState, monitor: LivenessMonitor, bus: Queue) -> None:
    mark_sent(state, "v0-ann-0")
    bus.length = 0
    assert [look(state, monitor, 0.0) for _ in range(LOST_AFTER - 1)] == [[]] * (LOST_AFTER - 1)
    bus.length = 1
    assert look(state, monitor, 0.0) == []
    bus.length = 0
    assert look(state, monitor, 0.0) == [], "counted anew"


def test_a_task_that_somebody_is_at_is_not_lost(
    state: RunState, monitor: LivenessMonitor, bus: Queue, store: Beats
) -> None:
    mark_sent(state, "v0-ann-0")
    bus.length, store.heard = 0, {"v0-ann-0.1"}
    assert [look(state, monitor, 0.0) for _ in range(2 * LOST_AFTER)] == [[]] * (2 * LOST_AFTER)


def test_a_task_whose_queue_has_given_a_later_one_is_lost_though_more_wait_there(
    state: RunState, monitor: LivenessMonitor, bus: Queue, store: Beats
) -> None:
    later = OpenTask(task_id="v0-bob-1", kind="train", base=0, clients=("bob",), attempt=1, asked_at=1.0)
    ask(state, later, at=1.0)
    mark_sent(state, "v0-ann-0", "v0-bob-1")
    assert [look(state, monitor, 2.0) for _ in range(2 * LOST_AFTER)] == [[]] * (2 * LOST_AFTER)
    store.heard = {"v0-bob-1.1"}
    assert [look(state, monitor, 3.0) for _ in range(LOST_AFTER)] == [[]] * (LOST_AFTER - 1) + [["v0-ann-0"]]


def test_one_that_was_answered_before_anybody_was_heard_has_left_the_queue_too(
    state: RunState, monitor: LivenessMonitor, bus: Queue
) -> None:
    later = OpenTask(task_id="v0-bob-1", kind="train", base=0, clients=("bob",), attempt=1, asked_at=1.0)
    ask(state, later, at=1.0)
    mark_sent(state, "v0-ann-0", "v0-bob-1")
    assert look(state, monitor, 2.0) == []
    del state.open["v0-bob-1"]
    assert [look(state, monitor, 3.0) for _ in range(LOST_AFTER)] == [[]] * (LOST_AFTER - 1) + [["v0-ann-0"]]


def test_one_that_has_expired_may_still_be_in_the_queue(state: RunState, monitor: LivenessMonitor) -> None:
    later = OpenTask(task_id="v0-bob-1", kind="train", base=0, clients=("bob",), attempt=1, asked_at=1.0)
    ask(state, later, at=1.0)
    mark_sent(state, "v0-ann-0", "v0-bob-1")
    assert look(state, monitor, 2.0) == []
    expire(state, "v0-bob-1")
    assert [look(state, monitor, 3.0) for _ in range(2 * LOST_AFTER)] == [[]] * (2 * LOST_AFTER)
