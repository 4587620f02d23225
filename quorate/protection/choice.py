"""Finds the protection of a run among the files in `kinds`."""

import importlib
import pkgutil
from collections.abc import Mapping
from functools import cache
from typing import Any

from quorate.protection import kinds
from quorate.protection.base import Protection
from quorate.schemas.events import StartedEvent
from quorate.schemas.experiment import Evaluate, Experiment
from quorate.schemas.privacy import Privacy, SecureAggregation
from quorate.schemas.rounds import Rounds


def protection_of(experiment: Experiment) -> Protection:
    """Return the protection that an experiment asks for. If a kind and its subclass both apply, the subclass wins."""
    applying = [kind for kind in _kinds(tuple(kinds.__path__)) if kind.applies(experiment)]
    return max(applying, key=lambda kind: len(kind.__mro__))(experiment)


def recorded_protection(experiment: Mapping[str, Any]) -> Protection:
    """Return the protection of an experiment as a journal has it: in any format, and maybe partial or empty.

    Ask it only for its `phrases`, `promise` and `account`. It knows just the keys that these need, unchecked, and its
    floor is 0 if that is not on record.
    """
    privacy = experiment.get("privacy")
    masks = experiment.get("secure_aggregation")
    has_running_sum = isinstance(masks, Mapping) and bool(masks.get("running_sum"))
    known: dict[str, Any] = {
        "privacy": Privacy.model_construct(**{"unit": "client"} | privacy) if privacy else None,
        "secure_aggregation": SecureAggregation(running_sum=has_running_sum) if masks else None,
        "rounds": Rounds.model_construct(floor=experiment.get("rounds", {}).get("floor", 0)),
        "evaluate": Evaluate.model_construct(noisy_scores=experiment.get("evaluate", {}).get("noisy_scores")),
        "sites": experiment.get("sites"),
        "start_from": experiment.get("start_from"),
    }
    return protection_of(Experiment.model_construct(**known))


def started_protection(started: StartedEvent) -> Protection:
    """Return the `recorded_protection` of a run. Split numbers show its masks even if the experiment is lost."""
    return recorded_protection(started.experiment or {"secure_aggregation": started.split_numbers})


def protection_label(experiment: Mapping[str, Any]) -> str:
    """Return e.g. `none` or `masks, floor 3; epsilon 8 per image` for a journal's experiment; empty if it has none."""
    if not experiment:
        return ""
    return "; ".join(recorded_protection(experiment).phrases.labels) or "none"


def promise_of(started: StartedEvent) -> str:
    """Say in one line what is protected in the run that began with this event; empty if nothing is."""
    return started_protection(started).promise(started)


@cache
def _kinds(folders: tuple[str, ...]) -> list[type[Protection]]:
    modules = [importlib.import_module(f"{kinds.__name__}.{file.name}") for file in pkgutil.iter_modules(folders)]
    own = [found for module in modules for found in vars(module).values() if _is_defined_in(found, module.__name__)]
    return [found for found in own if issubclass(found, Protection)]


def _is_defined_in(found: object, module: str) -> bool:
    return isinstance(found, type) and found.__module__ == module
