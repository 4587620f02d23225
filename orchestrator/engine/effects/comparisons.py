"""The models that an evaluation compares with for the verdict: other sites' own models, and the earlier model."""

from contextlib import suppress

from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.start_differences import Differences
from quorate.orchestrator.storage import keys, personal_models
from quorate.orchestrator.storage.commits import Commits
from quorate.schemas.errors import ConfigError
from quorate.schemas.messages import _EARLIER, _OWN_MODEL, BlobRef, ClientResult
from quorate.schemas.run_records import OpenTask
from quorate.schemas.scores.class_changes import EARLIER_MODEL


def unusable_own_model(result: ClientResult, task: OpenTask, run: str) -> str:
    """Why the own model of an evaluation must not go to other sites; empty if it may, or if there is none."""
    model = result.own_model
    if model and not (result.client in task.lenders and keys.is_upload(model, run, _OWN_MODEL, task, result.client)):
        return "the own model is not under a key that was granted"
    return "the own model is too large" if model and model.size > personal_models.LARGEST else ""


def earlier_models(plan: Plan, commits: Commits) -> dict[str, BlobRef]:
    """Return the models of `start_from` by `<input>/<group>`. Version 0 keeps them for good. Raises BlobError.

    A stored run may have them by group alone, without their facts. It compares only if its own method can stand in.
    """
    if not plan.experiment.start_from:
        return {}
    first = Commits(commits.run, commits.blobs).read(keys.version(commits.run, 0))
    if any("/" in key for key in first.earlier_models):
        return first.earlier_models
    with suppress(ConfigError):  # the file may be gone
        differences = Differences(starting_model.read(str(plan.experiment.start_from)), plan.experiment, plan.method)
        if differences.why_not_compared(first.assignment) or not differences.keeps_meaning():
            return {}
    name = EARLIER_MODEL if first.earlier_models else _EARLIER
    return {f"{name}/{group}": blob for group, blob in (first.earlier_models or first.models[0]).items()}
