"""What Celery Flower makes of the tasks that no worker ends."""

import asyncio
import time
from typing import Any

import pytest
from celery.events.state import State
from flower.events import EventsState

from quorate import ConfigError
from quorate.infra.queues.bus import ORCHESTRATOR
from quorate.infra.queues.celery_flower import RUN_ENDED, SENT_AGAIN, TaskStates
from tests.support.site_federation import command

ID = "north:jan:v1.north:1"


def tell(tasks: TaskStates, kind: str, uuid: str = ID, hostname: str = "north@a", **fields: Any) -> Any:
    times = {"timestamp": time.time(), "local_received": time.time(), "clock": 1}
    tasks.take({"type": f"task-{kind}", "uuid": uuid, "hostname": hostname, **times, **fields})
    return tasks.state.tasks[uuid]


def give_up(tasks: TaskStates, **fields: Any) -> Any:
    return tell(tasks, "failed", hostname=ORCHESTRATOR, exception="given up: worker gone", site="north", **fields)


def rows(tasks: TaskStates) -> dict[str, tuple[str, str | None]]:
    return {uuid: (task.state, task.exception) for uuid, task in tasks.state.tasks.items()}


def test_a_lost_task_fails_at_its_worker_which_gets_no_heartbeat_from_that() -> None:
    tasks = TaskStates(State(), bool)
    beats = list(tell(tasks, "started").worker.heartbeats)
    task = give_up(tasks)
    assert (task.state, task.exception, task.worker.hostname) == ("FAILURE", "given up: worker gone", "north@a")
    assert task.worker.heartbeats == beats and list(tasks.state.workers) == ["north@a"]


@pytest.mark.parametrize(("heard", "worker"), [(["northwest@a"], "north@none"), (["north@a", "north@b"], "north@b")])
def test_a_task_that_no_worker_has_seen_fails_at_its_site_and_is_sorted_among_the_newest(heard, worker) -> None:
    tasks = TaskStates(State(), bool)
    for number, name in enumerate(heard):
        tell(tasks, "succeeded", f"other-{number}", name, timestamp=time.time() + number)
    task = give_up(tasks)
    assert (task.state, task.worker.hostname, task.received) == ("FAILURE", worker, task.failed)
    assert task.worker.alive == (worker in heard) and ORCHESTRATOR not in tasks.state.workers


def test_a_dead_worker_with_a_failure_stays_listed_as_offline() -> None:
    tasks, an_hour_ago = TaskStates(State(), bool), dict.fromkeys(("timestamp", "local_received"), time.time() - 3600)
    failed = tell(tasks, "failed", **an_hour_ago).worker
    other = tell(tasks, "succeeded", "other", "south@a", **an_hour_ago).worker
    before = time.time()
    asyncio.run(tasks.sweep())
    assert not failed.alive and not failed.heartbeats and failed.timestamp >= before and other.heartbeats


@pytest.mark.parametrize(("kind", "state"), [("succeeded", "SUCCESS"), ("failed", "FAILURE"), ("retried", "RETRY")])
def test_the_end_that_a_worker_has_told_stays(kind: str, state: str) -> None:
    tasks = TaskStates(State(), bool)
    tell(tasks, kind, exception="its own")
    assert (give_up(tasks).state, tasks.state.tasks[ID].exception) == (state, "its own")


@pytest.mark.parametrize("heard", [("received", "started"), ("started",), ()])
def test_each_use_of_an_id_has_a_row_that_a_search_finds(heard: tuple[str, ...]) -> None:
    tasks = TaskStates(EventsState(), bool)
    for end, cause in (("succeeded", None), ("succeeded", None), ("failed", "now it fails")):
        for kind in heard:
            tell(tasks, kind)
        tell(tasks, end, exception=cause)
    assert rows(tasks) == {f"{ID}~1": ("SUCCESS", None), f"{ID}~2": ("SUCCESS", None), ID: ("FAILURE", "now it fails")}
    assert tasks.state.search_engine.matching_ids("state:SUCCESS") == {f"{ID}~1", f"{ID}~2"}


@pytest.mark.parametrize(("age_s", "state"), [(10, "FAILURE"), (200, "SUCCESS")])
def test_a_lost_task_fails_although_its_id_has_succeeded_before_it_was_asked(age_s: float, state: str) -> None:
    tasks = TaskStates(State(), bool)
    tell(tasks, "succeeded", local_received=time.time() - 100)
    assert give_up(tasks, age_s=age_s).state == state


def test_a_worker_that_ends_an_earlier_use_of_an_id_hides_no_failure() -> None:
    tasks = TaskStates(State(), bool)
    tell(tasks, "started")
    for kind in ("received", "started", "failed"):
        tell(tasks, kind, hostname="north@b", exception="now it fails")
    assert rows(tasks)[f"{ID}~1"] == ("REVOKED", SENT_AGAIN)
    assert tell(tasks, "succeeded").state == "FAILURE" and rows(tasks)[f"{ID}~1"][0] == "SUCCESS"


def test_a_task_that_has_failed_in_an_earlier_run_is_shown_at_work() -> None:
    tasks = TaskStates(State(), bool)
    give_up(tasks)
    tell(tasks, "received")
    tell(tasks, "started")
    assert rows(tasks) == {f"{ID}~1": ("FAILURE", "given up: worker gone"), ID: ("STARTED", None)}


def test_only_tasks_of_ended_runs_are_revoked_and_only_at_the_second_sweep() -> None:
    tasks = TaskStates(State(), {"jan"}.__contains__)
    ended = [ID, "jan:v1.client-0:12", "keys:jan:0a1b2c3d", "keys:jan:01234567"]
    others = ["jan:feb:v1.jan:1", "feb:v1.jan:1", "jan:feb:0a1b2c3d", "", "a:b"]
    for uuid in (*ended, *others):
        tell(tasks, "started", uuid)
    for revoked in ([], ended):
        asyncio.run(tasks.sweep())
        shown = {uuid: task.exception for uuid, task in tasks.state.tasks.items() if task.state != "STARTED"}
        assert shown == dict.fromkeys(revoked, RUN_ENDED)


def test_flower_starts_only_with_a_broker() -> None:
    refusal = command("flower").exception
    assert isinstance(refusal, ConfigError) and "QUORATE_BUS" in refusal.hint
