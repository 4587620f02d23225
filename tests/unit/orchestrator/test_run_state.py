"""The state of a run: who may be asked, when tasks expire, and a ledger in which every update has one fate."""

import math
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from quorate import AggregationError
from quorate.orchestrator.engine.core import facts, owners
from quorate.orchestrator.engine.core.groups import Roster
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.decisions import Closed, Resent
from quorate.schemas.messages import Rejected
from quorate.schemas.run_records import Commit, LedgerEntry, Round
from tests.support.product import ALL, BlobRef, Cause, ClientResult, Description, Manifest, OpenTask, Rounds, Split
from tests.support.states import (
    applied,
    ask,
    expire,
    loaded,
    mark_sent,
    mark_started,
    open_next_round,
    retry,
    state_of,
)

SLOW = (HealthCheck.too_slow,)
"""A busy machine is no fault of the code."""

CLIENTS = ("ann", "bob", "cem", "dua", "eve")
DESCRIPTION = Description(clients={c: Split(train=3) for c in CLIENTS}, classes=("a", "b"), fingerprint="f")
ROSTER = Roster.of([DESCRIPTION], {}, ())
BLOB = BlobRef(key="some/blob", sha256="0" * 64, size=1)


def _spec(**changes: Any) -> Rounds:
    numbers = {"in_flight": 4, "quorum": 3, "floor": 2, "grace_s": 2.0, "deadline_s": 10.0, "max_staleness": 2}
    return Rounds(**{**numbers, **changes})


def _state(**rounds: Any) -> RunState:
    """A state of five clients with images to train on, all in one group."""
    return state_of(_spec(**rounds), roster=ROSTER)


def _train(state: RunState, *clients: str, at: float = 0.0) -> OpenTask:
    return OpenTask(
        task_id=f"v{state.version}-{clients[0]}-{state.seq}",
        kind="train",
        base=state.version,
        clients=clients,
        asked_at=at,
    )


def _ask(state: RunState, *clients: str, at: float = 0.0) -> list[OpenTask]:
    """One task per client, all in one decision."""
    tasks = []
    for i, client in enumerate(clients):
        task = _train(state, client, at=at)
        tasks.append(task.model_copy(update={"task_id": f"v{state.version}-{client}-{state.seq + i}"}))
    ask(state, *tasks, at=at)
    return tasks


def _result(client: str, **changes: Any) -> ClientResult:
    return ClientResult(client=client, update=BLOB, weight=2.0, **changes)


def _manifest(task: OpenTask) -> Manifest:
    return Manifest(run="r", task_id=task.task_id, attempt=1, worker="w", seconds=0.1)


def _answer(state: RunState, task: OpenTask, at: float = 1.0) -> None:
    applied(state, facts.Arrived(_manifest(task), at), facts.Released(task.task_id))


def _accept(state: RunState, task: OpenTask, at: float = 1.0, **changes: Any) -> None:
    _answer(state, task, at)
    for client in task.clients:
        applied(state, facts.UpdateAccepted(task, _result(client, **changes), 1, at))


def _reject(state: RunState, task: OpenTask, client: str) -> None:
    applied(state, facts.UpdateRejected(task, client, Rejected(reason="no update"), 0, 1.0))


def _close(state: RunState, at: float = 5.0) -> None:
    open_next_round(state, at, counted=state.accepted)
    applied(state, facts.Outdated(at))


# --- who may be asked


def test_every_client_is_free_at_first_in_the_order_of_names() -> None:
    described = [DESCRIPTION.model_copy(update={"clients": {c: Split(train=1) for c in ("eve", "ann", "bob")}})]
    state = state_of(_spec(), roster=Roster.of(described, {}, ()))
    assert owners.free_clients(state) == ["ann", "bob", "eve"]


def test_a_client_with_an_open_task_is_not_free() -> None:
    state = _state()
    _ask(state, "ann")
    assert owners.free_clients(state) == ["bob", "cem", "dua", "eve"]


def test_a_client_that_has_answered_is_not_asked_again_for_the_same_version() -> None:
    state = _state()
    (task,) = _ask(state, "ann")
    _accept(state, task)
    retry(state, 3.0)
    assert "ann" not in owners.free_clients(state)
    _close(state)
    assert "ann" in owners.free_clients(state)


def test_a_client_whose_update_was_refused_is_asked_again_only_after_a_retry() -> None:
    state = _state()
    (task,) = _ask(state, "ann")
    _answer(state, task)
    _reject(state, task, "ann")
    assert "ann" not in owners.free_clients(state)
    retry(state, 3.0)
    assert "ann" in owners.free_clients(state)


def test_a_client_may_not_be_asked_while_its_task_of_an_earlier_version_is_open() -> None:
    state = _state(refill="at_arrival")
    (slow, quick) = _ask(state, "ann", "bob")
    _accept(state, quick)
    _close(state)
    assert slow.task_id in state.open
    assert owners.free_clients(state) == ["bob", "cem", "dua", "eve"]


# --- how many may be asked


def test_the_budget_is_what_in_flight_leaves() -> None:
    state = _state(in_flight=4)
    assert owners.budget(state) == 4
    state = _state(in_flight=4, refill="at_arrival")
    tasks = _ask(state, "ann", "bob", "cem")
    assert owners.budget(state) == 4 - 3
    _accept(state, tasks[0])
    assert owners.budget(state) == 4 - 2


def test_at_close_one_batch_is_asked_and_one_more_after_each_retry() -> None:
    state = _state(in_flight=4)
    (task, *_) = _ask(state, "ann", "bob")
    _accept(state, task)
    assert owners.budget(state) == 0
    retry(state, 12.0)
    assert owners.budget(state) == 4 - 1  # bob is still out
    _ask(state, "cem")
    assert owners.budget(state) == 0


def test_a_task_of_several_clients_takes_their_number_from_the_budget() -> None:
    state = _state(in_flight=4, refill="at_arrival")
    ask(state, _train(state, "ann", "bob", "cem"))
    assert owners.budget(state) == 4 - 3
    assert owners.progress(state).in_flight == 3
    assert owners.progress(state).asked == 3


def test_an_evaluation_takes_nothing_from_the_budget_and_is_no_batch() -> None:
    state = _state()
    task = OpenTask(task_id="v0-evaluate-pool", kind="evaluate", base=0, clients=CLIENTS, asked_at=0.0)
    ask(state, task)
    assert (
        owners.budget(state),
        owners.progress(state).asked,
        owners.progress(state).in_flight,
        state.ledger.entries,
    ) == (4, 0, 0, {})
    assert owners.free_clients(state) == list(CLIENTS)


# --- when tasks expire


def test_a_task_that_nobody_has_started_lives_as_long_as_its_grants() -> None:
    state = _state(deadline_s=10, max_staleness=2, grace_s=2)
    (task,) = _ask(state, "ann", at=100.0)
    assert state.expires_at(task) == 100 + 2 * 10 * 10


def test_the_deadline_counts_from_the_start_of_the_work() -> None:
    state = _state(deadline_s=10)
    (task,) = _ask(state, "ann", at=100.0)
    mark_started(state, task.task_id, 107.0)
    assert state.expires_at(state.open[task.task_id]) == 107 + 10 * 10
    assert owners.progress(state).next_expiry == 207


def test_in_one_process_work_starts_when_it_is_asked() -> None:
    state = state_of(_spec(deadline_s=10), rules={"is_instant": True}, roster=ROSTER)
    ask(state, _train(state, "ann", at=3.0), at=4.0)
    assert owners.progress(state).next_expiry == 4 + 10 * 10


def test_a_new_attempt_waits_to_be_started_again() -> None:
    state = _state()
    (task,) = _ask(state, "ann", at=0.0)
    mark_started(state, task.task_id, 1.0)
    mark_sent(state, task.task_id)
    applied(state, Resent(version=0, task_id=task.task_id, attempt=2, reason=Cause.WORKER_GONE.reason()), at=2.0)
    again = state.open[task.task_id]
    assert (again.attempt, again.started_at, again.sent, again.asked_at) == (2, None, False, 0.0)
    assert state.ledger.entries["ann"] == LedgerEntry(asked=1)  # an attempt is no new asking


def test_an_expired_task_frees_its_slot_and_is_lost_until_it_comes() -> None:
    state = _state(refill="at_arrival")
    (task,) = _ask(state, "ann")
    assert [entry.event for entry in expire(state, task.task_id)] == ["lost"]
    assert owners.budget(state) == 4
    assert state.ledger.entries["ann"] == LedgerEntry(asked=1, lost=1)
    _accept(state, task)
    assert state.ledger.entries["ann"] == LedgerEntry(asked=1, accepted=1)


def test_a_task_expires_once() -> None:
    state = _state()
    (task,) = _ask(state, "ann")
    expire(state, task.task_id)
    assert expire(state, task.task_id) == []
    assert state.ledger.entries["ann"].lost == 1


def test_an_expired_task_is_forgotten_when_its_answer_could_no_longer_count() -> None:
    state = _state(max_staleness=1)
    (task,) = _ask(state, "ann")
    expire(state, task.task_id)
    found = []
    for _ in range(3):
        found.append(state.find(_manifest(task)) is not None)
        _close(state)
    assert found == [True, True, False]  # lag 0, 1 and 2
    assert state.ledger.entries["ann"] == LedgerEntry(asked=1, lost=1)


def test_an_open_task_is_stale_when_its_answer_could_no_longer_count() -> None:
    state = _state(max_staleness=1)
    (task,) = _ask(state, "ann")
    open_next_round(state, 5.0)
    applied(state, facts.Outdated(5.0))
    assert (state.lag(task), state.expired, owners.progress(state).in_flight) == (1, {}, 1)
    open_next_round(state, 6.0)
    assert (state.lag(task), owners.progress(state).in_flight) == (2, 0)
    applied(state, facts.Outdated(6.0))
    assert state.expired == {task.task_id: task}


# --- arrivals


def test_an_answered_task_is_found_no_more() -> None:
    state = _state()
    (task,) = _ask(state, "ann")
    assert state.find(_manifest(task)) == task
    _accept(state, task)
    assert state.find(_manifest(task)) is None
    assert state.finished == {task.task_id: 0}


def test_an_update_counts_in_the_round_it_was_asked_in_or_late() -> None:
    state = _state()
    early, late = _ask(state, "ann", "bob")
    _accept(state, early)
    _close(state)
    _accept(state, late)
    assert state.ledger.entries == {
        "ann": LedgerEntry(asked=1, accepted=1, weight=2.0),
        "bob": LedgerEntry(asked=1, late=1),
    }
    assert [a.client for a in state.accepted.values()] == ["bob"]


def test_private_state_advances_with_acceptance_only() -> None:
    state = _state()
    first, second = _ask(state, "ann", "bob")
    _accept(state, first, private=BLOB)
    _answer(state, second)
    _reject(state, second, "bob")
    assert state.private == {"ann": BLOB}


def test_an_update_without_private_state_leaves_the_old_one() -> None:
    state = state_of(_spec(), private={"ann": BLOB})
    (task,) = _ask(state, "ann")
    _accept(state, task)
    assert state.private == {"ann": BLOB}


def test_closing_gives_the_counted_updates_in_the_order_of_clients_and_keeps_the_rest() -> None:
    state = _state()
    tasks = _ask(state, "cem", "ann", "bob")
    for at, task in enumerate(tasks):
        _accept(state, task, at=float(at))
    closed = Closed(version=0, counted=((tasks[0].task_id, "cem"), (tasks[1].task_id, "ann")), without=())
    counted = owners.counted_updates(state, closed)
    open_next_round(state, 5.0, closed.counted)
    assert [a.client for a in counted] == ["ann", "cem"]
    assert [a.client for a in state.accepted.values()] == ["bob"]


def test_a_version_is_closed_without_those_asked_in_it_who_have_not_answered() -> None:
    state = _state()
    _, old = _ask(state, "ann", "bob")
    _close(state)
    answered, lost, _ = _ask(state, "cem", "dua", "eve")
    _accept(state, answered)
    expire(state, lost.task_id)
    assert owners.missing_clients(state) == ("dua", "eve")  # bob was asked in the round before
    assert old.task_id in state.open


def test_weights_and_lags_add_up() -> None:
    state = _state()
    _ask(state, "ann", "bob")
    state.ledger.add_weights({"ann": 3.0, "bob": 1.5}, {0: 1, 2: 1})
    state.ledger.add_weights({"ann": 2.0}, {0: 1})
    assert (state.ledger.entries["ann"].weight, state.ledger.entries["bob"].weight) == (5.0, 1.5)
    assert state.ledger.staleness == {0: 2, 2: 1}


# --- sending


def test_what_is_held_is_answered_and_what_was_sent_is_not_sent_again() -> None:
    state = _state()
    first, second, third = _ask(state, "ann", "bob", "cem")
    mark_sent(state, first.task_id, "no such task")
    applied(state, facts.Arrived(_manifest(second), 9.0))
    assert [o.task_id for o in state.unsent()] == [third.task_id]
    assert [o.task_id for o in state.unanswered()] == [first.task_id, third.task_id]
    applied(state, facts.StoreEmptied("0", 2.0))
    assert [o.task_id for o in state.unsent()] == [first.task_id, third.task_id]


def test_a_book_read_from_a_commit_is_the_book_that_was_dumped() -> None:
    state = _state(max_staleness=1)
    answered, lost, waiting, held = _ask(state, "ann", "bob", "cem", "dua")
    _accept(state, answered)
    expire(state, lost.task_id)
    mark_started(state, waiting.task_id, 2.0)
    applied(state, facts.Arrived(_manifest(held), 9.0))
    state.ledger.add_weights({"ann": 2.0}, {0: 1})
    _close(state, at=7.0)
    fields = {"run": "r", "at": 7.0, "setting": BLOB, "descriptions": (DESCRIPTION,), "cursor": "5", "journal": BLOB}
    commit = Commit(**state.dump(), models={}, **fields)
    assert loaded(state.spec, Commit.model_validate_json(commit.model_dump_json())) == state


# --- the ledger: whatever happens, asked = accepted + late + rejected + lost + open


class Life(RuleBasedStateMachine):
    """A run's state under any sequence of what a loop may do with it."""

    @initialize(refill=st.sampled_from(["at_close", "at_arrival"]), lag=st.integers(0, 3), retries=st.integers(0, 3))
    def begins(self, refill: str, lag: int, retries: int) -> None:
        self.state = _state(refill=refill, max_staleness=lag, retries=retries)
        self.asked: dict[str, OpenTask] = {}

    @rule(data=st.data())
    def asks(self, data: st.DataObject) -> None:
        budget, free = owners.budget(self.state), owners.free_clients(self.state)
        picked = data.draw(st.permutations(free)) if free else []
        self.asked |= {o.task_id: o for o in _ask(self.state, *picked[:budget])}

    @rule(data=st.data())
    def asks_several_in_one_task(self, data: st.DataObject) -> None:
        several = owners.free_clients(self.state)[: owners.budget(self.state)]
        if several:
            task = _train(self.state, *several)
            rules = replace(self.state.rules, is_instant=data.draw(st.booleans()))
            applied(self.state, facts.Replanned(rules))
            ask(self.state, task)
            self.asked[task.task_id] = task

    @precondition(lambda self: self.state.open)
    @rule(data=st.data())
    def expires(self, data: st.DataObject) -> None:
        expire(self.state, data.draw(st.sampled_from(sorted(self.state.open))))

    @precondition(lambda self: self.asked)
    @rule(data=st.data())
    def arrives(self, data: st.DataObject) -> None:
        asked = self.asked[data.draw(st.sampled_from(sorted(self.asked)))]
        task = self.state.find(_manifest(asked))
        if task is None:
            assert asked.task_id in self.state.finished or self.state.lag(asked) > 0
            return
        _answer(self.state, task)
        for client in task.clients:
            self._fate(task, client, data.draw(st.sampled_from(["accepted", "rejected", "lost"])))

    def _fate(self, task: OpenTask, client: str, fate: str) -> None:
        admissible = (
            self.state.lag(task) <= self.state.spec.max_staleness and (client, task.base, ALL) not in self.state.seen
        )
        if fate == "lost":
            applied(self.state, facts.ResultLost(task, client, Cause.NO_RESULT.reason(), 1.0))
        elif fate == "accepted" and admissible:
            applied(self.state, facts.UpdateAccepted(task, _result(client), 1, 1.0))
        else:
            _reject(self.state, task, client)

    @rule()
    def retries(self) -> None:
        retry(self.state, 1.0)

    @precondition(lambda self: self.state.accepted)
    @rule()
    def closes(self) -> None:
        _close(self.state)
        assert not self.state.accepted

    @invariant()
    def every_update_has_one_fate(self) -> None:
        for client, share in self.state.ledger.entries.items():
            still_open = sum(client in o.clients for o in self.state.tasks_that("train"))
            assert share.asked == share.accepted + share.late + share.rejected + share.lost + still_open

    @invariant()
    def the_numbers_of_the_round_hold(self) -> None:
        flying = [client for o in self.state.tasks_that("train") for client in o.clients]
        assert len(flying) == len(set(flying)) <= self.state.spec.in_flight
        assert not set(flying) & set(owners.free_clients(self.state))
        progress = owners.progress(self.state)
        assert progress.in_flight == len(flying)  # stale ones are given up at once
        assert progress.accepted == len(self.state.accepted)
        assert (progress.next_expiry < math.inf) == bool(self.state.open)


Life.TestCase.settings = settings(deadline=None, suppress_health_check=SLOW, max_examples=60, stateful_step_count=40)
test_whatever_happens_every_update_has_one_fate = Life.TestCase


# --- what a crash, a straggler or a race must not change


def _snapshot(state: RunState) -> Commit:
    fields = {"run": "r", "at": 5.0, "setting": BLOB, "descriptions": (), "models": {}, "cursor": "0", "journal": BLOB}
    return Commit.model_validate({**state.dump(), **fields})


def test_an_update_accepted_but_not_counted_is_late_and_survives_the_commit() -> None:
    state = _state()
    ann, bob = _ask(state, "ann", "bob")
    _accept(state, ann)
    _accept(state, bob)
    entries = open_next_round(state, 5.0, counted=[(ann.task_id, "ann")])
    assert [entry.facts["updates"] for entry in entries if entry.event == "closed"] == [[("ann", 0)]]
    assert (state.ledger.entries["bob"].accepted, state.ledger.entries["bob"].late) == (0, 1)
    restored = loaded(_spec(), Commit.model_validate_json(_snapshot(state).model_dump_json()))
    assert restored.accepted == state.accepted != {}


def test_a_close_that_names_an_update_that_is_not_there_is_refused() -> None:
    state = _state()
    with pytest.raises(AggregationError, match="1 counted updates"):
        open_next_round(state, 5.0, counted=[("v0-ann-0", "ann")])


def test_what_the_aggregator_lacks_is_counted_in_owners() -> None:
    state = state_of(_spec(), rules={"least": 2})
    late, other = _ask(state, "ann", "bob")
    expire(state, late.task_id)
    open_next_round(state, 2.0)
    (newer,) = _ask(state, "ann")
    found = [owners.progress(state)]
    for task in (late, newer, other):
        _accept(state, task)
        found.append(owners.progress(state))
    assert [(p.accepted, p.clients_needed) for p in found] == [(0, 2), (1, 1), (2, 1), (3, 0)]


def test_a_late_answer_to_an_older_private_state_does_not_take_it_back() -> None:
    state = _state()
    (old,) = _ask(state, "ann")
    expire(state, old.task_id)
    retry(state, 1.0)
    (new,) = _ask(state, "ann")
    open_next_round(state, 2.0)
    newer, older = (BLOB.model_copy(update={"key": k}) for k in ("newer", "older"))
    _accept(state, new, 3.0, private=newer)
    _accept(state, old, 4.0, private=older)  # both began from no state: the first one moved it
    assert state.private == {"ann": newer}


def test_a_client_that_was_asked_again_and_counted_is_not_among_those_closed_without() -> None:
    state = _state()
    (lost,) = _ask(state, "ann")
    expire(state, lost.task_id)
    retry(state, 1.0)
    (again,) = _ask(state, "ann")
    assert owners.missing_clients(state) == ("ann",)
    _accept(state, again)
    assert owners.missing_clients(state) == ()


def test_a_client_counts_once_for_a_base_whatever_is_asked_twice() -> None:
    state = _state()
    (task,) = _ask(state, "ann")
    expire(state, task.task_id)
    retry(state, 1.0)
    (again,) = _ask(state, "ann")
    _accept(state, again)
    assert "ann" not in owners.free_clients(state)
    _close(state)
    assert ("ann", 0, ALL) in state.seen and ("ann", 0, ALL) in loaded(_spec(), _snapshot(state)).seen


def test_what_nobody_can_answer_any_more_is_not_remembered_however_much_staleness_is_allowed() -> None:
    state = _state(max_staleness=100)
    (slow,) = _ask(state, "bob")
    for _ in range(20):
        (task,) = _ask(state, "ann")
        _accept(state, task)
        _close(state)
    assert state.seen == set() and len(state.finished) == 20, "bob has been at work all the time"
    _accept(state, slow)
    (task,) = _ask(state, "ann")
    _accept(state, task)
    _close(state)
    assert (state.seen, state.finished) == (set(), {})


def test_who_has_no_images_to_train_on_counts_towards_no_group() -> None:
    """Ann and bob train on the left, eve on the right; dan (right) and two of `gone` only evaluate."""
    train, test = Split(train=3), Split(test=3)
    clients = {"ann": train, "bob": train, "dan": test, "eve": train, "gus": test, "hal": test}
    description = Description(clients=clients, held_out={}, classes=("a", "b"), fingerprint="f")
    homes = {"ann": "left", "bob": "left", "dan": "right", "eve": "right", "gus": "gone", "hal": "gone"}
    fields = {"at": 5.0, "setting": BLOB, "cursor": "0", "journal": BLOB, "version": 0, "run": "r"}
    models = {0: dict.fromkeys(("left", "right", "gone"), BLOB)}
    commit = Commit(descriptions=(description,), models=models, assignment=homes, **fields)
    state = loaded(_spec(in_flight=6, quorum=3, floor=3), commit)
    assert owners.groups_in_turn(state) == ["left", "right"], (
        "a round of `gone` would wait for nobody until the run has failed"
    )
    assert [owners.round_numbers(state, group).in_flight for group in owners.groups_in_turn(state)] == [4, 2]
    assert state.group_of("gus") == "gone", "and is evaluated there all the same"


def test_groups_together_never_have_more_in_flight_than_the_run_may() -> None:
    # Shares of 3 slots: 2 of 4 clients are 1.5, rounded up to 2 for each group, and 2 + 2 are more than 3.
    home = {"ann": "a", "bob": "a", "cem": "b", "dua": "b"}
    spec = _spec(in_flight=3, quorum=2, floor=2, refill="at_arrival")
    described = [DESCRIPTION.model_copy(update={"clients": {c: Split(train=1) for c in home}})]
    state = state_of(
        spec,
        model_blobs={0: {"a": BLOB, "b": BLOB}},
        rounds={"a": Round(), "b": Round()},
        roster=Roster.of(described, home, ("a", "b")),
    )
    assert (owners.round_numbers(state, "a").in_flight, owners.round_numbers(state, "b").in_flight) == (2, 2)
    tasks = tuple(_train(state, c).model_copy(update={"task_id": c, "group": "a"}) for c in ("ann", "bob"))
    ask(state, *tasks, group="a")
    assert (owners.free_slots(state), owners.budget(state, "b")) == (1, 1)
