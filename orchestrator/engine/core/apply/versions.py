"""From a round to the next: retries, the refinement of a merged model, the new version, and the end of the run."""

from collections import Counter
from collections.abc import Collection, Iterator

from quorate.infra.timer_queue import TimerQueue
from quorate.orchestrator.engine.core import admission, facts, groups, owners, variants
from quorate.orchestrator.engine.core.apply import records, results, tasks
from quorate.orchestrator.engine.core.apply.records import time_of
from quorate.orchestrator.engine.core.facts import JournalEntry, entry
from quorate.orchestrator.engine.core.round_rule import quorum_at
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.causes import Cause, Reason
from quorate.schemas.decisions import Closed, Retried, Stopped
from quorate.schemas.messages import Rejected
from quorate.schemas.run_records import Accepted, OpenTask, Restart, Validation


def retry(state: RunState, retried: Retried) -> Iterator[JournalEntry]:
    """Give the round of a group a new deadline, and let clients that were asked be asked again."""
    at = time_of(retried)
    group = retried.group
    current = state.rounds[group]
    if retried.number > current.retries:  # else the stream holds it twice
        state.rounds[group] = current.model_copy(update={"retries": current.retries + 1, "opened_at": at, "tried": ()})
        yield entry("retried", at, state.version, accepted=owners.progress(state, group).accepted, group=group)


# --- a worker refines the merged model


def begin_refinement(state: RunState, begun: facts.RefinementBegun) -> None:
    """Open the task, and hold the group's updates until its model is refined."""
    state.open[begun.task.task_id] = begun.task
    state.closing[begun.refining.group] = begun.refining
    state.held = TimerQueue(state.admissible_at, state.held)
    tasks.send_next(state, begun.task.task_id)


def note_refinement(state: RunState, answer: facts.RefinementAnswered) -> list[JournalEntry]:
    """Keep the worker's model until it is checked."""
    group = answer.task.group
    changes = {"output": answer.output} if answer.output else {"reason": "nothing under a key that was granted"}
    records.finish_task(state, answer.task)
    state.closing[group] = state.closing[group].model_copy(update=changes)
    return [results.answered(state, answer.task, answer.manifest, answer.at)]


def end_refinement(state: RunState, ended: facts.RefinementEnded) -> None:
    """Forget the task, and admit the held updates as if they arrived now."""
    task_id = state.closing.pop(ended.group).task_id
    records.remove_task(state, task_id)
    state.expired.pop(task_id, None)
    late = {name: held.model_copy(update={"due": max(held.due, ended.at)}) for name, held in state.held.items()}
    state.held = TimerQueue(state.admissible_at, late)


# --- the next version


def end_pause(state: RunState, merging: facts.Merging) -> Iterator[JournalEntry]:
    """Let all tasks expire as usual."""
    if state.pause:
        yield entry("resumed", merging.at, state.version, seconds=merging.at - state.pause.since)
        records.set_pause(state, None)


def reveal(state: RunState, revealed: facts.Revealed) -> None:
    """Charge the privacy budget for a sum that was unmasked and never committed."""
    state.ledger.reveal(revealed.clients)


def open_next_round(state: RunState, merged: facts.Merged) -> Iterator[JournalEntry]:
    """Count the updates of a closed round, and open the round of the next version."""
    closed = merged.closed
    details: dict[str, object] = {"changed": sorted(merged.changed), **_waited(state, closed, merged.at)}
    counted = _take_counted(state, closed)
    if closed.starts_anew:
        details["starts_anew"] = True
    else:
        details |= _keep_latest(state, merged, counted)
        details |= _keep_change(state, merged.change, counted)
        _discount_preparation(state)
    yield from _record_closing(state, merged, counted, details | dict(merged.details))
    _open_round(state, closed.version + 1, closed.group, merged.at)
    yield from _regroup(state, merged)


def _waited(state: RunState, closed: Closed, at: float) -> dict[str, float]:
    """How long the round was open, and how long until its quorum. A retry does not start it again."""
    opened_at = state.rounds[closed.group].since
    reached_at = quorum_at(owners.round_numbers(state, closed.group), owners.progress(state, closed.group))
    if reached_at is None or closed.starts_anew:
        return {"seconds": at - opened_at}
    return {"seconds": at - opened_at, "quorum_s": reached_at - opened_at, "grace_s": at - reached_at}


def _take_counted(state: RunState, closed: Closed) -> list[Accepted]:
    """The group's other updates came while the round was being closed, so they are late now."""
    counted = owners.counted_updates(state, closed)
    for key in set(closed.counted):
        del state.accepted[key]
    for update in state.accepted.values():
        if update.group == closed.group and not state.lag(update):
            state.ledger.count((update.client,), accepted=-1, late=1)
    return counted


def _keep_latest(state: RunState, merged: facts.Merged, counted: list[Accepted]) -> dict[str, list[str]]:
    """Keep the clients' last updates, if the run needs them. Returns who had a stand-in, for the journal.

    A slow client keeps its stand-in while it works. One that is seldom asked loses it, unless others learn from it.
    """
    if state.rules.limits.keeps_shares:
        state.latest = dict(state.latest if merged.shares is None else merged.shares)
        return {}
    stand_ins = [update.client for update in owners.stand_ins(state, counted)]
    is_opening = state.version - state.first_version < state.rules.opening_rounds  # its updates hold no models
    if state.rules.keeps_latest and not is_opening:
        state.latest |= {update.client: update for update in counted}
    if state.spec.keep_latest and not state.rules.ensembles:
        oldest = state.version + 1 - 2 * state.spec.kept_versions * len(state.roster.members)
        working = {*state.training_clients(), *state.accepted_clients(), *(update.client for update in counted)}
        active = working if state.spec.max_staleness else set()
        state.latest = {name: one for name, one in state.latest.items() if one.base >= oldest or name in active}
    return {"stand_ins": stand_ins} if stand_ins else {}


def _keep_change(state: RunState, change: float | None, counted: list[Accepted]) -> dict[str, float]:
    """Keep how far a merge has moved the model, if the run ends by that. Returns the fact for the journal."""
    if change is None:
        return {}
    experiment = state.rules.experiment
    if experiment.method_profile.is_solver:
        state.first_changes = (*state.first_changes, change)[:2]
    in_average = owners.stand_ins(state, counted) if state.rules.has_moving_averages else []
    if not (state.rules.is_incremental and state.is_first_round):  # nobody has scored the candidates of version 1
        state.changes |= {update.client: change for update in (*counted, *in_average)}
    return {"change": change}


def _discount_preparation(state: RunState) -> None:
    """Moments and the updates of a preparing stage train no model. So they never make up all of `min_updates`."""
    rules = state.rules
    wanted = variants.share_of(state, state.spec.min_updates)
    if not wanted or state.version - state.first_version >= rules.moment_rounds + rules.preparing_rounds:
        return
    for client, merged in variants.merged_updates(state, state.roster.sites).items():
        if merged >= wanted:
            state.placed[client] = state.placed.get(client, 0) + merged - wanted + 1


def _record_closing(
    state: RunState, merged: facts.Merged, counted: list[Accepted], details: dict[str, object]
) -> Iterator[JournalEntry]:
    closed = merged.closed
    weights: dict[str, float] = {}
    for update in (update for update in counted if update not in merged.replaced):
        discount = state.spec.staleness.of(state.lag(update))
        weights[update.client] = weights.get(update.client, 0.0) + update.weight * discount
    lags = Counter(state.lag(update) for update in counted)
    state.ledger.add_weights(weights, lags)
    for update in (update for update in state.accepted.values() if update.group == closed.group):
        yield entry("late", merged.at, closed.version + 1, update.client, **_about(update), lag=state.lag(update) + 1)
    if merged.replaced:
        details["replaced"] = [(update.client, update.base) for update in merged.replaced]
    yield entry(
        "closed",
        merged.at,
        closed.version + 1,
        group=closed.group,
        counted=len(counted),
        late=len(counted) - lags[0],
        updates=[(update.client, update.base) for update in counted],
        without=closed.without,
        weights=weights,
        lags=lags,
        **details,
    )


def _about(update: Accepted) -> dict[str, object]:
    """The facts of an update whose bytes the journal has counted already."""
    return {"task": update.task_id, "base": update.base, "group": update.group, "bytes": 0}


def _open_round(state: RunState, version: int, group: str, at: float) -> None:
    state.version = version
    state.has_newcomers = False  # no commit keeps it
    if admission.is_of_earlier_stage(state, version - 1):
        state.latest = {}
    state.rounds[group] = groups.opened(state.rounds[group], version, at, state.spec.max_staleness + 1)
    kept = -1 - state.spec.kept_versions
    oldest = min(state.rounds[name].bases[kept:][0] for name in owners.groups_in_turn(state) or state.rounds)
    state.expired = {task_id: task for task_id, task in state.expired.items() if task.base >= oldest}
    begun = [task.base for task in state.tasks_that("train")] + [update.base for update in state.accepted.values()]
    state.rounds[group] = groups.since(state.rounds[group], min([oldest, *begun]))
    _forget_old(state)


def _forget_old(state: RunState) -> None:
    """Keep only what is needed, however much staleness is allowed.

    These are the clients that have counted for a base that is still asked for or may be answered again, and the
    answered tasks of bases that somebody is working on.
    """
    bases = {group: current.base for group, current in state.rounds.items()}
    unanswered = (*state.open.values(), *state.expired.values())
    may_answer = {(client, task.base, task.group) for task in unanswered for client in task.clients}
    state.seen = {key for key in state.seen if key in may_answer or key[1] == bases.get(key[2])}
    recent = min([*bases.values(), *(task.base for task in state.tasks_that("train"))])
    state.finished = {task_id: base for task_id, base in state.finished.items() if base >= recent}


def _regroup(state: RunState, merged: facts.Merged) -> Iterator[JournalEntry]:
    """Adopt the groups that a merge has made."""
    if set(merged.groups) != set(state.rounds) or merged.assignment != state.commit.assignment:
        yield from _move_clients(state, merged)
    depth = state.spec.max_staleness + 1
    rounds = {group: current for group, current in state.rounds.items() if group in merged.groups}
    for group in merged.groups:
        if group not in rounds:
            rounds[group] = groups.opened(None, state.version, merged.at, depth)
        elif group in merged.changed and group != merged.closed.group:
            rounds[group] = groups.rebased(rounds[group], state.version, depth)
    state.rounds = rounds


def _move_clients(state: RunState, merged: facts.Merged) -> Iterator[JournalEntry]:
    """What a client has sent to its earlier group counts for nothing in the new one. A first split moves all."""
    before = state.roster.home
    state.roster = groups.Roster.of(state.descriptions, merged.assignment, merged.groups)
    homes = state.roster.home
    for update in [update for update in state.accepted.values() if update.group != homes.get(update.client)]:
        state.ledger.count((update.client,), rejected=1, **{"late" if state.lag(update) else "accepted": -1})
        yield _revoke(state, update, Rejected(reason="moved", detail=f"it has left {update.group}"), merged.at)
    state.latest = {client: update for client, update in state.latest.items() if update.group == homes.get(client)}
    moved = [client for client in state.roster.sites if homes[client] != before[client] or len(state.rounds) == 1]
    unmerged = state.accepted_clients()
    state.placed |= {client: state.updates_of(client) - (client in unmerged) for client in moved}


def _revoke(state: RunState, update: Accepted, rejection: Rejected, at: float) -> JournalEntry:
    del state.accepted[update.task_id, update.client]
    return entry("rejected", at, state.version, update.client, **_about(update), **rejection.facts)


def void(state: RunState, voided: facts.Voided) -> Iterator[JournalEntry]:
    """Reject the updates that a closing has left over, and give up the tasks of their clients."""
    clients: Collection[str] = voided.clients
    for update in [update for update in state.accepted.values() if update.client in clients]:
        state.ledger.count((update.client,), rejected=1, late=-1)
        if voided.forgets_private:
            state.private.pop(update.client, None)
        yield _revoke(state, update, voided.rejection, voided.at)
    for task in state.tasks_that("train") if voided.ends_tasks else ():
        if any(client in clients for client in task.clients):
            yield from _take_back(state, task, Reason.of(voided.rejection.reason), voided.at)


def expire_outdated(state: RunState, outdated: facts.Outdated) -> Iterator[JournalEntry]:
    """Give up the training tasks whose answer would no longer be admitted."""
    for task in state.tasks_that("train"):
        if state.is_outdated(task):
            cause = Cause.TOO_STALE if task.group in state.rounds else Cause.MOVED
            yield from _take_back(state, task, cause.reason(), outdated.at)
    for task in state.tasks_that("train"):
        if all(state.has_moved(task, client) for client in task.clients):
            yield from _take_back(state, task, Cause.MOVED.reason(), outdated.at)


def _take_back(state: RunState, task: OpenTask, reason: Reason, at: float) -> Iterator[JournalEntry]:
    """Give up a task that the run has outgrown. Its clients are only slow, so the end still waits for them."""
    yield from records.expire_task(state, task, reason, at)
    if not state.rules.simulation.drops(task):
        state.ledger.excuse(task.clients)


def start_anew(state: RunState, anew: facts.StartedAnew) -> None:
    """Forget the training so far. Its tasks must have been given up, and answers to them are ignored from now on."""
    updates = {client: state.ledger.participations(client) for client in state.ledger.entries}
    state.restart = Restart(version=state.version, updates=updates)
    state.commit = state.commit.model_copy(update={"setting": anew.setting})
    state.expired = {task_id: task for task_id, task in state.expired.items() if task.kind != "train"}
    state.private = {}
    state.latest = {}
    state.placed = {}
    state.changes = {}
    state.first_changes = ()
    state.ledger.failures = {}
    state.validation = Validation(last=state.version - 1)


def adopt(state: RunState, committed: facts.Committed) -> None:
    """Go on from the commit that was just made of this state."""
    state.commit = committed.commit
    state.model_blobs = dict(committed.commit.models)
    state.validation = committed.commit.validation
    state.problems = []
    if state.start:
        state.start.is_over = True


# --- the end of the run


def note_finish_flag(state: RunState, flag: facts.FinishFlag) -> None:
    """Note whether an operator wants the run to end."""
    state.must_finish = flag.is_set


def stop(state: RunState, stopped: Stopped) -> Iterator[JournalEntry]:
    """Make the current version the last one. No reason takes that back."""
    at = time_of(stopped)
    state.stop = stopped.reason
    if stopped.reason:
        records.set_pause(state, None)
        yield entry("stopped", at, state.version, **stopped.reason.facts)
    else:  # the hold is no part of the next round
        state.rounds = {group: current.model_copy(update={"since": at}) for group, current in state.rounds.items()}


def warn(state: RunState, warned: facts.Warned) -> list[JournalEntry]:
    """Record a warning."""
    return [entry("warned", warned.at, state.version, reason=warned.words)]
