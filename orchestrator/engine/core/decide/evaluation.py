"""Asks all owners to score a version when that is due. The rounds go on meanwhile.

An evaluation also brings what the verdict compares with. An owner's own model does not depend on the run. So a site
that allows it sends one with its first evaluation, and later evaluations bring it to the other sites. That takes no
further task. The pool has all its clients' models at hand.
"""

from collections.abc import Iterable, Sequence
from random import Random

from quorate.orchestrator.engine.core import owners
from quorate.orchestrator.engine.core.actions import Actions
from quorate.orchestrator.engine.core.decide import tasks
from quorate.orchestrator.engine.core.decide.training import private_states
from quorate.orchestrator.engine.core.facts import EvaluationPlanned
from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.engine.core.stragglers import slow_sites
from quorate.schemas.base import derive
from quorate.schemas.messages import _EARLIER, _MOST_VISITING, _OWN_MODEL, ALL, BlobRef
from quorate.schemas.run_records import OpenTask, variant_to_use
from quorate.schemas.scores.class_changes import AS_TRAINED, EARLIER_MODEL


def plan(state: RunState, now: float) -> Actions:
    """Ask for the scores of the current version, once. A site that joins later is asked too.

    Sites get the last version even if they do not evaluate it.
    """
    planned = EvaluationPlanned(state.version, len(state.descriptions), state.has_last_version())
    if planned == state.planned_evaluation:
        return ()
    if _is_due(state):
        wanted = [_with_models_to_compare(state, task) for task in _wanted_tasks(state, now)]
    elif state.rules.sites and planned.is_last:
        wanted = [_without_scores(task) for task in _wanted_tasks(state, now)]
    else:
        wanted = []
    return [planned, *_ask_new(state, wanted)]


def hand_out(state: RunState, now: float) -> Actions:
    """While the run pauses for a member, give the other sites the current version."""
    absent = state.paused_for(now)
    if not absent or state.is_first_round or state.has_last_version() or not owners.demand(state).members:
        return ()
    wanted = [task for task in evaluation_tasks(state, now) if task.site not in absent]
    return _ask_new(state, wanted if state.rules.experiment.evaluate.final else map(_without_scores, wanted))


def _ask_new(state: RunState, wanted: Iterable[OpenTask]) -> Actions:
    new = tuple(task for task in wanted if not state.knows(task.task_id))
    return [tasks.ask(state, new)] if new else ()


def _is_due(state: RunState) -> bool:
    experiment = state.rules.experiment
    every = experiment.evaluate.every
    is_regular = bool(every) and state.version % every == 0
    if state.version == 0:
        return True
    if state.has_last_version():
        return experiment.evaluate.final or is_regular
    equals_version_0 = state.is_first_round or state.version <= state.rules.opening_rounds
    return is_regular and not equals_version_0


def _wanted_tasks(state: RunState, now: float) -> list[OpenTask]:
    """Slow sites skip the versions in between, unless any version may be the last."""
    limits = state.rules.limits
    wanted = evaluation_tasks(state, now)
    is_between = state.version and not state.has_last_version()
    if is_between and not limits.may_end_anywhere:
        slow = slow_sites(state)
        return [task for task in wanted if task.site not in slow]
    if state.stop and state.versions_left > 0 and limits.scores_last_anew:
        # The version may have been evaluated already, but without what only the last evaluation measures.
        return [task.model_copy(update={"task_id": f"{task.task_id}.last"}) for task in wanted]
    return wanted


def evaluation_tasks(state: RunState, now: float) -> list[OpenTask]:
    """Return a task for each site and group, in which all clients, even held-out ones, evaluate the current version."""
    wanted = []
    for description in state.descriptions:
        if state.status(description.site).has_refused:
            continue
        by_group: dict[str, list[str]] = {}
        for client in (*description.clients, *description.held_out):
            by_group.setdefault(_scored_variant(state, client), []).append(client)
        wanted += [_task(state, description.site, group, by_group[group], now) for group in sorted(by_group)]
    return wanted


def _scored_variant(state: RunState, client: str) -> str:
    assignment = {client: state.group_of(client)}
    return variant_to_use(client, assignment, state.rounds, state.rules.experiment.method.name)


def _task(state: RunState, site: str | None, group: str, clients: list[str], now: float) -> OpenTask:
    suffix = "" if group == ALL else f"-{group}"
    return OpenTask(
        task_id=f"v{state.version}-evaluate-{site or 'pool'}{suffix}",
        kind="evaluate",
        base=state.version,
        group=group,
        clients=tuple(clients),
        site=site,
        attempt=1,
        asked_at=now,
        private=private_states(state, clients),
    )


def _without_scores(task: OpenTask) -> OpenTask:
    return task.model_copy(update={"clients": (), "private": {}})


def _with_models_to_compare(state: RunState, task: OpenTask) -> OpenTask:
    experiment = state.rules.experiment
    inputs = _earlier_models(state, task.group) if state.version else {}
    lenders: list[str] = []
    is_compared = experiment.evaluate.alone or experiment.evaluate.personal
    if task.site and is_compared and state.rules.limits.lends_models:
        if not state.own_models.keys().isdisjoint(task.clients):  # only a site that has sent a model gets others
            others = [client for client in state.own_models if state.group_of(client) == task.group]
            inputs |= {f"{_OWN_MODEL}/{other}": state.own_models[other] for other in _sample(others, experiment.seed)}
        elif not state.has_last_version():
            lenders = _sample([client for client in task.clients if client in state.roster.sites], experiment.seed)
    return task.model_copy(update={"inputs": inputs, "lenders": tuple(lenders)})


def _earlier_models(state: RunState, group: str) -> dict[str, BlobRef]:
    models = state.rules.earlier_models
    names = (AS_TRAINED, EARLIER_MODEL, _EARLIER)
    return {name: blob for name in names if (blob := models.get(f"{name}/{group}") or models.get(f"{name}/{ALL}"))}


def _sample(clients: Sequence[str], seed: int) -> list[str]:
    return sorted(Random(derive(seed, "own models")).sample(sorted(clients), min(len(clients), _MOST_VISITING)))
