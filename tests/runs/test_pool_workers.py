"""Workers of the pool are replaced in the middle of a run, by ones with empty caches, or by none for a while."""

from dataclasses import dataclass
from itertools import cycle

import pytest

from quorate.data.encoding import features
from quorate.infra.queues.bus import POOL
from quorate.orchestrator.engine.effects import encoding
from quorate.orchestrator.engine.effects.awaited_clients import NO_POOL_WORKER
from quorate.orchestrator.storage.lease import Lease
from quorate.schemas.messages import TaskFailure
from quorate.workers.execution import cache_filler
from quorate.workers.execution.worker import Worker
from tests.support.crashes import NEVER
from tests.support.embedded import Fuse
from tests.support.hospitals import BACKBONE, JOINT_ONLY, Bus, Federation, Trouble, painted
from tests.support.product import Cause, FileBlobs, Runtime, read
from tests.support.small_runs import events
from tests.support.ticking import TickingClock
from tests.support.toys import ToyBackbone

DEADLINE_S = 10


@dataclass
class Pool(Federation):
    """From the first task of this kind after version 0 on, so many new workers take turns. None: nobody is replaced."""

    replaced_at: str | None = None
    workers: int = 1
    failing_attempt: int = 0

    def runtime(self, fuse=None):
        bus = PoolBus(self)
        bus.stream.read, read_stream = bus.read, bus.stream.read
        bus.read_stream = read_stream
        return Runtime(FileBlobs(self.root / "blobs"), bus.state, bus.stream, bus)


class PoolBus(Bus):
    def __init__(self, pool):
        super().__init__(pool, Fuse(NEVER))
        self.clock = self.stream.clock = TickingClock()
        self.turns = cycle([self._new_worker("old")])
        self.is_replaced = False

    def _new_worker(self, name):
        cache = self.federation.root / name
        return Worker(name=name, stream=self.stream, state=self.state, cache=cache, shared=True)

    def backlog(self, site):
        return super().backlog(POOL)

    def send(self, task, site):
        self.lifetimes[task.setting.blob.key] = float("inf")
        super().send(task, site)

    def read(self, run, after, until):
        pool, now = self.federation, self.clock.now()
        while pool.queues[POOL] and not any(now < trouble.until for trouble in pool.troubles):
            self._execute(pool.queues[POOL].pop(0)[0])
        return self.read_stream(run, after, until)

    def _execute(self, task):
        pool = self.federation
        if task.kind == pool.replaced_at and task.base and not self.is_replaced:
            self.is_replaced = True
            self.turns = cycle([self._new_worker(f"new-{number}") for number in range(pool.workers)])
        if task.attempt == pool.failing_attempt:
            failure = TaskFailure(run=task.run, task_id=task.task_id, attempt=task.attempt, code="infra", message="no")
            self.stream.append(task.run, "failure", failure.model_dump_json())
        else:
            next(self.turns).handle(task.model_dump_json())


@pytest.fixture
def images(tmp_path, monkeypatch):
    """Each task has time to encode four images. The loop looks at its workers whenever it waits."""
    monkeypatch.setattr(ToyBackbone, "is_slow", True, raising=False)
    monkeypatch.setattr(features, "MAX_CHUNK", 4)
    monkeypatch.setattr(cache_filler, "LATE_SHARE", 0)
    monkeypatch.setattr(cache_filler, "LAST_SHARE", 0)
    monkeypatch.setattr(encoding, "TASKS", 1)
    monkeypatch.setattr(Lease, "renewal_due", lambda _: True)
    return painted(tmp_path / "images")


def experiment(images, method="fedclip"):
    document = {
        "data": {"params": {"root": str(images / "east")}, "partition": {"name": "iid", "params": {"clients": 2}}},
        "model": BACKBONE,
        "method": method,
        "rounds": {"versions": 2, "quorum": 2, "floor": 2, "deadline_s": DEADLINE_S},
        "evaluate": JOINT_ONLY | {"every": 0},
    }
    public = {"public": {"name": "folder", "params": {"root": str(images / "west")}}} if method == "perada" else {}
    return read(document | public, "r", {})


def result(outcome):
    report = outcome.report
    return report.status, report.adapter_sha256, report.ledger, report.accuracy


@pytest.mark.parametrize(("kind", "workers"), [("train", 1), ("train", 3), ("evaluate", 2), ("merge", 2)])
def test_workers_with_empty_caches_change_no_result(images, tmp_path, kind, workers):
    made = experiment(images, "perada" if kind == "merge" else "fedclip")
    outcome = Pool(tmp_path / "replaced", images, replaced_at=kind, workers=workers).run(made)
    assert result(outcome) == result(Pool(tmp_path / "undisturbed", images).run(made))
    postponed = [event.facts for event in events(outcome.events, "postponed")]
    assert {facts["cause"] for facts in postponed} == {Cause.STILL_ENCODING}
    assert any(kind in facts["task"] or kind == "train" for facts in postponed)
    assert outcome.report.status == "finished" and not events(outcome.events, "lost", "unevaluated", "retried")


def test_a_task_that_has_asked_for_time_keeps_its_attempts_and_is_named_meanwhile(images, tmp_path):
    seen = []
    outcome = Pool(tmp_path, images, replaced_at="evaluate", failing_attempt=3).run(
        experiment(images), watch=seen.append
    )
    assert events(outcome.events, "resent") and not events(outcome.events, "unevaluated")
    assert any("still encoding images" in who for event in events(seen, "waiting") for who in event.facts["who"])


def test_a_run_waits_for_a_pool_that_is_away_for_longer_than_its_retries_would_last(images, tmp_path):
    seen, made = [], experiment(images)
    away = Trouble(POOL, "train", base=1, seconds=(made.rounds.retries + 3) * DEADLINE_S)
    outcome = Pool(tmp_path / "away", images, [away]).run(made, watch=seen.append)
    assert result(outcome) == result(Pool(tmp_path / "undisturbed", images).run(made))
    assert not events(outcome.events, "lost", "retried")
    assert any(NO_POOL_WORKER in who for event in events(seen, "waiting") for who in event.facts["who"])


def test_a_run_does_not_wait_for_ever_for_a_pool_that_is_gone(images, tmp_path):
    made = experiment(images)
    outcome = Pool(tmp_path, images, [Trouble(POOL, "train", base=1)]).run(made)
    retrying_s = (made.rounds.retries + 2) * DEADLINE_S
    assert outcome.report.status == "failed" and 0 <= outcome.events[-1].at - made.rounds.unattended_s <= retrying_s
