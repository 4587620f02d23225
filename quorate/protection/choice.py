"""Finds the protection of a run among the files in `kinds`."""

import importlib
import pkgutil
from functools import cache

from quorate.protection import kinds
from quorate.protection.base import Protection
from quorate.schemas.experiment import Experiment


def protection_of(experiment: Experiment) -> Protection:
    """Return the protection that an experiment asks for. If a kind and its subclass both apply, the subclass wins."""
    applying = [kind for kind in _kinds(tuple(kinds.__path__)) if kind.applies(experiment)]
    return max(applying, key=lambda kind: len(kind.__mro__))(experiment)


@cache
def _kinds(folders: tuple[str, ...]) -> list[type[Protection]]:
    modules = [importlib.import_module(f"{kinds.__name__}.{file.name}") for file in pkgutil.iter_modules(folders)]
    own = [found for module in modules for found in vars(module).values() if _is_defined_in(found, module.__name__)]
    return [found for found in own if issubclass(found, Protection)]


def _is_defined_in(found: object, module: str) -> bool:
    return isinstance(found, type) and found.__module__ == module
