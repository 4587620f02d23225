"""A mode is one file, which the engine finds by itself. A plain run needs none of the existing ones."""

import re
import sys
import textwrap

import pytest

from quorate.orchestrator.engine import modes
from tests.support.four_sites import FOUR, four, images, joint
from tests.support.slow_encoder import SLOW_BACKBONE
from tests.support.ticking import Crash, Work, ticking

__all__ = ["images", "ticking"]

pytestmark = pytest.mark.slow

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
    outcome = ticking.run(joint(model=SLOW_BACKBONE, defaults="0.36", rounds=ROUNDS))
    assert any(event.event == "deferred" for event in outcome.events) != is_forbidden


@pytest.mark.parametrize("trouble", [lambda: Work("south", "train", 1, seconds=30), lambda: Crash("south", "train", 1)])
def test_a_plain_run_gives_the_same_model_without_any_mode(trouble, ticking, monkeypatch):
    def run(name):
        ticking.troubles = [trouble()]
        ticking.queues.clear()
        ticking.crashed.clear()
        return ticking.run(joint(defaults="0.38", rounds=ROUNDS), name=name)

    with_modes = run("with")
    monkeypatch.setattr(modes, "__path__", [])
    assert "south" not in owners_by_version(with_modes)[1]
    assert run("without").report.adapter_sha256 == with_modes.report.adapter_sha256


def test_a_masked_run_fails_rather_than_sum_without_its_mode(images, tmp_path, monkeypatch):
    monkeypatch.setattr(modes, "__path__", [])
    outcome = four(tmp_path, images).run(joint(method="logistic", secure_aggregation=True, rounds=ROUNDS))
    assert outcome.report.status == "failed" and "same_members.py" in outcome.report.reason
    assert owners_by_version(outcome) == []
