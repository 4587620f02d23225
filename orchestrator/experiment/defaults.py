"""Spells out every default of an experiment and of its plugins, for `quorate check`."""

from typing import Any

from pydantic import BaseModel
from pydantic_core import to_jsonable_python

from quorate.infra import plugins
from quorate.learning.adapters.gate import bottleneck_recipe
from quorate.learning.training import AutoSteps, Recipe
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.orchestrator.experiment.spelling import with_params
from quorate.protection.choice import protection_of
from quorate.schemas.base import Choice
from quorate.schemas.experiment import Experiment
from quorate.schemas.input_parsing import parse_input


def with_defaults(plan: Plan) -> dict[str, Any]:
    """The experiment as a document that has every key and every parameter with the value in force."""
    experiment = plan.experiment
    spelled_out = with_params(experiment, lambda plugin, choice, _: _params(plugin, choice, experiment))
    document: dict[str, Any] = _plain(spelled_out, experiment)
    params, recipe = document["method"]["params"], getattr(plan.method, "recipe", None)
    # from a preset
    params |= {name: _plain(getattr(recipe, name, None), experiment) for name in params if params[name] is None}
    if "weight" in params and not plan.uses_weights:  # a value from a preset would be refused
        params["weight"] = getattr(plan.method.params, "weight", None)
    if plan.penalty_unit:
        params["penalty_unit"] = plan.penalty_unit
    return document


def _params(plugin: type[Any], choice: Choice, experiment: Experiment) -> dict[str, Any]:
    return dict(_plain(parse_input(plugin.Params, choice.params, lambda _: None), experiment))


def _steps_in_force(params: AutoSteps, experiment: Experiment) -> dict[str, object]:
    is_automatic, adapter = params.is_automatic(experiment), getattr(params, "adapter", None)
    has_bottleneck = experiment.model.standardise and isinstance(adapter, Choice) and adapter.name == "gate"
    chosen = bottleneck_recipe(params) if is_automatic and has_bottleneck and isinstance(params, Recipe) else {}
    return protection_of(experiment).tuned_params(chosen) | {"auto_steps": is_automatic}


def _plain(value: Any, experiment: Experiment, key: str = "") -> Any:
    """A value for YAML. Unlike `model_dump`, it spells out adapters, automatic steps and the data."""
    if isinstance(value, Choice) and key == "adapter" and value.name in plugins.names(FAMILIES[key]):
        adapter = plugins.plugin_class(FAMILIES[key], value.name)
        return {"name": value.name, "params": _params(adapter, value, experiment)}
    if isinstance(value, AutoSteps):
        value = dict(value) | _steps_in_force(value, experiment)
    if isinstance(value, BaseModel | dict):
        return {name: _plain(inner, experiment, name) for name, inner in dict(value).items() if name != "legacy"}
    if isinstance(value, list | tuple):
        return [_plain(inner, experiment) for inner in value]
    return to_jsonable_python(value, fallback=str)
