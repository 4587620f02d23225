"""Refuses a model that training has made clearly worse, unless the user has named its version.

All that uses the model of a run asks here. `schemas.from_events.decline` has the rule.
"""

from pathlib import Path

from quorate.orchestrator.storage import run_folder
from quorate.orchestrator.storage.journal import read_journal
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.orchestrator.storage.snapshots import Snapshot
from quorate.schemas.errors import ConfigError
from quorate.schemas.from_events.decline import decline_at
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.scores.decline import Decline


def refusal(wanted: Wanted, model: Path | Snapshot) -> ConfigError | None:
    """Return the error for a model that `find_model` has found, if it needs its version. Raises ConfigError.

    An export needs none, because whoever wrote it has named one.
    """
    if wanted.names_version or not (isinstance(model, Snapshot) or run_folder.is_of_run_folder(model)):
        return None
    run, version, decline = _verdict(model)
    if decline is None:
        return None
    hint = f"write {run}@{version} to use it anyway, or {run}@0 for the model that it started from"
    return ConfigError(f"training made the model of run {run} clearly worse ({decline})", hint=hint)


def has_declined(file: Path) -> bool:
    """Whether this adapter file is in the folder of a run, and clearly loses to its start. Raises ConfigError."""
    return run_folder.is_of_run_folder(file) and _verdict(file)[2] is not None


def _verdict(model: Path | Snapshot) -> tuple[str, int, Decline | None]:
    if isinstance(model, Snapshot):
        return model.run, model.version, decline_at(Evaluations(model.events), model.version)
    report = run_folder.read_report(model.parent / run_folder.REPORT)
    if model.name == run_folder.BEST and report.best:
        version = report.best.version
        return report.run, version, decline_at(Evaluations(read_journal(model.parent)), version)
    return report.run, report.version, report.decline
