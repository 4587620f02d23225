"""Says where a setting belongs that was written at the top of an experiment, such as `lr` or `versions`."""

from collections.abc import Mapping
from typing import Any

from quorate.infra import plugins
from quorate.infra.formats.yaml_files import Document
from quorate.schemas.advice import Flag, Wording, advise
from quorate.schemas.base import Frozen
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Evaluate, Experiment, Model
from quorate.schemas.rounds import Rounds

OTHER_NAMES = {"learning_rate": "lr", "batch_size": "batch", "local_epochs": "epochs", "num_rounds": "versions"}
"""What other libraries call our settings."""
SECTIONS: dict[str, type[Frozen]] = {"rounds": Rounds, "model": Model, "evaluate": Evaluate}
STEP_SETTINGS = {"lr", "batch", "epochs", "optimiser"}
WITH_STEPS = "fedavg"
"""The method to suggest for these settings, if the run's own method takes no gradient steps."""


def refuse_misplaced(document: Document) -> None:
    """Raise ConfigError if a change has an unknown key that a section or the method knows."""
    for key in document.changed():
        if key in document.values and key not in Experiment.model_fields:
            hint = _cure(OTHER_NAMES.get(key, key), document.values[key], document.values)
            if hint:
                raise ConfigError(f"{document.place((key,))}: unknown key {key!r}", hint=hint)


def _cure(key: str, value: object, experiment: Mapping[str, Any]) -> str:
    for section, model in SECTIONS.items():
        if key in model.model_fields:
            return "write " + Flag("set", {f"{section}.{key}": value})
    method = _method_name(experiment)
    if method not in plugins.names("quorate.learning.methods"):
        return ""
    if key in plugins.plugin_class("quorate.learning.methods", method).Params.model_fields:
        return advise("it is a parameter of the method: write {}", _with_param(method, key, value))
    if key not in STEP_SETTINGS:
        return ""
    if experiment.get("privacy"):
        return f"the method {method} has no {key}; leave it out"
    sentence = "the method {} has no {}; leave it out, or choose one that has: {}"
    return advise(sentence, method, key, _with_param(WITH_STEPS, key, value))


def _with_param(method: str, key: str, value: object) -> str:
    whole = Flag("set", {"method": {"name": method, "params": {key: value}}})
    return Wording(Flag("set", {"method": method, f"method.params.{key}": value}), python=whole)


def _method_name(experiment: Mapping[str, Any]) -> str:
    method = experiment.get("method")
    return str(method.get("name") if isinstance(method, Mapping) else method)
