"""The design of a method's model: the parameters that give its tensors their meaning. The others only steer training.

A coordinator has no backbone, so it cannot try two models out. It compares their designs.
"""

from dataclasses import dataclass, field
from typing import Any

from quorate.infra.plugins import load, plugin_class
from quorate.learning.training import Recipe
from quorate.schemas.base import Choice, Frozen
from quorate.schemas.messages import ALL
from quorate.schemas.method_profile import profile_of

METHODS, ADAPTERS = "quorate.learning.methods", "quorate.learning.adapters"

LINEAR = "adapter linear"


@dataclass(frozen=True)
class Design:
    """kind: the adapter or the method, in words. params: with their defaults."""

    kind: str
    params: dict[str, Any] = field(default_factory=dict)

    @property
    def reads_texts(self) -> bool:
        """Whether the trained model may still depend on the prompts and the names of the classes."""
        return self.kind != LINEAR


def params_of(method: Choice) -> Frozen:
    """The validated parameters. It imports a method from outside. Raises PluginError, ValidationError."""
    params: Frozen = plugin_class(METHODS, method.name).Params(**method.params)
    return params


def designs(method: Choice) -> dict[str, Design]:
    """The design of each variant that has its own, and under ALL that of the others. Raises PluginError."""
    params = params_of(method)
    if ":" in method.name or not (variants := getattr(params, "adapters", None)):
        return {ALL: _of_method(method.name, params)}
    named = {name: of_adapter(variant.adapter) for name, variant in variants.items()}
    return {ALL: named[min(named)]} | named


def of_adapter(adapter: Choice) -> Design:
    """All parameters of an adapter count. Raises PluginError."""
    params = getattr(load(ADAPTERS, adapter), "params", None)
    return Design(f"adapter {adapter.name}", adapter.params if params is None else _values(params))


def _of_method(name: str, params: Frozen) -> Design:
    """Unless the method names the parameters of its model, all count but those of the recipe."""
    values, profile = _values(params), profile_of(name)
    if profile.has_narrow_gate and values["preset"] == "narrow":
        return Design("the narrow gate")
    if profile.adapter:
        return Design(f"adapter {profile.adapter}")
    if ":" not in name and isinstance(adapter := getattr(params, "adapter", None), Choice):
        return of_adapter(adapter)
    others = [key for key in values if key not in Recipe.model_fields]
    keys = others if profile.model_params is None else profile.model_params
    return Design(f"method {name}", {key: values[key] for key in keys})


def _values(params: Frozen) -> dict[str, Any]:
    """Also those that a dump leaves out."""
    return dict(params) | params.model_dump()
