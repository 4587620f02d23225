"""Spells advice for callers in Python, who have arguments in place of flags, and functions in place of commands."""

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from quorate.schemas.advice import Advice, Flag, Surface, called_from, caller, render
from quorate.schemas.errors import QuorateError

ARGUMENTS = {"column": "columns", "role": "roles", "share": "shares", "data": "site", "text": "texts"}
"""The arguments that are not called like their flags."""
SWITCHES = {"best", "keep-shares", "onnx", "single-output", "verbose"}
NOUNS = {"epsilon", "method", "name", "public"}
"""Without a value, these are words of the sentence, as in "choose another name"."""
OF_LOAD = {"best", "client", "error-rate", "group", "owner", "plugin", "variant", "version", "weights"}
READING = {"column", "drop", "encoding", "exclude", "keep", "layout", "match", "rename", "role", "root", "unknown"}
FUNCTIONS = {
    "adapt": {*READING, *OF_LOAD, "to"},
    "check": {"verbose"},
    "evaluate": {*READING, *OF_LOAD, "against"},
    "init": READING,
}
"""The commands that are functions, with the flags that these can express."""
METHODS = {"export": {"to"}, "predict": {"text"}, "report": {"html", "verbose"}, "search": set[str]()}
"""The same for methods of a loaded model."""


class Python(Surface):
    """The functions of `import quorate`. A command that has no function stays a command."""

    between_flags = ", "

    def flag(self, name: str, value: object) -> str:
        """Spell a flag as an argument."""
        argument = _argument(name, value)
        return f"quorate.load(..., {argument})" if name in OF_LOAD else argument

    def command(self, name: str, arguments: tuple[object, ...]) -> str:
        """Spell a command as a call."""
        flags = _flags(arguments)
        words = [
            render(word, self) if isinstance(word, Advice) else str(word)
            for word in arguments
            if not isinstance(word, Flag)
        ]
        if name == "run" and (run := flags.get("resume") or flags.get("name")):
            return f"the same call with name={run!r}"
        if name in METHODS and words and flags.keys() <= METHODS[name] | OF_LOAD:
            return _method_call(name, words, flags)
        is_at_site = "site.yaml" in words
        if name in FUNCTIONS and flags.keys() <= FUNCTIONS[name] and not is_at_site:
            return _function_call(name, words, flags)
        return super().command(name, arguments)

    def choose(self, terminal: str, python: str, datasets: str) -> str:
        """Pick the wording for Python."""
        return python


class Datasets(Python):
    """`quorate.train`, whose caller has items, and has never seen the files and the table of their copy."""

    def __init__(self) -> None:
        self._items: dict[str, str] = {}
        self._folders: list[str] = []
        self._table = ""

    def learn(self, table: Path, items: Mapping[str, str]) -> None:
        """Take note of a copy. items: such as "item 3 of owner 'north'", by the paths in the table."""
        folder = table.parent
        paths = (str(folder), str(folder).removeprefix(f"{os.getcwd()}{os.sep}"), folder.name)
        self._folders += [f"{path}/" for path in paths]
        self._table = table.name
        self._items.update(items)

    def choose(self, terminal: str, python: str, datasets: str) -> str:
        """Pick the wording for datasets."""
        return datasets

    def stored(self, text: str) -> str:
        """Name the items in a text of the readers or the workers, which know only the files of the copy."""
        if not self._table:
            return text
        folder = "|".join(map(re.escape, self._folders))
        text = re.sub(rf"(?:{folder})?([\w.-]+/\w\w/[\w-]+\.\w+)", lambda path: self._items.get(path[1], path[0]), text)
        return re.sub(rf"(?:{folder})?{re.escape(self._table)}(: row \d+)?", "the data", text)


def _flags(arguments: tuple[object, ...]) -> dict[str, Any]:
    """The values of the flags by their names. A repeated flag has a list."""
    values: dict[str, list[object]] = {}
    for name, value in (word.parts for word in arguments if isinstance(word, Flag)):
        values.setdefault(name, []).append(value)
    return {name: own[0] if len(own) == 1 else own for name, own in values.items()}


def _function_call(name: str, words: list[str], flags: Mapping[str, Any]) -> str:
    given = [*map(repr, words)] or ["..."]
    if words and flags.keys() & OF_LOAD:
        given[0] = _loaded(words[0], flags)
    given += [_argument(flag, value) for flag, value in flags.items() if flag not in OF_LOAD | {"verbose"}]
    return f"quorate.{name}({', '.join(given)})"


def _method_call(name: str, words: list[str], flags: Mapping[str, Any]) -> str:
    model, *rest = words
    given = [*map(repr, rest)]
    if name == "search":
        return f"{_loaded(model, flags)}.archive({given[0]}).search({given[1]})"
    given += [repr(str(flags["to"]))] if "to" in flags else []
    given += [_argument("text", flags["text"])] if "text" in flags else []
    return f"{_loaded(model, flags)}.{name}({', '.join(given)})"


def _loaded(model: str, flags: Mapping[str, Any]) -> str:
    given = [_argument(flag, value) for flag, value in flags.items() if flag in OF_LOAD]
    return f"quorate.load({', '.join([repr(model), *given])})"


def _argument(flag: str, value: object) -> str:
    name = ARGUMENTS.get(flag, flag.replace("-", "_"))
    if flag == "set" and isinstance(value, Mapping):
        return ", ".join(_change(path, own) for path, own in value.items())
    if value is None:
        return name if flag in NOUNS else f"{name}={'True' if flag in SWITCHES else ''}"
    if flag == "plugin":
        return f"plugins={value if isinstance(value, list) else [value]!r}"
    return f"{name}={_literal(value)!r}"


def _change(path: str, value: object) -> str:
    """`rounds.versions` becomes `rounds={'versions': value}`."""
    name, *keys = path.split(".")
    for key in reversed(keys):
        value = {key: value}
    return f"{name}={value!r}"


def _literal(value: object) -> object:
    if isinstance(value, Mapping):
        return {key: _literal(own) for key, own in value.items()}
    if isinstance(value, list | tuple):
        return _literal(value[0]) if len(value) == 1 else [*map(_literal, value)] or None
    return value if isinstance(value, int | float | None) else str(value)


@contextmanager
def python_hints(kind: type[Python] = Python) -> Iterator[None]:
    """Spell for Python what the block prints, and the error that it raises. `run` within `train` keeps its surface."""
    if isinstance(caller(), kind):
        yield
        return
    surface = kind()
    with called_from(surface):
        try:
            yield
        except QuorateError as error:
            for own in (error, *getattr(error, "others", ())):
                own.message = render(own.message, surface)
                own.hint = render(own.hint, surface)
                own.args = (own.message,)
            raise


def name_items(table: Path, items: Mapping[str, str]) -> None:
    """Let `train` name its items from now on, in place of the files of their copy. See `Datasets.learn`."""
    if isinstance(surface := caller(), Datasets):
        surface.learn(table, items)
