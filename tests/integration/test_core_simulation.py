"""Seeded schedules for the engine's core. `audit.py` and `stragglers.py` of `tests/support/simulation` have the rules.

A failure names its seed. To run that alone: `python -m tests.support.simulation.schedule SEED`.
"""

from collections import Counter
from dataclasses import replace
from math import inf

import pytest

from quorate.orchestrator.engine.core import facts, owners, pauses, round_rule, stragglers, variants
from quorate.orchestrator.engine.core.apply import WRITERS
from quorate.orchestrator.engine.core.decide import tasks
from quorate.orchestrator.engine.core.state import Phase, RunState
from quorate.schemas.decisions import Retried
from tests.support.simulation.audit import Violation
from tests.support.simulation.scenario import KINDS
from tests.support.simulation.schedule import CRASH_RATES, LONGER_FROM, Schedule

FAST_SEEDS = range(100)
SLOW_SEEDS = range(100, LONGER_FROM)
FEWEST = 500
"""The test goes on with more of these seeds until it has reached every situation."""
BATCH = 1000
SWEPT_SEEDS = [SLOW_SEEDS[FEWEST:], *(range(first, first + BATCH) for first in range(LONGER_FROM, 6000, BATCH))]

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
    "wait judged",
    "contribution checked",
    "pool's task sent again: still encoding",
    "pool's task sent again: worker gone",
    "owner joined a variant",
    "owner moved",
    "refinement done",
    "refinement failed",
    "refinement given up",
    "share replaced",
    "share stays",
    "sum restarted",
)
"""At least one schedule in a hundred reaches each of these situations."""

RARE = (
    "rejected: counted",
    "rejected: too stale",
    "rejected: moved",
    "stopped: the model has settled",
    "merge sent again: lost on the way",
    "merge sent again: still encoding",
    "merge sent again: worker gone",
    "refinements side by side",
    "wait: OTHER_VARIANT",
)


def situations_in(seeds):
    """Run the schedules, and count how many of them reach each situation."""
    return Counter(situation for seed in seeds for situation in Schedule(seed).run())


def test_a_hundred_schedules_keep_the_rules():
    reached = situations_in(FAST_SEEDS)
    assert [situation for situation in COMMON if not reached[situation]] == []


def too_seldom(reached, schedules):
    return [*(s for s in COMMON if reached[s] < schedules / 100), *(s for s in RARE if not reached[s])]


def test_hundreds_of_schedules_keep_the_rules_and_reach_every_situation():
    reached = Counter()
    for schedules, seed in enumerate(SLOW_SEEDS, start=1):
        reached += situations_in([seed])
        if schedules >= FEWEST and not too_seldom(reached, schedules):
            break
    assert too_seldom(reached, schedules) == []


@pytest.mark.parametrize("seeds", SWEPT_SEEDS, ids=lambda seeds: str(seeds.start))
def test_more_and_longer_schedules_keep_the_rules(seeds, sweep):
    situations_in(sweep(seeds))


@pytest.mark.parametrize("seed", [3691, 4924])
def test_a_resumed_run_keeps_the_answer_to_an_expired_task_until_its_variant_is_refined(seed):
    assert "refinements side by side" in Schedule(seed).run()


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


def wait_for_every_slow_owner(monkeypatch):
    monkeypatch.setattr(stragglers, "_needed_for_end", lambda state, group, tasks, now: tasks)


def end_without_a_slow_owner(monkeypatch):
    monkeypatch.setattr(stragglers, "_needed_for_end", lambda state, group, tasks, now: [])


def give_the_pool_no_time_to_encode(monkeypatch):
    monkeypatch.setattr(tasks, "may_keep_encoding", lambda task, cause: False)


def count_on_no_new_worker_of_the_pool(monkeypatch):
    monkeypatch.setattr(RunState, "pool_gone_at", lambda state: state.signs(None).silent_since + state.spec.deadline_s)


def let_fast_variants_use_up_the_versions(monkeypatch):
    monkeypatch.setattr(variants, "needs", lambda state, now: {})


def overlook_that_an_owner_has_moved(monkeypatch):
    monkeypatch.setattr(RunState, "has_moved", lambda state, task, client: task.group not in state.rounds)


def commit_without_the_other_refinements(monkeypatch):
    dump = RunState.dump
    monkeypatch.setattr(RunState, "dump", lambda state: dump(state) | {"refining": ()})


def keep_updates_held_after_a_refinement(monkeypatch):
    end = WRITERS[facts.RefinementEnded]

    def end_and_keep(state, ended):
        held = state.held
        end(state, ended)
        state.held = held

    monkeypatch.setitem(WRITERS, facts.RefinementEnded, end_and_keep)


def keep_the_shares_of_a_restarted_sum(monkeypatch):
    merge = WRITERS[facts.Merged]

    def merge_without_restart(state, merged):
        return merge(state, replace(merged, shares=merged.shares or None))

    monkeypatch.setitem(WRITERS, facts.Merged, merge_without_restart)


@pytest.mark.parametrize(
    ("plant", "kind", "finding"),
    [
        (forget_who_has_counted, "plain", "an update counts twice"),
        (do_without_members, "demanded members", "a sum has other members"),
        (close_one_below_the_floor, "variants", "a sum is below its floor"),
        (keep_the_deadline_in_a_replayed_retry, "demanded members", "a replay has another state.rounds"),
        (never_end_a_pause, "same members", "the run (waits forever|never ends)"),
        (wait_for_every_slow_owner, "plain", "has its quorum, and waits"),
        (end_without_a_slow_owner, "refined", "is live, and has not contributed"),
        (give_the_pool_no_time_to_encode, "pool", "the run fails"),
        (count_on_no_new_worker_of_the_pool, "pool", "the run fails"),
        (let_fast_variants_use_up_the_versions, "variants", "is live, and has not contributed"),
        (overlook_that_an_owner_has_moved, "variants", "counts in another variant"),
        (commit_without_the_other_refinements, "refined", "a replay has another state.closing"),
        (keep_updates_held_after_a_refinement, "refined", "a replay has another state.held"),
        (keep_the_shares_of_a_restarted_sum, "running sum", "the sum holds other shares"),
    ],
)
def test_a_planted_fault_is_found(plant, kind, finding, monkeypatch):
    plant(monkeypatch)
    with pytest.raises(Violation, match=rf"^seed \d+: .*{finding}"):
        situations_in(seed for seed in range(SLOW_SEEDS.stop) if Schedule(seed).scenario.kind == kind)
