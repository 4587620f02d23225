"""Released parts of the loader that its list of steps has replaced. Their former modules still offer them."""

from collections.abc import Collection
from pathlib import Path

from quorate.infra.formats.yaml_files import Document
from quorate.infra.terminal.formatting import print_warning
from quorate.learning.method import Traits
from quorate.learning.orchestrator_plugins import Aggregator
from quorate.orchestrator.experiment import following, presets
from quorate.orchestrator.experiment.draft import Change, Conflict, Draft
from quorate.orchestrator.experiment.older_files import IsChosen, fitting_counts
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.rounds import COUNTS, Rounds


def can_use_all_labels(experiment: Experiment, traits: Traits) -> bool:
    """Whether the method can, and nothing else in the experiment needs the validation images."""
    return not following.against_all_labels(experiment, traits)


def fitting_rounds(experiment: Experiment, traits: Traits, aggregator: Aggregator, is_chosen: IsChosen) -> Rounds:
    """The rounds, with the staleness and the numbers of owners that method and aggregator need."""
    experiment = following.with_staleness(following.with_server_lr(experiment, traits), traits, aggregator, is_chosen)
    rounds = fitting_counts(experiment, traits, aggregator.least, is_chosen)
    return rounds.model_copy(update=dict.fromkeys(COUNTS, 1)) if traits.pools else rounds


def for_its_method(experiment: Experiment, known: Collection[str]) -> Experiment:
    """The experiment without the preset `narrow` if its method has no presets. known: its parameters."""
    if not presets.is_narrow(experiment.method) or "preset" in known:
        return experiment
    print_warning(f"method {experiment.method.name} has no preset narrow, so this run does without it")
    return presets.without_preset(experiment)


def for_its_settings(experiment: Experiment) -> Experiment:
    """The experiment with the preset `default` if `narrow` would fail in it. Raises ConfigError, PluginError."""
    for outcome in presets.fall_back(Draft(experiment, Document({}), Path(), frozenset())):
        if isinstance(outcome, Conflict):
            raise ConfigError(outcome.text)
        if isinstance(outcome, Change):
            experiment = outcome.experiment
        else:
            print_warning(outcome.text)
    return experiment
