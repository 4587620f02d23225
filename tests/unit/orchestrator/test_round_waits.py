"""Whom a round waits for after its deadline, and what the journal says of its waiting."""

import pytest

from quorate.orchestrator.engine.core.actions import Wait, WaitCause
from quorate.orchestrator.engine.core.decide.rounds import take_turn
from quorate.orchestrator.engine.core.facts import Merged, UpdateAccepted
from quorate.orchestrator.engine.core.groups import Roster
from quorate.orchestrator.engine.core.mode import Demand, Mode
from quorate.schemas.decisions import Closed, Retried
from tests.support.product import ALL, ClientResult, OpenTask, Rounds
from tests.support.states import BLOB, NoSimulation, applied, ask, state_of

ROUNDS = Rounds(in_flight=1, quorum=1, floor=1, deadline_s=60, retries=1)
ROSTER = Roster(home={"a": ALL}, sites={"a": None}, members={ALL: ["a"]})
BACK_AT = 500.0


class Away(NoSimulation):
    def away(self, clients, at):
        return dict.fromkeys(clients, BACK_AT)


class NeedsEverybody(Mode):
    def demand(self, state):
        return Demand(members=set(state.roster.sites))


def test_a_round_spends_no_retry_on_a_member_who_will_come_back():
    def after_deadline(*modes):
        state = state_of(ROUNDS, rules={"simulation": Away(), "modes": modes}, roster=ROSTER)
        return take_turn(state, ROUNDS.deadline_s + 1)

    assert after_deadline() == [Retried(version=0, number=1)]
    assert after_deadline(NeedsEverybody()) == Wait(WaitCause.ABSENT_MEMBER, BACK_AT)


@pytest.mark.parametrize(("starts_anew", "times"), [(False, (5, 3, 2)), (True, (5, None, None))])
def test_a_round_that_is_given_up_for_a_new_start_reports_no_quorum_or_grace(starts_anew, times):
    state = state_of(ROUNDS, roster=ROSTER)
    task = OpenTask(task_id="t", kind="train", base=0, clients=("a",), asked_at=0.0)
    ask(state, task)
    applied(state, UpdateAccepted(task, ClientResult(client="a", update=BLOB, weight=1), 1, 3.0))
    closed = Closed(version=0, counted=() if starts_anew else (("t", "a"),), without=(), starts_anew=starts_anew)
    entries = applied(state, Merged(closed, 5.0, groups=[ALL], changed=[ALL]))
    (facts,) = (entry.facts for entry in entries if entry.event == "closed")
    assert tuple(map(facts.get, ("seconds", "quorum_s", "grace_s"))) == times
