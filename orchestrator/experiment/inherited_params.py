"""With `start_from`, the unset parameters of the model follow the earlier run. Those of the training do not."""

from collections.abc import Iterable, Mapping
from typing import Any

from pydantic import ValidationError

from quorate.learning.model_design import designs, of_adapter, params_of
from quorate.schemas.base import Choice, Frozen
from quorate.schemas.errors import PluginError
from quorate.schemas.method_profile import profile_of
from quorate.schemas.presets import has_narrow_preset

NOT_INHERITED = ("precision", "black_box")
"""The first suits a machine. The second names code or a URL, which a file must not choose."""


def inheriting(method: Choice, earlier: Choice) -> Choice:
    """The method with those of the earlier values that differ from its defaults, if they suit its other parameters."""
    if ":" in earlier.name and earlier.name != method.name:  # a name in a file must not import code
        return method
    try:
        params = method.params | _inherited(method, earlier)
        completed = Choice(name=method.name, params=params)
        designs(completed)
    except PluginError, ValidationError:  # the plan reports a wrong method, and the run one that does not fit
        return method
    return completed


def _inherited(method: Choice, earlier: Choice) -> dict[str, Any]:
    now, before = params_of(method), params_of(earlier)
    found = _adapter(now, before)
    if method.name != earlier.name:
        return found
    keys = ("preset", "hidden") if has_narrow_preset(earlier.params) else profile_of(method.name).model_params or ()
    found |= _unset(keys, method.params, dict(now), earlier.params)
    if "adapters" in method.params and ":" not in method.name:
        ours, theirs = dict(now)["adapters"], dict(before)["adapters"]
        found["adapters"] = {
            name: written | _adapter(ours[name], theirs.get(name))
            for name, written in method.params["adapters"].items()
        }
    return found


def _adapter(now: Frozen, before: Frozen | None) -> dict[str, Any]:
    """The parameter `adapter`, if it inherits anything. An unset one becomes the earlier one."""
    ours, theirs = getattr(now, "adapter", None), getattr(before, "adapter", None)
    if not (isinstance(ours, Choice) and isinstance(theirs, Choice)):
        return {}
    is_open = ours.name == "linear" or type(now) is type(before)  # another default is the point of its method
    if ours.name != theirs.name and ("adapter" in now.model_fields_set or not is_open):
        return {}
    named = ours if ours.name == theirs.name else Choice(name=theirs.name)
    values, earlier = of_adapter(named).params, of_adapter(theirs).params
    more = {key: theirs.params[key] for key in _unset(theirs.params, named.params, values, earlier)}
    return {"adapter": {"name": named.name, "params": named.params | more}} if more or named != ours else {}


def _unset(
    keys: Iterable[str], written: Mapping[str, Any], now: Mapping[str, Any], before: Mapping[str, Any]
) -> dict[str, Any]:
    """The earlier values of those keys that are not written, and would now have another value."""
    free = (key for key in keys if key in before and key not in (*written, *NOT_INHERITED))
    return {key: before[key] for key in free if before[key] != now.get(key)}
