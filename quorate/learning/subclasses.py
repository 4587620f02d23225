"""Tells what a method from outside has changed of the bundled class that it inherits from."""

from quorate.learning.method import Method

SERVER_HOOKS = frozenset({"__init__", "form", "fold", "merge", "implausible", "model_change", "param_warnings"})
"""The hooks that see neither features nor a model at work."""


def bundled_base(method: Method) -> type[Method]:
    """Return the nearest of its classes that comes with Quorate."""
    methods = (kind for kind in type(method).__mro__ if issubclass(kind, Method))
    return next(kind for kind in methods if kind.__module__.startswith("quorate."))


def replaced_hooks(method: Method) -> set[str]:
    """Return the names of the functions of that class which the method has replaced, in a class or on the object."""
    base = bundled_base(method)
    classes = [kind for kind in type(method).__mro__ if kind not in base.__mro__]
    return {name for scope in (method, *classes) for name in vars(scope) if _is_function(base, name)}


def _is_function(kind: type, name: str) -> bool:
    found = getattr(kind, name, None)
    return callable(found) and not isinstance(found, type)
