"""A proposed experiment as the dict that `quorate.init` returns."""

from typing import Any

import yaml

from quorate.data.splitting.owners import Owners
from quorate.discovery.show.new_experiment import Proposal, averages_models, size_of
from quorate.orchestrator.experiment.best_settings import Setup, best_counts, best_settings
from quorate.schemas.base import Choice
from quorate.schemas.earlier_defaults import NEWEST_DEFAULTS, Switches
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Model
from quorate.schemas.input_parsing import parse_input


def as_dict(proposal: Proposal, defaults: str = NEWEST_DEFAULTS, *, names_method: bool = True) -> dict[str, Any]:
    """Return the experiment with these defaults. names_method: the user has chosen it. Raises ConfigError."""
    switches = Switches(defaults)
    if not switches.names_defaults:
        raise ConfigError(f"init cannot write the defaults {defaults!r}", hint=f"pass {NEWEST_DEFAULTS!r} or '0.4'")
    values = _as_written(proposal)
    if proposal.owners.objective == "captions" and not (names_method or switches.suits_captions):
        values["method"] = {"name": "fedavg"}  # programs set its parameters
    return values | {"defaults": defaults} if switches.has_method_defaults else _spelled_out(values, proposal.owners)


def _as_written(proposal: Proposal) -> dict[str, Any]:
    """Return the file's keys, with backbone and method in the long form, to which a program can add `params`."""
    values: dict[str, Any] = yaml.safe_load(proposal.text)
    model = parse_input(Model, {"backbone": values["model"]["backbone"]}, lambda _: None)
    values["model"]["backbone"] = model.backbone.model_dump(exclude_defaults=True)
    values["method"] = {"name": values["method"]}
    return values


def _spelled_out(values: dict[str, Any], owners: Owners) -> dict[str, Any]:
    """Return the same run with the defaults of 0.4, and so with the method's settings as keys.

    Programs read, change and delete these keys. tests/releases/test_stored_experiments.py holds them fixed.
    """
    del values["defaults"]
    method, backbone = Choice(**values["method"]), Choice(**values["model"]["backbone"])
    size = size_of(owners)
    setup = Setup(method, averages_models(method.name), backbone, owners.objective, size)
    for key, value in best_settings(setup).items():
        _put(values, key, value)
    values["rounds"] |= best_counts(setup, 1 if setup.profile.baseline == "pooled" else size.owners)
    if setup.profile.tunes_by_validation and owners.objective == "multi_label":
        _put(values, "evaluate.thresholds", "auto")
    return values


def _put(values: dict[str, Any], path: str, value: object) -> None:
    *sections, key = path.split(".")
    for section in sections:
        values = values.setdefault(section, {})
    values[key] = list(value) if isinstance(value, tuple) else value
