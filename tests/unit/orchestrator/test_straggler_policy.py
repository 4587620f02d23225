"""Which owners a round needs for which reason."""

import pytest

from quorate.orchestrator.engine.core import facts
from quorate.orchestrator.engine.core.groups import Roster
from quorate.orchestrator.engine.core.stragglers import required_owners
from quorate.orchestrator.engine.effects import awaited_clients
from quorate.orchestrator.experiment.straggler_policy import Reason, about_slow_sites
from quorate.reports.timeline_text import waiting_for
from quorate.schemas.decisions import Invited, Offline
from quorate.schemas.events import first
from quorate.schemas.run_records import Round
from quorate.schemas.waiting import WaitingEvent
from tests.support.four_sites import FOUR, joint
from tests.support.product import ALL, BlobRef, ClientResult, Description, OpenTask, Split, plan
from tests.support.states import (
    applied,
    set_site,
    state_of,
)

BLOB = BlobRef(key="some/blob", sha256="0" * 64, size=1)
MASKS = {"secure_aggregation": True}
PLAIN_SUM = {"secure_aggregation": {"running_sum": False}}
CA2FL = {"aggregator": "ca2fl"}
PATIENCE = {"evaluate": {"every": 1, "patience": 2}}
LOGISTIC = {"method": "logistic"}


def planned(changes):
    return plan(joint(**{"method": "fedavg"} | changes))


def round_without_west(changes, version=1, lag=0, answered=FOUR[:3]):
    """The open round of four sites, all of which were asked. `west` was asked `lag` versions ago."""
    made = planned(changes)
    sites = [Description(site=s, clients={s: Split(train=9)}, classes=("a", "b"), fingerprint="f") for s in FOUR]
    rounds = {ALL: Round(bases=tuple(range(version + 1)), asked=len(FOUR))}
    state = state_of(
        made.experiment,
        rules={"policy": made.straggler_policy},
        descriptions=sites,
        version=version,
        rounds=rounds,
        roster=Roster.of(sites, {}, ()),
    )
    for site in FOUR:
        base = version - lag if site == "west" else version
        task = OpenTask(task_id=site, kind="train", base=base, clients=(site,), site=site, asked_at=0)
        if site in answered:
            applied(state, facts.UpdateAccepted(task, ClientResult(client=site, update=BLOB, weight=1.0), 1, 1.0))
        else:
            state.open[site] = task
    return state


def required(state):
    return {found.task.site: found.reason for found in required_owners(state, ALL, 2.0)}


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({}, None),
        (MASKS, None),
        (LOGISTIC, None),
        (CA2FL, None),
        ({"rounds": {"keep_latest": False}}, None),
        ({"rounds": {"quorum": 3, "max_staleness": 0}}, None),
        ({"rounds": {"max_staleness": 0}}, Reason.QUORUM),
        ({"rounds": {"quorum": 4}}, Reason.QUORUM),
        ({"rounds": {"quorum": 4, "in_flight": 8, "min_updates": 0}}, Reason.QUORUM),
        ({"rounds": {"floor": 4}}, Reason.QUORUM),
        (PLAIN_SUM, Reason.WHOLE_SUM),
    ],
)
def test_a_round_waits_for_the_reason_that_the_policy_predicts(changes, reason):
    state = round_without_west(changes)
    state.latest = {update.client: update for update in state.accepted.values()}
    assert state.rules.policy.why_rounds_wait(len(FOUR)) is reason
    assert required(state) == ({"west": reason} if reason else {})


def test_only_masked_rounds_wait_because_owners_take_turns():
    assert planned(MASKS).straggler_policy.why_rounds_wait(len(FOUR) + 1) is Reason.WHOLE_SUM
    assert planned({}).straggler_policy.why_rounds_wait(len(FOUR) + 1) is None


@pytest.mark.parametrize(
    ("changes", "situation", "reasons"),
    [
        ({}, {"answered": ["east"]}, dict.fromkeys(FOUR[1:], Reason.TOO_FEW)),
        ({}, {"version": 9, "lag": 9}, {}),
        ({"rounds": {"max_staleness": 3}}, {"version": 3, "lag": 3}, {}),
        ({"rounds": {"versions": 4, "min_updates": 2}}, {"version": 1}, {}),
        ({"rounds": {"versions": 4, "min_updates": 2}}, {"version": 2}, {"west": Reason.END}),
        ({"rounds": {"versions": 4, "min_updates": 0}}, {"version": 3}, {}),
        (MASKS, {}, {"west": Reason.WHOLE_SUM}),
        ({"rounds": {"min_updates": 0}}, {"answered": []}, dict.fromkeys(FOUR, Reason.TOO_FEW)),
    ],
)
def test_a_round_waits_only_for_its_floor_for_masks_and_for_the_end(changes, situation, reasons):
    assert required(round_without_west(changes, **situation)) == reasons


def test_an_owner_is_required_once_the_others_have_converged_unless_it_is_offline():
    state = round_without_west(LOGISTIC | {"rounds": {"min_updates": 1}})
    state.changes = dict.fromkeys(FOUR[:3], 0.0)
    assert required(state) == {"west": Reason.END}
    applied(state, Offline(version=state.version, sites=("west",)))
    assert required(state) == {}


@pytest.mark.parametrize(
    ("changes", "version", "reasons"),
    [
        ({}, 1, {}),
        (LOGISTIC, 1, {}),
        (PATIENCE, 1, {}),
        (PATIENCE, 9, {"late": Reason.END}),
        (PATIENCE | {"rounds": {"versions": 4, "min_updates": 0}}, 3, {}),
    ],
)
def test_a_joining_site_is_required_only_at_the_end_of_a_run_that_cannot_hold_for_it(changes, version, reasons):
    state = round_without_west(changes, version)
    applied(state, Invited(version=state.version, sites=("late",)))
    set_site(state, "late", name="encoding", until=600.0)
    assert required(state) == reasons


def test_check_and_a_waiting_run_give_the_same_reason():
    made, state = planned(PLAIN_SUM), round_without_west(PLAIN_SUM)
    reason = made.straggler_policy.explain(Reason.WHOLE_SUM)
    waiting = first([awaited_clients.in_round(state, 2.0)], WaitingEvent)
    assert reason and waiting.reasons == (reason,) and reason in waiting_for(waiting)
    assert reason in about_slow_sites(made.experiment, made.method)
