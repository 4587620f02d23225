"""What an evaluation needs for the verdict, beside the model: other sites' own models, and the earlier model.

An owner's own model does not depend on the run. So a site that allows it sends one with its first evaluation, and later
evaluations bring it to the other sites. That takes no further task. The pool has all its clients' models at hand.
"""

from collections.abc import Sequence
from contextlib import suppress
from random import Random

from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.start_differences import Differences
from quorate.orchestrator.storage import keys, personal_models
from quorate.schemas.base import derive
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import _EARLIER, _MOST_VISITING, _OWN_MODEL, ALL, BlobRef, ClientResult
from quorate.schemas.run_records import Commit, OpenTask
from quorate.schemas.scores.class_changes import AS_TRAINED, EARLIER_MODEL


def with_models(task: OpenTask, state: RunState, experiment: Experiment, first: Commit | None) -> OpenTask:
    """The task with the models to compare with. first: version 0, if the run starts from another."""
    inputs = _earlier_model(first, task.group) if first else {}
    lenders: list[str] = []
    is_compared = experiment.evaluate.alone or experiment.evaluate.personal
    if task.site and is_compared and not experiment.is_protected:
        if state.own_models.keys().isdisjoint(task.clients):
            trained = [client for client in task.clients if client in state.roster.sites]
            lenders = [] if state.has_last_version() else _sample(trained, experiment.seed)
        else:  # only a site that has sent a model gets those of others
            owners = [client for client in state.own_models if state.group_of(client) == task.group]
            inputs |= {f"{_OWN_MODEL}/{owner}": state.own_models[owner] for owner in _sample(owners, experiment.seed)}
    return task.model_copy(update={"inputs": inputs, "lenders": tuple(lenders)})


def unusable_own_model(result: ClientResult, task: OpenTask, run: str) -> str:
    """Why the own model of an evaluation must not go to other sites; empty if it may, or if there is none."""
    model = result.own_model
    if model and not (result.client in task.lenders and keys.is_upload(model, run, _OWN_MODEL, task, result.client)):
        return "the own model is not under a key that was granted"
    return "the own model is too large" if model and model.size > personal_models.LARGEST else ""


def with_earlier_models(first: Commit, plan: Plan) -> Commit:
    """Version 0 with its earlier models by `<input>/<group>`.

    Releases before 0.25 stored no facts of them, so such a run compares only if its own method can stand in.
    """
    if any("/" in key for key in first.earlier_models):
        return first
    name, models = (EARLIER_MODEL, first.earlier_models) if first.earlier_models else (_EARLIER, first.models[0])
    with suppress(ConfigError):  # the file may be gone
        found = Differences(starting_model.read(str(plan.experiment.start_from)), plan.experiment, plan.method)
        if found.why_not_compared(first.assignment) or not found.keeps_meaning():
            models = {}
    return first.model_copy(update={"earlier_models": {f"{name}/{group}": blob for group, blob in models.items()}})


def _earlier_model(first: Commit, group: str) -> dict[str, BlobRef]:
    models, names = first.earlier_models, (AS_TRAINED, EARLIER_MODEL, _EARLIER)
    return {name: blob for name in names if (blob := models.get(f"{name}/{group}") or models.get(f"{name}/{ALL}"))}


def _sample(clients: Sequence[str], seed: int) -> list[str]:
    return sorted(Random(derive(seed, "own models")).sample(sorted(clients), min(len(clients), _MOST_VISITING)))
