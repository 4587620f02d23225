"""Reads an experiment from a YAML file, resolves it, and loads its plugins into a plan."""

from collections.abc import Iterable
from pathlib import Path

from quorate.infra import plugins
from quorate.infra.formats.yaml_files import DEEPEST, Document
from quorate.orchestrator.experiment.adjustments import Resolved
from quorate.orchestrator.experiment.compatibility import conflicts
from quorate.orchestrator.experiment.draft import Draft, leaves
from quorate.orchestrator.experiment.misplaced_keys import refuse_misplaced
from quorate.orchestrator.experiment.plan import Plan, load_plan
from quorate.orchestrator.experiment.resolution import run_steps
from quorate.orchestrator.experiment.spelling import refuse_fit, with_params
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.base import UNRESOLVED
from quorate.schemas.errors import ConfigError, Conflicts
from quorate.schemas.experiment import Experiment
from quorate.schemas.migrations import experiments
from quorate.schemas.validation_errors import parse, shorten


def resolve_file(path: Path, overrides: Iterable[str] = ()) -> Resolved:
    """Return the experiment in a file as it will run, with `path=YAML` overrides.

    Relative paths in the file start from its folder, those in overrides from the current one, as the shell completes
    them. Raises ConfigError, PluginError.
    """
    return resolve_document(read_document(path, overrides), path.absolute().parent)


def read_document(path: Path, overrides: Iterable[str] = ()) -> Document:
    """Return what a file and its overrides say. Raises ConfigError."""
    document = Document(path)
    for override in overrides:
        _override(document, override)
    return document


def resolve_document(document: Document, folder: Path) -> Resolved:
    """The same for a document. folder: where its relative paths start. Raises ConfigError, PluginError."""
    document.values, notes = experiments.written(document.values)
    refuse_misplaced(document)
    experiment = parse(Experiment, document.values, document.place, document.written, UNRESOLVED)
    for key in ("privacy", "secure_aggregation"):  # to YAML this is null, which would turn the protection off
        if document.written((key,)) == "":
            hint = "see " + Command("list", key).quoted
            raise ConfigError(f"{document.place((key,))}: {key} has no value", hint=hint)
    written = frozenset(key for key, _ in leaves(experiment, only_set=True))
    resolved = run_steps(Draft(experiment, document, folder, written))
    return Resolved(resolved.experiment, (*notes, *resolved.notes))


def read_experiment(path: Path, overrides: Iterable[str] = ()) -> Experiment:
    """Return only the experiment of `resolve_file`, for callers that do not run it."""
    return resolve_file(path, overrides).experiment


def parse_experiment(document: Document, folder: Path) -> Experiment:
    """Return only the experiment of `resolve_document`."""
    return resolve_document(document, folder).experiment


def normalised(experiment: Experiment) -> Experiment:
    """The experiment with its plugins' parameters parsed, so that two spellings of one value are equal.

    Raises PluginError.
    """
    return with_params(experiment, lambda plugin, choice, _: plugins.typed_params(plugin, choice.name, choice.params))


def plan(experiment: Experiment) -> Plan:
    """Load all plugins of the experiment and check that they go together. Raises PluginError, ConfigError."""
    refuse_fit(experiment.model)
    loaded = load_plan(experiment)
    if found := list(conflicts(loaded)):
        raise Conflicts.of(found)
    return loaded


def _override(document: Document, override: str) -> None:
    path, equals, text = override.partition("=")
    if not equals or not path:
        hint = advise("write {}, e.g. {}", Flag("set", {"path": "value"}), Flag("set", {"rounds.versions": 5}))
        raise ConfigError(Flag("set", override), hint=hint)
    if path.count(".") >= DEEPEST:
        raise ConfigError(Flag("set") + f" {shorten(path)}: more than {DEEPEST} levels deep")
    document.set(path, text)
