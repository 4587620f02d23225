"""The status of a site and the next step of a run are those of the tables in docs/reference/rounds.md."""

import re
from math import inf
from pathlib import Path
from typing import get_args, get_type_hints

import pytest

from quorate.orchestrator.engine import next_step, site_status
from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.engine.site_monitor import GONE_S, SiteMonitor
from quorate.orchestrator.engine.site_signs import Status
from quorate.orchestrator.engine.task_state import Pause, TaskState
from quorate.schemas.decisions import ON_HOLD, ON_REQUEST
from quorate.schemas.experiment import START_S
from quorate.schemas.messages import Description
from quorate.schemas.rounds import Rounds
from quorate.schemas.run_records import Commit, OpenTask
from tests.support.four_sites import joint

MANUAL = Path(__file__).parents[2] / "docs/reference/rounds.md"
MONITOR = SiteMonitor(None, 60.0, is_quick=True)
ROUNDS = Rounds(versions=4, min_updates=2)
JOINS_BY = max(ROUNDS.unattended_s, START_S)


def task(kind, **more):
    return OpenTask(task_id=kind, kind=kind, base=0, clients=(), site="south", asked_at=0, **more)


def rounds_with(*, has_joined=True, silent_since=inf, **fields):
    state = RunState(ROUNDS, **fields)
    described = [Description.model_construct(site="south")] if has_joined else []
    state.commit = Commit.model_construct(descriptions=described, began=0.0, offline=(), counted=())
    state.signs["south"].silent_since = silent_since
    state.offline = frozenset({"south"} if silent_since < inf else ())
    state.open.update({} if has_joined else {"describe": task("describe")})
    return state


@pytest.mark.parametrize(
    ("situation", "now", "expected"),
    [
        ({}, 10, Status("ready")),
        ({"refused": {"south": "no"}}, 10, Status("refused")),
        ({"refused": {"south": "no"}, "has_joined": False}, 10, Status("encoding", JOINS_BY)),
        ({"silent_since": 4}, 18, Status("silent", 4 + site_status.RETURN_S)),
        ({"silent_since": 4}, 19, Status("gone")),
        ({"silent_since": 100}, 110, Status("silent", 125)),
        ({"silent_since": 4, "stopped": ON_REQUEST}, 10, Status("gone")),
        ({"has_joined": False}, 10, Status("encoding", JOINS_BY)),
        ({"has_joined": False}, JOINS_BY, Status("invited")),
        ({"has_joined": False, "excuses": {"describe": "not approved yet"}}, 10, Status("invited")),
        ({"has_joined": False, "silent_since": 4}, 10, Status("gone")),
    ],
)
def test_the_status_in_the_rounds(situation, now, expected):
    assert site_status.in_rounds(rounds_with(**situation), "south", joint(defaults="0.38"), MONITOR, now) == expected


@pytest.mark.parametrize(
    ("started_at", "silent_since", "now", "expected"),
    [
        (None, inf, 10, Status("invited", 100)),
        (5, inf, 10, Status("encoding", 100)),
        (None, 0, GONE_S, Status("silent", 100)),
        (None, 0, 100, Status("gone")),
    ],
)
def test_the_status_at_the_start(started_at, silent_since, now, expected):
    tasks, wait = TaskState(ROUNDS), site_status.StartWait(start_s=100, end=100, awaits_offline=True)
    tasks.open["describe"], tasks.signs["south"].silent_since = task("describe", started_at=started_at), silent_since
    assert site_status.at_start(tasks, "south", wait, MONITOR, now) == expected


@pytest.mark.parametrize(
    ("until", "is_paused", "needs_absent", "expected"),
    [
        (9, True, False, "resume"),
        (-inf, True, True, "resume"),
        (9, True, True, "listen"),
        (9, False, False, "listen"),
        (-inf, False, True, "pause"),
        (-inf, False, False, "end"),
    ],
)
def test_the_next_step_of_the_start(until, is_paused, needs_absent, expected):
    tasks = TaskState(ROUNDS, pause=Pause(frozenset({"south"}), 0, 9) if is_paused else None)
    tasks.statuses = {"south": Status("invited", until)}
    assert next_step.next_start_step(tasks, next_step.Outlook(needs_absent), would_pause=needs_absent) == expected


@pytest.mark.parametrize(
    ("situation", "south", "must_finish", "expected"),
    [
        ({"version": 1}, "ready", True, "finish"),
        ({"version": 3, "stopped": ON_HOLD}, "ready", False, "go on"),
        ({"version": 3}, "silent", False, "hold"),
        ({"version": 1}, "silent", False, "train"),
        ({"version": 3, "stopped": ON_HOLD}, "silent", False, "deliver"),
        ({"version": 4}, "ready", False, "end"),
    ],
)
def test_the_next_step_of_the_rounds(situation, south, must_finish, expected):
    state = rounds_with(**situation, statuses={"south": Status(south)})
    assert next_step.next_step(state, tuple, must_finish=must_finish) == expected


def test_the_manual_has_a_row_for_each_status_and_step():
    tables = re.findall(r"(?m)^\| (?:status|step) \|.*\n.*\n((?:\|.*\n)+)", MANUAL.read_text(encoding="utf-8"))
    in_manual = [set(re.findall(r"(?m)^\| (.+?) \|", table)) for table in tables]
    steps = {step for part in get_args(next_step.Step) for step in get_args(part)}
    assert in_manual == [set(get_args(get_type_hints(Status)["name"])), set(get_args(next_step.StartStep)), steps]
