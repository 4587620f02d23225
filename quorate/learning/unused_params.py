"""Words the warnings on parameters that have no effect in an experiment.

A plugin yields them from `param_warnings`. Each begins with the parameter's name, and callers put its path before that.
tests/contracts/test_parameters.py fails if a parameter neither changes the result nor gets such a warning.
"""

from collections.abc import Iterable, Iterator

from pydantic import BaseModel


def is_changed(params: BaseModel, name: str) -> bool:
    """Whether the parameter exists and differs from its default. A file may spell out all defaults."""
    field = type(params).model_fields.get(name)
    return field is not None and getattr(params, name) != field.default


def unused(params: BaseModel, *names: str, because: str) -> Iterator[str]:
    """A warning for each of these parameters that differs from its default."""
    for name in names:
        if is_changed(params, name):
            yield f"{name} has no effect, because {because}"


def under(path: str, warnings: Iterable[str]) -> Iterator[str]:
    """The warnings, with the path before each name."""
    return (f"{path}.{warning}" for warning in warnings)
