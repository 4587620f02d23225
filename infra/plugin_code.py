"""A digest of a plugin's code, which tells the runs of an edited plugin apart.

It covers the code that this process has loaded, because a file may have changed since its import, and a notebook has
none. It follows the class to the bases, functions and values that it names, but not into installed libraries. So
comments and the rest of a script do not count. Nor do the files that a plugin reads, or imports inside a function.
Another version of Python compiles to other code.
"""

import functools
import inspect
import os
import sys
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import is_dataclass
from types import CodeType, FunctionType, ModuleType
from typing import Any

from pydantic import BaseModel

from quorate.schemas.base import digest

_INSTALLED = {"site-packages", "dist-packages"}

_collectors: dict[int, object] = {}
"""The lists, dicts and sets that were empty when they were first seen. They are a plugin's caches and logs."""


def code_digest(plugin: type[Any]) -> str:
    """Return 12 hexadecimal digits, which are the same in every process that loads the same code."""
    return digest(repr(_Outline(plugin.__module__).of(plugin)).encode(errors="backslashreplace"))[:12]


class _Outline:
    """Turns code and values into nested lists of plain values."""

    def __init__(self, module: str) -> None:
        self._package = module.partition(".")[0]
        self._seen: dict[int, object] = {}

    def of(self, value: Any) -> object:
        if isinstance(value, str | bytes | int | float | complex | os.PathLike | None):
            return value
        if isinstance(value, tuple):
            return list(map(self.of, value))
        if id(value) in self._seen:
            return "again"
        self._seen[id(value)] = value  # keeps its id from being used again
        if isinstance(value, list | dict | set | frozenset):
            return self._of_collection(value)
        return [_name(value), *map(self.of, self._parts(value))]

    def _of_collection(self, value: Any) -> object:
        if not value or id(value) in _collectors:
            _collectors[id(value)] = value
            return []
        if isinstance(value, set | frozenset):  # their order differs between processes
            return sorted(repr(self.of(item)) for item in value)
        return list(map(self.of, value.items() if isinstance(value, dict) else value))

    def _parts(self, value: Any) -> Iterable[object]:
        match value:
            case CodeType():
                return value.co_code, value.co_names, value.co_consts
            case FunctionType() if self._is_own(value.__globals__.get("__name__", "")):
                return _of_function(value)
            case type() if self._is_own(value.__module__):
                return *value.__bases__, *_members(vars(value)), *_defaults(value)
            case ModuleType() if self._is_own(value.__name__):
                return _members(vars(value))
            case type() | ModuleType():
                return ()
        return self._of_object(value)

    def _of_object(self, value: Any) -> Iterable[object]:
        if isinstance(value, functools.partial):
            return value.func, value.args, *value.keywords.items()
        if isinstance(value, property | functools.cached_property):
            return (value.fget if isinstance(value, property) else value.func,)
        if inspect.getattr_static(value, "__wrapped__", None) is not None:  # decorated, or a static or class method
            return (value.__wrapped__,)
        if is_dataclass(value) or isinstance(value, BaseModel) or self._is_own(type(value).__module__):
            return type(value), *_members(getattr(value, "__dict__", {}))
        return (value.tolist(),) if hasattr(type(value), "tolist") else ()  # arrays and tensors

    def _is_own(self, module: str) -> bool:
        package = str(module).partition(".")[0]
        if package == "quorate" or package in sys.stdlib_module_names - {"__main__"}:
            return False
        file = getattr(sys.modules.get(module), "__file__", None) or ""
        return package == self._package or _INSTALLED.isdisjoint(file.split(os.sep))


def _name(value: object) -> str:
    return value.__name__ if isinstance(value, type | FunctionType | ModuleType) else type(value).__name__


def _of_function(function: FunctionType) -> Iterator[object]:
    yield from (function.__code__, function.__defaults__, *(function.__kwdefaults__ or {}).items())
    for cell in function.__closure__ or ():
        try:
            yield cell.cell_contents
        except ValueError:  # not assigned yet
            continue
    yield from (function.__globals__[name] for name in _names_in(function.__code__) if name in function.__globals__)


def _names_in(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for inner in code.co_consts:
        yield from _names_in(inner) if isinstance(inner, CodeType) else ()


def _members(namespace: Mapping[str, object]) -> list[tuple[str, object]]:
    """Without what Python and pydantic note under special names, such as the first line of a class."""
    return [
        (name, value)
        for name, value in namespace.items()
        if not name.startswith("__") or (isinstance(value, FunctionType) and not name.startswith("__annotate"))
    ]


def _defaults(kind: type[Any]) -> list[tuple[str, object]]:
    """Pydantic takes the defaults of `Params` out of the class."""
    fields = kind.model_fields if issubclass(kind, BaseModel) else {}
    return [(name, field.default_factory or field.default) for name, field in fields.items()]
