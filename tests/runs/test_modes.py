"""A mode is one file, which the engine finds by itself. A plain run needs none of the existing ones."""

import re
import sys
import textwrap

import pytest

from quorate.orchestrator.audit.event_rules import History
from quorate.orchestrator.engine import modes
from tests.support.embedded import Killed
from tests.support.four_sites import FOUR, four, images, joint
from tests.support.hospitals import Trouble
from tests.support.slow_encoder import SLOW_BACKBONE
from tests.support.ticking import Crash, Work, ticking

__all__ = ["images", "ticking"]


ROUNDS = {"versions": 4, "in_flight": 4, "quorum": 3, "floor": 3, "deadline_s": 20, "tolerance": 0, "min_updates": 2}

NEEDS_SOUTH_IN_ROUND_2 = """
from enum import Enum
from quorate.orchestrator.engine.core.mode import NO_DEMAND, Demand, Mode

class Why(Enum):
    TEST = "this test needs south"

class NeedsSouth(Mode):
    def demand(self, state):
        return Demand(needed={"south"}, reason=Why.TEST) if state.version == 1 else NO_DEMAND

def modes(setup):
    return [NeedsSouth()]
"""

NEVER_EARLY = """
from quorate.orchestrator.engine.core.mode import Mode

class NeverEarly(Mode):
    def may_begin_without(self, state, encoding):
        return False

def modes(setup):
    return [NeverEarly()]
"""

TIME_LIMIT = """
from quorate.orchestrator.engine.core.decide import course
from quorate.orchestrator.engine.core.mode import Mode
from quorate.schemas.causes import Reason

class TimeLimit(Mode):
    def wake_at(self, state):
        return state.commit.began + 12.5

    def decide(self, state, now):
        if state.is_ending() or now < self.wake_at(state):
            return ()
        return course.end_now(state, Reason.of("time limit", "its time is up"), now)

def modes(setup):
    return [TimeLimit()]
"""
LIMIT_S = 12.5
ENDLESS = ROUNDS | {"versions": 30}

DEMANDS_AFTER_VERSION_2 = """
from quorate.orchestrator.engine.core.mode import NO_DEMAND, Demand, Mode

class Strict(Mode):
    def demand(self, state):
        return Demand({}) if state.version >= 2 else NO_DEMAND

def modes(setup):
    return [Strict()]
"""


@pytest.fixture
def add_mode(tmp_path, monkeypatch):
    """Returns a function that saves a file as if it were in `engine/modes/`."""
    folder = tmp_path / "modes"
    folder.mkdir()

    def add(source):
        (folder / "new_mode.py").write_text(source)
        monkeypatch.setattr(modes, "__path__", [*modes.__path__, str(folder)])

    yield add
    sys.modules.pop(f"{modes.__name__}.new_mode", None)


def owners_by_version(outcome):
    return [{owner for owner, _ in event.facts["updates"]} for event in outcome.events if event.event == "closed"]


def test_the_example_in_the_docstring_works(add_mode, images, tmp_path):
    add_mode(textwrap.dedent("\n".join(re.findall(r"(?m)^(?:    .*|)$", modes.__doc__))))
    first, *later = owners_by_version(four(tmp_path, images).run(joint(rounds=ROUNDS)))
    assert first == set(FOUR) - {"north"}
    assert later == [set(FOUR)] * 3


def test_a_round_waits_for_an_owner_that_a_mode_needs_and_says_why(add_mode, ticking):
    """Only a clock that ticks shows the waits."""
    add_mode(NEEDS_SOUTH_IN_ROUND_2)
    ticking.troubles = [Work("south", "train", 1, seconds=30)]
    seen = []
    outcome = ticking.run(joint(rounds=ROUNDS), watch=seen.append)
    assert owners_by_version(outcome)[1] == set(FOUR)
    assert any(event.facts.get("reasons") == ["this test needs south"] for event in seen)


@pytest.mark.parametrize("is_forbidden", [False, True])
def test_a_mode_can_forbid_an_early_start(is_forbidden, add_mode, ticking):
    if is_forbidden:
        add_mode(NEVER_EARLY)
    ticking.troubles = [Work("south", "encode", seconds=40)]
    outcome = ticking.run(joint(model=SLOW_BACKBONE, rounds=ROUNDS))
    assert any(event.event == "deferred" for event in outcome.events) != is_forbidden


@pytest.mark.parametrize("trouble", [lambda: Work("south", "train", 1, seconds=30), lambda: Crash("south", "train", 1)])
def test_a_plain_run_gives_the_same_model_without_any_mode(trouble, ticking, monkeypatch):
    def run(name):
        ticking.troubles = [trouble()]
        ticking.queues.clear()
        ticking.crashed.clear()
        return ticking.run(joint(rounds=ROUNDS), name=name)

    with_modes = run("with")
    monkeypatch.setattr(modes, "__path__", [])
    assert "south" not in owners_by_version(with_modes)[1]
    assert run("without").report.adapter_sha256 == with_modes.report.adapter_sha256


def test_a_masked_run_fails_rather_than_sum_without_its_mode(images, tmp_path, monkeypatch):
    monkeypatch.setattr(modes, "__path__", [])
    outcome = four(tmp_path, images).run(joint(method="logistic", secure_aggregation=True, rounds=ROUNDS))
    assert outcome.report.status == "failed" and "same_members.py" in outcome.report.reason
    assert owners_by_version(outcome) == []


# --- a mode that ends the run


def assert_stopped_in_time(outcome, version):
    """The run has passed the audit already."""
    (stopped,) = (
        event for event in outcome.events if event.facts.get("cause") == "time limit" and event.event == "stopped"
    )
    began = next(event.at for event in outcome.events if event.event == "loaded")
    assert stopped.at - began == pytest.approx(LIMIT_S)
    report = outcome.report
    assert (report.status, report.reason, report.version) == ("finished", "its time is up", version)


def steady(root, images):
    return four(root, images, seconds=dict.fromkeys(FOUR, 5))


def test_a_mode_ends_a_run_for_a_reason_of_its_own(add_mode, images, tmp_path):
    add_mode(TIME_LIMIT)
    assert_stopped_in_time(steady(tmp_path, images).run(joint(rounds=ENDLESS)), version=1)


def test_a_mode_is_woken_while_all_owners_are_silent(add_mode, images, tmp_path):
    add_mode(TIME_LIMIT)
    sites = four(tmp_path, images, troubles=[Trouble(site, "train", 2) for site in FOUR])
    outcome = sites.run(joint(rounds=ENDLESS))
    assert_stopped_in_time(outcome, version=2)
    assert not any(event.event == "paused" and event.at > LIMIT_S for event in outcome.events)


@pytest.mark.parametrize("last_event", ["committed", "stopped"])
def test_the_reason_of_a_mode_outlasts_a_killed_loop(last_event, add_mode, images, tmp_path):
    def kill(event):
        if event.event == last_event and event.version == 2:
            raise Killed

    add_mode(TIME_LIMIT)
    sites = four(tmp_path, images, troubles=[Trouble(site, "train", 2) for site in FOUR])
    with pytest.raises(Killed):
        sites.run(joint(rounds=ENDLESS), watch=kill)
    assert_stopped_in_time(sites.run(joint(rounds=ENDLESS)), version=2)


def test_the_audit_wants_an_early_end_to_have_a_recorded_reason(add_mode, images, tmp_path):
    def violations(events):
        history = History()
        for event in events:
            history.add(event)
        return history.violations

    def with_cause(cause):
        changed = {"facts": {"status": "finished", "reason": "its time is up", "cause": cause}}
        return [
            event.model_copy(update=changed) if event.event in ("stopped", "finished") else event for event in events
        ]

    add_mode(TIME_LIMIT)
    events = steady(tmp_path, images).run(joint(rounds=ENDLESS)).events
    too_early = ["version 1: the run finished at version 1 of 30"]
    assert violations(with_cause("any other")) == []
    assert violations(event for event in events if event.event != "stopped") == too_early
    for untrue in ("", "on hold", "settled", "no improvement"):
        assert violations(with_cause(untrue)) == too_early


@pytest.mark.parametrize("demand", ["excluded=set(state.roster.sites)", "needed={'south'}", "members={'south'}"])
def test_a_run_that_a_mode_keeps_from_going_on_names_the_mode(demand, add_mode, images, tmp_path):
    add_mode(DEMANDS_AFTER_VERSION_2.format(demand))
    sites = four(tmp_path, images, troubles=[Trouble("south", "train", 2)])
    report = sites.run(joint(rounds=ROUNDS, pause_s=0)).report
    assert (report.status, report.version) == ("failed", 2)
    assert "new_mode" in report.reason and "south" in report.reason and "floor" not in report.reason
