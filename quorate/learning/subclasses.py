"""Tells what a method from outside has changed of the bundled class that it inherits from."""

from quorate.learning.method import Method

SERVER_HOOKS = frozenset({"form", "fold", "merge", "implausible", "model_change", "param_warnings"})
"""The hooks that see neither features nor a model at work."""

SPECIAL_HOOKS = frozenset({"__init__", "__new__", "__getattribute__"})
"""Those of Python's special methods that can replace a part of a method, such as its adapter."""


def bundled_base(method: Method) -> type[Method]:
    """Return the nearest of its classes that comes with Quorate."""
    methods = (kind for kind in type(method).__mro__ if issubclass(kind, Method))
    return next(kind for kind in methods if kind.__module__.startswith("quorate."))


def replaced_hooks(method: Method) -> set[str]:
    """Return the names of the functions of that class which the method has replaced, in a class or on the object."""
    base = bundled_base(method)
    classes = [kind for kind in type(method).__mro__ if kind not in base.__mro__]
    names = {name for scope in (method, *classes) for name in vars(scope)}
    return {name for name in names if _is_function(base, name) and (name in SPECIAL_HOOKS or not name.startswith("__"))}


def _is_function(kind: type, name: str) -> bool:
    found = getattr(kind, name, None)
    return callable(found) and not isinstance(found, type)
