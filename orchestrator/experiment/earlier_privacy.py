"""What a private run costs together with the private runs that its `start_from` descends from."""

from contextlib import suppress
from math import ceil
from pathlib import Path

from quorate.learning.privacy.accounting import cost_of, epsilon_of
from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.storage import run_folder
from quorate.orchestrator.storage.journal import read_journal
from quorate.schemas.errors import ConfigError
from quorate.schemas.events import ContinuedEvent, StartedEvent, first
from quorate.schemas.experiment import Experiment
from quorate.schemas.privacy import PrivacySpent


def total_note(experiment: Experiment) -> str:
    """Return the total in words; empty unless all these runs are known to be private, with the same unit."""
    privacy = experiment.privacy
    earlier = _spending(Path(experiment.start_from)) if privacy and experiment.start_from else []
    if not (privacy and earlier) or any(spent.unit != privacy.unit for spent in earlier):
        return ""
    costs = [cost_of(spent.epsilon, spent.delta) for spent in earlier]
    total = epsilon_of(sum(costs) + cost_of(privacy.epsilon, privacy.delta), privacy.delta)
    return (
        f"the model of start_from is private too; with this run's epsilon {privacy.epsilon:g}, the new model has "
        f"epsilon {ceil(100 * total - 1e-6) / 100:g} in all"
    )


def _spending(file: Path) -> list[PrivacySpent]:
    """What the run of this adapter and its ancestors have spent. Empty if one was exact, or its folder is gone."""
    found: dict[Path, PrivacySpent] = {}
    expected = ""
    with suppress(ConfigError):
        while True:
            adapter = starting_model.read(file)
            folder = starting_model.folder_of(adapter, file)
            is_namesake = bool(found) and adapter.facts.first_sha256 != expected
            if folder is None or folder in found or is_namesake:
                break
            if not (spent := run_folder.read_report(folder / run_folder.REPORT).privacy):
                break
            found[folder] = spent
            events = read_journal(folder)
            started = first(events, StartedEvent)
            if started.site or not started.experiment:  # such a journal may not name the earlier model
                break
            if not (earlier := started.experiment.get("start_from")):
                return list(found.values())
            file = Path(earlier)
            expected = first(events, ContinuedEvent).sha256
    return []
