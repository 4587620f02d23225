"""Seeded schedules for the engine's core. `tests/support/simulation/audit.py` has what each of them must keep to.

A failure names its seed. To run that alone: `python -m tests.support.simulation.schedule SEED`.
"""

from collections import Counter
from math import inf

import pytest

from quorate.orchestrator.engine.core import facts, owners, pauses, round_rule
from quorate.orchestrator.engine.core.apply import WRITERS
from quorate.orchestrator.engine.core.state import Phase
from quorate.schemas.decisions import Retried
from tests.support.simulation.audit import Violation
from tests.support.simulation.scenario import KINDS
from tests.support.simulation.schedule import CRASH_RATES, LONGER_FROM, Schedule

FAST_SEEDS = range(100)
SLOW_SEEDS = range(100, LONGER_FROM)
BATCH = 1000
LONGER_SEEDS = [range(first, first + BATCH) for first in range(LONGER_FROM, 6000, BATCH)]

COMMON = (
    *(f"finished: {kind}" for kind in KINDS),
    *(f"crash {place}" for place in CRASH_RATES),
    "all sites return",
    "failed",
    "paused",
    "resumed",
    "retried",
    "refused",
    "postponed",
    "resent",
    "offline",
    "online",
    "late",
    "started anew",
    "ignored: duplicate",
    "wait: HOLD",
    "wait: PAUSE",
    "wait: REQUIRED_OWNERS",
    "states compared",
    "decisions compared",
    "purity checked",
)
"""At least one schedule in a hundred reaches each of these situations."""

RARE = ("rejected: counted", "rejected: too stale", "stopped: the model has settled")


def situations_in(seeds):
    """Run the schedules, and count how many of them reach each situation."""
    return Counter(situation for seed in seeds for situation in Schedule(seed).run())


def test_a_hundred_schedules_keep_the_rules():
    reached = situations_in(FAST_SEEDS)
    assert [situation for situation in COMMON if not reached[situation]] == []


@pytest.mark.slow
def test_thousands_of_schedules_keep_the_rules():
    reached = situations_in(SLOW_SEEDS)
    assert [situation for situation in COMMON if reached[situation] < len(SLOW_SEEDS) / 100] == []
    assert [situation for situation in RARE if not reached[situation]] == []


@pytest.mark.slow
@pytest.mark.parametrize("seeds", LONGER_SEEDS, ids=lambda seeds: str(seeds.start))
def test_longer_schedules_keep_the_rules(seeds, sweep):
    situations_in(sweep(seeds))


def test_a_seed_always_gives_the_same_schedule():
    first = Schedule(7)
    second = Schedule(7)
    assert first.run() == second.run()
    assert first.report() == second.report()


# --- planted faults


def forget_who_has_counted(monkeypatch):
    accept = WRITERS[facts.UpdateAccepted]

    def accept_and_forget(state, accepted):
        entries = accept(state, accepted)
        state.seen.discard((accepted.result.client, accepted.task.base, accepted.task.group))
        return entries

    monkeypatch.setitem(WRITERS, facts.UpdateAccepted, accept_and_forget)


def do_without_members(monkeypatch):
    monkeypatch.setattr(owners, "needed_clients", lambda state, group: set())


def close_one_below_the_floor(monkeypatch):
    decide = round_rule.decide

    def decide_with_lower_floor(spec, progress, now):
        return decide(spec.model_copy(update={"floor": max(1, spec.floor - 1)}), progress, now)

    monkeypatch.setattr(round_rule, "decide", decide_with_lower_floor)


def keep_the_deadline_in_a_replayed_retry(monkeypatch):
    retry = WRITERS[Retried]

    def retry_differently(state, retried):
        at = state.rounds[retried.group].opened_at if state.phase is Phase.REPLAY else retried.at
        return retry(state, retried.model_copy(update={"at": at}))

    monkeypatch.setitem(WRITERS, Retried, retry_differently)


def never_end_a_pause(monkeypatch):
    monkeypatch.setattr(pauses, "limit_s", lambda state, absent: inf)


@pytest.mark.parametrize(
    ("plant", "finding"),
    [
        (forget_who_has_counted, "an update counts twice"),
        (do_without_members, "a sum has other members"),
        (close_one_below_the_floor, "a sum is below its floor"),
        (keep_the_deadline_in_a_replayed_retry, "a replay has another state.rounds"),
        (never_end_a_pause, "the run (waits forever|never ends)"),
    ],
)
def test_a_planted_fault_is_found(plant, finding, monkeypatch):
    plant(monkeypatch)
    with pytest.raises(Violation, match=rf"^seed \d+: .*{finding}"):
        situations_in(range(SLOW_SEEDS.stop))
