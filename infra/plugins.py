"""Finds and loads plugins. A plugin is the one class with `Params` in a file, and the file's stem is its name.

There is no registry. `package.module:Class` names a class outside of Quorate.
"""

import ast
import importlib
import importlib.util
import os
import sys
import traceback
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pydantic import ValidationError
from pydantic_core import PydanticSerializationError

from quorate.schemas.advice import Flag, advise
from quorate.schemas.base import Choice
from quorate.schemas.errors import PluginError, QuorateError
from quorate.schemas.input_parsing import Location, Spelling, parse_input
from quorate.schemas.migrations.plugins import module_today
from quorate.schemas.validation_errors import error_text, main_error, shorten, suggestion, types_in

Where = Callable[[Location], str]
"""Returns the start of a message with the line of a parameter."""


def names(package: str) -> tuple[str, ...]:
    """The names of a family's plugins, from its folder. Does not import them."""
    return tuple(_files(package))


def load(package: str, choice: Choice, *, allowed: Collection[str] | None = None) -> Any:
    """Create the plugin that `choice` names, with its validated params.

    package: the family, e.g. `quorate.learning.methods`. allowed: which classes from outside of Quorate
    (`module:Class`) may be loaded, and what else a plugin may use (`needs_consent`); None allows all.
    Raises PluginError.
    """
    plugin = plugin_class(package, choice.name, allowed=allowed)
    try:
        created = plugin(plugin.Params(**choice.params))
    except ValidationError as e:
        raise PluginError(f"{choice.name}: {error_text(e, plugin.Params)}") from None
    except QuorateError:
        raise
    except Exception as e:  # a plugin from outside may raise anything
        raise PluginError(f"cannot create {choice.name}: {described(e, [choice.name])}") from e
    for name in getattr(created, "needs_consent", ()):
        if allowed is not None and name not in allowed:
            action, key = ("sends images to", "endpoints") if "://" in name else ("loads", "plugins")
            hint = advise(
                "if you trust it, list it under `{}:` in site.yaml, or pass it to the command with {}",
                key,
                Flag("plugin"),
            )
            raise PluginError(f"{choice.name} {action} {name[:300]!r} and has no consent for that here", hint=hint)
    return created


def with_defaults(plugin: Any, family: type[Any]) -> Any:
    """The plugin, with the defaults of its family's base class for what it lacks: it need not inherit from that."""
    lacks = {
        name: default
        for name, default in vars(family).items()
        if not (name.startswith("_") or getattr(default, "__isabstractmethod__", False) or _has(plugin, name))
    }
    if lacks:  # they become those of its class, because the plugin itself may be frozen or have slots
        own = type(plugin)
        object.__setattr__(plugin, "__class__", type(own.__name__, (own,), {"__slots__": (), **lacks}))
    return plugin


def _has(plugin: Any, name: str) -> bool:
    """Whether the plugin has this attribute. Does not compute a property of its class, which may load a model."""
    return hasattr(type(plugin), name) or hasattr(plugin, name)


def plugin_class(package: str, name: str, *, allowed: Collection[str] | None = None) -> type[Any]:
    """The class of a plugin. Raises PluginError for an unknown name, or if the module does not hold exactly one."""
    if ":" in name:
        return _dotted(name, allowed)
    if name not in _files(package):
        hint = suggestion(name, names(package))
        raise PluginError(f"no {package.rpartition('.')[2]} plugin {shorten(name)!r}", hint=hint)
    module = importlib.import_module(f"{package}.{name}")
    classes = [v for v in vars(module).values() if isinstance(v, type) and v.__module__ == module.__name__]
    plugins = [c for c in classes if "Params" in vars(c)]
    if len(plugins) != 1:
        raise PluginError(f"{package}.{name} has {len(plugins)} classes with Params instead of one")
    return plugins[0]


def is_outside(name: str) -> bool:
    """Whether a name with a colon begins with a module of this machine. Imports nothing."""
    package = name.partition(":")[0].partition(".")[0]
    return ":" in name and package.isidentifier() and bool(package in sys.modules or importlib.util.find_spec(package))


def place_in(error: BaseException, plugins: Collection[str]) -> str:
    """The last file and line of these plugins' modules that an error has passed; empty if there is none."""
    modules = {name.partition(":")[0] for name in plugins}
    frames = traceback.walk_tb(error.__traceback__)
    own = [(frame, line) for frame, line in frames if frame.f_globals.get("__name__") in modules]
    return f"{os.path.basename(own[-1][0].f_code.co_filename)}, line {own[-1][1]}" if own else ""


def described(error: BaseException, plugins: Collection[str]) -> str:
    """The kind and the message of an error, with its `place_in` these plugins."""
    place = place_in(error, plugins)
    return f"{type(error).__name__}: {error}" + (f" (in {place})" if place else "")


def path_fields(plugin: type[Any]) -> list[str]:
    """The names of a plugin's parameters that are paths."""
    return [name for name, field in plugin.Params.model_fields.items() if Path in types_in(field.annotation)]


def typed_params(
    plugin: type[Any],
    name: str,
    params: Mapping[str, Any],
    written: Spelling = lambda _: None,
    where: Where = lambda _: "",
) -> dict[str, Any]:
    """The given parameters with the types that the plugin expects, e.g. 0.001 for the text 1e-3.

    written, where: how a parameter is spelled in its document, and in which line. Raises PluginError.
    """
    try:
        parsed = parse_input(plugin.Params, params, written)
        typed: dict[str, Any] = parsed.model_dump(mode="json", exclude_unset=True)
        return typed if plugin.Params(**typed).model_dump() == parsed.model_dump() else dict(params)
    except ValidationError as e:
        at = where(main_error(e)["loc"])
        raise PluginError(f"{at}{name}: {error_text(e, plugin.Params, shown=True)}") from None
    except PydanticSerializationError:  # a plugin from outside may have parameters that JSON cannot hold
        return dict(params)


def absolute_paths(plugin: type[Any], params: Mapping[str, Any], folder: Path) -> dict[str, Any]:
    """The parameters with absolute paths. Relative ones start at the folder, `~` is expanded. Raises PluginError."""
    changed = {n: params[n] for n in path_fields(plugin) if isinstance(params.get(n), str)}
    try:
        paths = {n: str(folder / Path(text).expanduser()) for n, text in changed.items()}
    except RuntimeError as e:  # no such user
        raise PluginError(f"{', '.join(changed)}: {e}") from None
    for name, path in paths.items():
        if path.encode(errors="replace") != path.encode(errors="surrogatepass"):
            hint = "rename the folder, whose name comes from a system with another encoding"
            raise PluginError(f"{name}: {path} is not valid UTF-8, so an experiment cannot hold it", hint=hint)
    return {**params, **paths}


@dataclass(frozen=True)
class About:
    """The documentation of a plugin. text: its docstring; summary: the first line. facts: its literal attributes."""

    name: str
    summary: str
    text: str
    facts: dict[str, Any]


def about(package: str, only: str | None = None) -> Iterator[About]:
    """The documentation of each plugin of a family, or only of the named one, read without importing it."""
    for name, path in _files(package).items():
        if only not in (None, name):
            continue
        tree = ast.parse(Path(path).read_text(encoding="utf-8"))
        for node in tree.body:
            if isinstance(node, ast.ClassDef) and "Params" in [getattr(inner, "name", "") for inner in node.body]:
                text = ast.get_docstring(node) or ""
                yield About(name, text.partition("\n")[0], text, dict(_literals(node)))


def _literals(node: ast.ClassDef) -> Iterator[tuple[str, Any]]:
    for item in node.body:
        target = item.targets[0] if isinstance(item, ast.Assign) else getattr(item, "target", None)
        value = getattr(item, "value", None)
        if isinstance(target, ast.Name) and isinstance(value, ast.expr):
            try:
                yield target.id, ast.literal_eval(value)
            except ValueError:
                continue


def _files(family: str) -> dict[str, str]:
    """The file of each plugin."""
    spec = importlib.util.find_spec(family)
    folders = spec.submodule_search_locations or () if spec else ()
    return {
        file.removesuffix(".py"): os.path.join(folder, file)
        for folder in folders
        for file in sorted(_plugin_files(folder))
    }


def _plugin_files(folder: str) -> list[str]:
    """The names of the plugin files in a folder. Path and glob are too slow, because every task loads plugins."""
    try:
        return [file for file in os.listdir(folder) if file.endswith(".py") and file[0] not in "_."]
    except OSError:
        return []


def _dotted(name: str, allowed: Collection[str] | None) -> type[Any]:
    if allowed is not None and name not in allowed:
        raise PluginError(f"{shorten(name)!r} may not be loaded here", hint="list it under `plugins:` in site.yaml")
    module, _, attribute = name.partition(":")
    try:
        plugin = getattr(importlib.import_module(module_today(module)), attribute)
    except Exception as e:  # the module may be missing or invalid, or raise anything while it is imported
        if place_in(e, [name]) or not isinstance(e, ImportError | AttributeError):
            raise PluginError(f"cannot load {shorten(name)!r}: {described(e, [name])}") from e
        hint = "Python searches the folders in PYTHONPATH; `.` is the current one"
        if module == "__main__" or "." in attribute:
            hint = "only its own program knows a class of a script, a notebook or a function; move it into a module"
        raise PluginError(f"cannot load {shorten(name)!r}: {e}", hint=hint) from e
    if not (isinstance(plugin, type) and hasattr(plugin, "Params")):
        raise PluginError(f"{shorten(name)!r} is not a plugin: it must be a class with Params")
    return plugin
