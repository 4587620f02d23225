"""The open round of each group: it asks clients, waits, is retried, closes, or ends the run."""

from dataclasses import replace
from math import inf

from quorate.orchestrator.engine.core import errors, owners, round_rule, stragglers, validation, variants
from quorate.orchestrator.engine.core.actions import Actions, CheckRefinement, Fail, Wait, WaitCause
from quorate.orchestrator.engine.core.decide import course, training
from quorate.orchestrator.engine.core.decide.turns import turns
from quorate.orchestrator.engine.core.round_rule import Progress
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.causes import Stop
from quorate.schemas.decisions import Closed, Retried
from quorate.schemas.rounds import Rounds


def take_turn(state: RunState, now: float) -> Actions | Wait:
    """Serve the first group that has something to do. If all of them wait, return the wait that ends first."""
    if actions := _commit_refined(state) or _stop_early(state, now) or _fail_without_owners(state):
        return actions
    waits = [Wait(WaitCause.REFINEMENT, state.open.next_due())] if state.closing else []
    turn = turns(state, now)
    for group in turn.served:
        step = _serve(state, group, now, may_close=group in turn.closing)
        if not isinstance(step, Wait):
            return step
        waits.append(step)
    if variants.has_variants(state) and (actions := course.change(state, now)):  # some round of theirs is always open
        return actions
    return min(waits, key=lambda wait: wait.until, default=Wait(WaitCause.UPDATES, state.open.next_due()))


def _serve(state: RunState, group: str, now: float, *, may_close: bool) -> Actions | Wait:
    """A round that can close does so before anyone else is asked; but one that has just opened asks first."""
    if state.spec.refill == "at_close" and (asked := training.ask(state, group, now)):
        return asked
    progress = replace(
        owners.progress(state, group),
        next_return=training.next_return(state, group, now),
        awaited_until=inf if stragglers.required_owners(state, group, now) else None,
    )
    verdict = round_rule.decide(numbers_for_rule(state, group, progress), progress, now)
    if isinstance(verdict, round_rule.Close):
        return [_close(state, group)] if may_close else Wait(WaitCause.OTHER_VARIANT, progress.next_expiry)
    if state.spec.refill == "at_arrival" and (asked := training.ask(state, group, now)):
        return asked
    if isinstance(verdict, round_rule.Retry):
        return _wait_instead_of_retry(state, group, progress, now) or _retry(state, group)
    is_required = progress.awaited_until is not None
    return Wait(WaitCause.REQUIRED_OWNERS if is_required else WaitCause.UPDATES, verdict.until)


def numbers_for_rule(state: RunState, group: str, progress: Progress) -> Rounds:
    """Return the numbers for the round rule. A round at its floor waits for simulated dropouts in simulated seconds."""
    spec = owners.round_numbers(state, group)
    simulation = state.rules.simulation
    if state.rules.policy.goes_on_at_once and progress.offline:  # or the quorum could not spare a slow site too
        spec = spec.model_copy(update={"quorum": max(spec.floor, spec.quorum - progress.offline)})
    if simulation.scale >= 1 or not progress.reaches(spec.floor):
        return spec
    only_dropouts = all(simulation.drops(task) for task in state.tasks_that("train") if task.group == group)
    return spec.model_copy(update={"deadline_s": spec.deadline_s * simulation.scale}) if only_dropouts else spec


def _close(state: RunState, group: str) -> Closed:
    counted = tuple(key for key, update in state.accepted.items() if update.group == group)
    return Closed(version=state.version, group=group, counted=counted, without=owners.missing_clients(state, group))


def _wait_instead_of_retry(state: RunState, group: str, progress: Progress, now: float) -> Wait | None:
    """Why asking again would be of no use now; None if the round can do so."""
    if state.pause and state.is_training_at(state.paused_for(now), group):
        return Wait(WaitCause.PAUSE, min(state.pause.until, progress.next_expiry))
    if stragglers.joining_sites(state) and len(owners.willing_clients(state, group)) < state.spec.floor:
        return Wait(WaitCause.JOINING_SITE, progress.next_expiry)
    if progress.next_return < inf and owners.demand(state).members:
        return Wait(WaitCause.ABSENT_MEMBER, progress.next_return)
    if not progress.in_flight and owners.free_slots(state) <= 0:
        return Wait(WaitCause.FREE_SLOT, progress.next_expiry)
    if state.rounds[group].retries >= state.spec.retries and _others_go_on(state, group, now):
        return Wait(WaitCause.OTHER_VARIANT, min(progress.next_expiry, progress.next_return))
    return None


def _others_go_on(state: RunState, group: str, now: float) -> bool:
    return any(not variants.is_stuck(state, other, now) for other in owners.groups_online(state) if other != group)


def _retry(state: RunState, group: str) -> Actions:
    """Without retries left, the run fails, unless its last version is a result."""
    retries = state.rounds[group].retries
    if retries < state.spec.retries:
        return [Retried(version=state.version, group=group, number=retries + 1)]
    if state.rules.experiment.simulate and owners.lacking_members(state):  # a run with sites would have paused
        return [course.stop(state, Stop.MEMBER_GONE.reason())]
    spent = _without_budget(state)
    if spent and len(spent | state.accepted_clients()) >= state.spec.floor:
        return [course.stop(state, Stop.TOO_FEW_WITH_BUDGET.reason(len(spent)))]
    return [Fail(errors.too_few_updates(state, group))]


def _commit_refined(state: RunState) -> Actions:
    for group, refining in state.closing.items():
        if refining.task_id not in state.open:
            return [CheckRefinement(group)]
    return ()


def _stop_early(state: RunState, now: float) -> Actions:
    """Stop if the validation score no longer improves, or if too few owners have privacy budget left."""
    evaluate = state.rules.experiment.evaluate
    if evaluate.patience:
        reason = validation.why_stop(state.judged(), evaluate)
        return [course.stop(state, reason)] if reason and stragglers.all_have_counted(state, now) else ()
    spent = _without_budget(state)
    spent -= state.accepted_clients() if spent else set()
    clients = len(state.roster.sites)
    if spent and clients - len(spent) < state.rules.least:
        return [course.stop(state, Stop.BUDGETS_SPENT.reason(len(spent), clients))]
    return ()


def _without_budget(state: RunState) -> set[str]:
    if state.ledger.max_updates is None:
        return set()
    return set(filter(state.ledger.is_exhausted, state.roster.sites))


def _fail_without_owners(state: RunState) -> Actions:
    """Fail if a member refuses, or if the clients that have not refused are too few and no more are about to join."""
    if not (refusals := state.refusals()):
        return ()
    for client in sorted(owners.lacking_members(state)):
        site = state.roster.sites.get(client)
        if site in refusals:
            return [Fail(errors.lacking_member(state, f"{site} cannot take part: {refusals[site]}"))]
    willing = [client for group in state.rounds for client in owners.willing_clients(state, group)]
    if len({*willing, *state.accepted_clients()}) < state.spec.floor and not stragglers.joining_sites(state):
        return [Fail(errors.refused_by_too_many(state, len(willing), state.spec.floor))]
    return ()
