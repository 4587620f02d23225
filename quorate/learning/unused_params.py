"""Words the warnings on parameters that have no effect in an experiment.

A plugin yields them from `param_warnings`. Each begins with the parameter's name, and callers put its path before that.
tests/contracts/test_parameters.py fails if a parameter neither changes the result nor gets such a warning.
"""

from collections.abc import Iterable, Iterator

from pydantic import BaseModel

from quorate.schemas.no_effect import NoEffect


def is_changed(params: BaseModel, name: str) -> bool:
    """Whether the parameter exists and differs from its default. A file may spell out all defaults."""
    field = type(params).model_fields.get(name)
    return field is not None and getattr(params, name) != field.default


def unused(params: BaseModel, *names: str, because: str) -> Iterator[str]:
    """A warning for each of these parameters that differs from its default."""
    for name in names:
        if is_changed(params, name):
            yield NoEffect(f"{name} has no effect, because {because}")


def unused_auto_steps(params: BaseModel, because: str) -> Iterator[str]:
    """The same for `auto_steps`, unless all parameters are spelled out: `check --verbose` always gives it a value."""
    if params.model_fields_set != set(type(params).model_fields):
        yield from unused(params, "auto_steps", because=because)


def is_bundled(plugin: object) -> bool:
    """Whether the plugin's own class comes with Quorate."""
    return type(plugin).__module__.startswith("quorate.")


def own_warnings(plugin: object, hook: str, about: object) -> Iterable[str]:
    """The warnings of this hook. A subclass from outside inherits none, because it may use parameters differently."""
    is_own = is_bundled(plugin) or hook in vars(type(plugin))
    return getattr(plugin, hook)(about) if is_own else ()


def under(path: str, warnings: Iterable[str]) -> Iterator[str]:
    """The warnings, with the path before each name."""
    return (type(warning)(f"{path}.{warning}") for warning in warnings)
