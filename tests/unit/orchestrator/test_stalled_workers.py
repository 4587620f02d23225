"""A worker that was given up may only have stalled. Its heartbeats then count again, and its task is not done twice."""

import pytest

from quorate.infra.clock import Clock
from quorate.infra.queues.bus import LocalBus
from quorate.infra.state_store.state import site_beat
from quorate.orchestrator.engine.core import facts
from quorate.orchestrator.engine.core.decide import attendance
from quorate.orchestrator.engine.core.state import ATTEMPTS
from quorate.orchestrator.engine.effects.liveness import LOST_AFTER, SETTLE_S, LivenessMonitor
from quorate.orchestrator.engine.effects.unwanted_tasks import is_unwanted
from quorate.orchestrator.simulation.simulator import Simulator
from quorate.schemas.activity import Activity
from quorate.schemas.decisions import Offline, Postponed, Resent
from quorate.schemas.messages import TaskFailure, attempt_id
from quorate.schemas.withdrawals import SentTask
from tests.support.four_sites import joint
from tests.support.product import Cause, FileState, OpenTask, Rounds, plan
from tests.support.states import applied, mark_sent, mark_started, state_of
from tests.support.toys import experiment

BUSY = Activity(work="training")
QUICK = plan(joint()).straggler_policy
"""With this policy, one lost task is enough to call a site offline."""


class Seconds(Clock):
    at = 0.0

    def now(self):
        return self.at


class Watched:
    """One task of a site, and the part of a loop that looks at it every second. beats: the attempts that are heard."""

    def __init__(self, root, kind="train"):
        store = FileState(root)
        self.bus = LocalBus(lambda _: None)
        self.bus.clock = Seconds()
        self.bus.backlog = lambda _: 1
        self.beats = []
        store.notes = lambda _, ids: dict.fromkeys(self._heard() & set(ids), BUSY.model_dump_json())
        store.beating = lambda _, ids: self._heard() & set(ids)
        made = joint().model_copy(update={"rounds": Rounds(task_s=600), "sites": ("north",)})
        self.state = state_of(made, rules={"policy": QUICK})
        self.state.open["t"] = OpenTask(task_id="t", kind=kind, base=0, clients=(), site="north", asked_at=0, sent=True)
        self.liveness = LivenessMonitor("r", store, self.bus, Simulator.of(plan(experiment()), virtual=False))

    def _heard(self):
        return {site_beat("north", attempt_id("t", attempt)) for attempt in self.beats}

    @property
    def task(self):
        return self.state.open["t"]

    @property
    def offline(self):
        return self.state.offline_sites()

    def hear(self, *attempts, seconds=2):
        """Returns the causes for which tasks were sent again."""
        self.beats = attempts
        causes = []
        for _ in range(seconds):
            self.bus.clock.at += 1
            causes += self._check_tasks(self.bus.clock.at)
            self._check_sites(self.bus.clock.at)
        return causes

    def _check_tasks(self, now):
        heartbeats, started, lost = self.liveness.check_health(self.state)
        applied(self.state, heartbeats)
        for task in started:
            mark_started(self.state, task.task_id, now)
        for task, cause in lost:
            applied(self.state, facts.Setback(task.task_id, cause.reason(), now))
            self.repeat(task, cause.reason())
        return [cause for _, cause in lost]

    def _check_sites(self, now):
        applied(self.state, facts.Listened(now), facts.Observed(now, claims={}))
        actions = attendance.check(self.state, now)
        applied(self.state, *(action for action in actions if isinstance(action, Offline)), at=now)

    def repeat(self, task, reason):
        again = Resent(version=0, task_id=task.task_id, attempt=task.attempt + 1, reason=reason)
        applied(self.state, again, at=self.bus.clock.at)
        mark_sent(self.state, task.task_id)

    def stall(self):
        self.hear(1, seconds=round(SETTLE_S))
        assert self.hear() == [Cause.WORKER_GONE] and self.offline == {"north"}

    def withdrawn(self):
        sent = {"task_id": "t", "kind": self.task.kind, "base": 0, "site": "north"}
        return [n for n in range(1, self.task.attempt + 1) if is_unwanted(self.state, SentTask(attempt=n, **sent))]


@pytest.mark.parametrize("kind", ["train", "evaluate", "encode", "describe"])
def test_a_site_that_has_stalled_is_online_again_and_shows_its_progress(tmp_path, kind):
    watched = Watched(tmp_path, kind)
    watched.stall()
    assert not watched.hear(1, seconds=2 * LOST_AFTER) and not watched.offline
    assert watched.state.activity_of(watched.task) == BUSY
    assert watched.withdrawn() == ([2] if kind in ("train", "evaluate") else [])


def test_stalls_use_up_no_attempts_and_a_death_is_still_noticed_at_the_second_look(tmp_path):
    watched = Watched(tmp_path)
    for _ in range(2 * ATTEMPTS):
        watched.stall()
        watched.hear(1)
        assert watched.state.attempts_used(watched.task) == 1
    assert [watched.hear(seconds=1), watched.hear(seconds=1)] == [[], [Cause.WORKER_GONE]]
    assert watched.withdrawn() == list(range(2, watched.task.attempt))


def test_the_last_heartbeat_of_a_failed_attempt_is_no_work(tmp_path):
    watched = Watched(tmp_path)
    watched.hear(1)
    failure = TaskFailure(run="r", task_id="t", attempt=1, code="infra", message="out of memory")
    applied(watched.state, facts.Heard(failure))
    watched.repeat(watched.task, failure.reason)
    watched.hear(1)
    assert watched.task.started_at is None and not watched.hear() and not watched.withdrawn()


@pytest.mark.parametrize(("head_start_s", "withdrawn"), [(1, [2]), (10, [])])
def test_a_repeat_goes_on_only_if_it_has_a_head_start(tmp_path, head_start_s, withdrawn):
    watched = Watched(tmp_path)
    watched.stall()
    watched.hear(2, seconds=head_start_s)
    watched.hear(1, 2)
    assert watched.withdrawn() == withdrawn


def test_a_stall_does_not_lose_the_tasks_that_wait_behind_the_stalled_one(tmp_path):
    watched = Watched(tmp_path, "encode")
    watched.state.open["next"] = watched.task.model_copy(update={"task_id": "next"})
    watched.stall()
    assert not watched.hear(1, seconds=2 * LOST_AFTER)


def test_a_late_site_that_encodes_on_after_a_stall_has_no_excuse_left(tmp_path):
    watched = Watched(tmp_path, "describe")
    applied(watched.state, Postponed(version=0, task_id="t", attempt=2, reason=Cause.WORKER_GONE.reason(), delay_s=30))
    assert watched.state.notes(watched.task).excuse
    watched.hear(1)
    assert watched.task.started_at is not None and not watched.state.notes(watched.task).excuse
