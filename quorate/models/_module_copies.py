"""Copies of a module with some other parts. They share all weights with the original, which stays as it is."""

import copy
from collections.abc import Callable, Mapping
from functools import partial

from torch import nn


def replaced(module: nn.Module, parts: Mapping[str, nn.Module]) -> nn.Module:
    """A copy of a module with other submodules, by their full names."""
    for name, part in parts.items():
        first, _, rest = name.partition(".")
        child = replaced(module.get_submodule(first), {rest: part}) if rest else part
        module = copy.copy(module)
        module._modules = module._modules | {first: child}
    return module


def with_forward(module: nn.Module, kind: type[nn.Module], forward: Callable[..., object]) -> nn.Module:
    """A copy in which each layer of exactly this type calls `forward` with the original layer and its arguments."""
    children = {
        name: with_forward(child, kind, forward) for name, child in module._modules.items() if child is not None
    }
    changed = copy.copy(module)
    changed._modules = {**module._modules, **children}
    if type(module) is kind:
        changed.forward = partial(forward, module)
    return changed
