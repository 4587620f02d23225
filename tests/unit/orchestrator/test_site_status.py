"""The status of a site and the next step of a run are those of the tables in docs/reference/rounds.md."""

import re
from math import inf
from typing import get_args

import pytest

from quorate.orchestrator.engine.core import facts, site_status, start
from quorate.orchestrator.engine.core.actions import End, Read, Wait, WaitCause
from quorate.orchestrator.engine.core.decide import course, decide, stages
from quorate.orchestrator.engine.core.site import Status, StatusName
from quorate.orchestrator.engine.core.site_status import GONE_S
from quorate.orchestrator.engine.core.state import Pause, Phase
from quorate.schemas.decisions import Postponed, Stopped
from quorate.schemas.experiment import START_S
from quorate.workers.execution.site import RENEW_S
from tests.support.four_sites import joint
from tests.support.product import Cause, Description, OpenTask, Rounds, Stop, plan
from tests.support.sources import ROOT
from tests.support.states import (
    applied,
    ask,
    set_site,
    state_of,
)

MANUAL = ROOT / "docs/reference/rounds.md"
PLAN = plan(joint())
ROUNDS = Rounds(versions=4, min_updates=2)
JOINS_BY = max(ROUNDS.unattended_s, START_S)


def task(kind, **more):
    return OpenTask(task_id=kind, kind=kind, base=0, clients=(), site="south", asked_at=0, **more)


def rounds_with(*, has_joined=True, silent_since=inf, refusal=None, excuse=None, **fields):
    made = PLAN.experiment.model_copy(update={"rounds": ROUNDS, "sites": ("south",)})
    described = [Description.model_construct(site="south")] if has_joined else []
    state = state_of(made, rules={"policy": PLAN.straggler_policy}, descriptions=described, **fields)
    set_site(state, "south", is_offline=silent_since < inf, refusal=refusal, signs={"silent_since": silent_since})
    if not has_joined:
        ask(state, task("describe"))
    if excuse:
        applied(state, Postponed(version=0, task_id="describe", attempt=2, reason=excuse, delay_s=0))
    return state


def start_with(outlook, **fields):
    made = PLAN.experiment.model_copy(update={"rounds": ROUNDS, "start_s": 100})
    return state_of(made, phase=Phase.START, start=start.Start(outlook=outlook, end=100), **fields)


@pytest.mark.parametrize(
    ("situation", "now", "expected"),
    [
        ({}, 10, Status("ready")),
        ({"refusal": "no"}, 10, Status("refused")),
        ({"refusal": "no", "has_joined": False}, 10, Status("encoding", JOINS_BY)),
        ({"silent_since": 4}, 18, Status("silent", 4 + site_status.RETURN_S)),
        ({"silent_since": 4}, 19, Status("gone")),
        ({"silent_since": 100}, 110, Status("silent", 125)),
        ({"silent_since": 4, "stop": Stop.ON_REQUEST.reason()}, 10, Status("gone")),
        ({"has_joined": False}, 10, Status("encoding", JOINS_BY)),
        ({"has_joined": False}, JOINS_BY, Status("invited")),
        ({"has_joined": False, "excuse": Cause.UNAPPROVED.reason()}, 10, Status("invited")),
        ({"has_joined": False, "silent_since": 4}, 10, Status("gone")),
    ],
)
def test_the_status_in_the_rounds(situation, now, expected):
    status = site_status.in_rounds(rounds_with(**situation), now)["south"]
    assert (status.name, status.until) == (expected.name, expected.until)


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
    state = start_with(start.Outlook(awaits_offline=True))
    ask(state, task("describe", started_at=started_at))
    set_site(state, "south", signs={"silent_since": silent_since})
    assert start.statuses(state, now)["south"] == expected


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
    state = start_with(start.Outlook(needs_absent), pause=Pause(frozenset({"south"}), 0, 9) if is_paused else None)
    set_site(state, "south", name="invited", until=until)
    assert stages.next_start_step(state, would_pause=needs_absent) == expected


@pytest.mark.parametrize(
    ("situation", "south", "must_finish", "expected"),
    [
        (
            {"version": 1},
            "ready",
            True,
            [facts.Suspected(frozenset()), Stopped(version=1, reason=Stop.ON_REQUEST.reason())],
        ),
        ({"version": 3, "stop": Stop.ON_HOLD.reason()}, "ready", False, [Stopped(version=3, reason=None)]),
        ({"version": 3}, "silent", False, [Stopped(version=3, reason=Stop.ON_HOLD.reason())]),
        ({"version": 1}, "silent", False, Read()),
        ({"version": 3, "stop": Stop.ON_HOLD.reason()}, "silent", False, Wait(WaitCause.HOLD, inf)),
        ({"version": 4}, "ready", False, End()),
    ],
)
def test_the_next_step_of_the_rounds(situation, south, must_finish, expected):
    state = rounds_with(**situation)
    set_site(state, "south", name=south)
    applied(state, facts.FinishFlag(must_finish))
    applied(state, facts.EvaluationPlanned(state.version, sites=1, is_last=state.has_last_version()))
    assert decide(state, 10) == expected


def test_the_manual_has_a_row_for_each_status_and_step():
    tables = re.findall(r"(?m)^\| (?:status|step|change) \|.*\n.*\n((?:\|.*\n)+)", MANUAL.read_text(encoding="utf-8"))
    in_manual = [set(re.findall(r"(?m)^\| (.+?) \|", table)) for table in tables]
    assert in_manual == [set(get_args(names)) for names in (StatusName, stages.StartStep, course.Change)]


def test_a_site_is_gone_two_seconds_after_its_worker_should_have_renewed_its_claim():
    assert GONE_S == RENEW_S + 2
