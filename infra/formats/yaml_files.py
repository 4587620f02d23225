"""Reads YAML that people write: experiments, site.yaml, values of `--set`. All YAML is read here.

Scalars are those of YAML 1.2: `no` is a word, `010` is ten, `1e-3` is a number. Bytes, values and depth are limited, so
that no document takes much time, memory or recursion.
"""

import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path
from typing import Any, BinaryIO, cast

import yaml

from quorate.infra.disk.files import without_waiting
from quorate.infra.formats.text_encoding import Decoded, decode, text_before
from quorate.schemas.errors import ConfigError
from quorate.schemas.input_parsing import Location, Spelling

LARGEST = 1_000_000
"""Bytes of the largest document. People write a page of text."""

MOST = 20_000
"""Values in a document at most, keys included."""

DEEPEST = 32
"""The deepest nesting of mappings and lists."""

LONGEST = 100
"""Characters of the longest whole number. Parsing takes quadratic time."""


class Document:
    """The values in a file or a dict, the changes to them, and where and how each is written.

    changed_by: what messages call a change: `--set`, or `the argument` of a function.
    """

    def __init__(self, source: Path | Mapping[str, Any], changed_by: str = "--set") -> None:
        """Read the file, or take the dict. Raises ConfigError if a file contains no mapping."""
        self.changed_by = changed_by
        self._file: yaml.Node | None = None
        self._set: dict[tuple[str, ...], yaml.Node | None] = {}
        if isinstance(source, Mapping):
            self.name, self.values = "experiment", dict(source)
            return
        self.name = str(source)
        values, self._file = parse(decode_file(source, read_bytes(source)).text, self.name)
        if not isinstance(values, dict):
            raise ConfigError(f"{source} has no settings", hint="a mapping such as `name: demo` is needed")
        self.values = values

    def set(self, path: str, text: str) -> None:
        """Set the value at a dotted path to that of a YAML text. Raises ConfigError."""
        value, node = parse(text, f"{self.changed_by} {path}: {text[:80]!r}")
        if "#" in text and (node is None or (isinstance(value, str) and cast(yaml.ScalarNode, node).style is None)):
            value = text.strip()  # `Set #2` is a name, not `Set` with a comment
        self._put(tuple(path.split(".")), value, node)

    def change(self, values: Mapping[str, Any]) -> None:
        """Change values. A dict changes the keys that it has; one with a `name` replaces the whole value."""
        for keys, value in _leaves(values):
            self._put(keys, value, None)

    def changed(self) -> list[str]:
        """The dotted paths of all changes."""
        return [".".join(keys) for keys in self._set]

    def _put(self, keys: tuple[str, ...], value: object, node: yaml.Node | None) -> None:
        *parents, last = keys
        inner = self.values
        for parent in parents:
            inner[parent] = _written_out(parent, inner.get(parent))
            inner = inner[parent]
            if not isinstance(inner, dict):
                raise ConfigError(f"{self.changed_by} {'.'.join(keys)}: {parent} has no keys")
        inner[last] = value
        self._set = {at: n for at, n in self._set.items() if at[: len(keys)] != keys}
        self._set[keys] = node

    def written(self, location: Location) -> str | None:
        """The text of a scalar value, if it is there."""
        _, node = self._find(location)
        return node.value if isinstance(node, yaml.ScalarNode) else None

    def place(self, location: Location) -> str:
        """Where a value is written: the file and line, or the `--set`."""
        own, node = self._find(location)
        if own:
            return f"{self.changed_by} {'.'.join(own)}"
        within = [".".join(at) for at in self._set if at[: len(location)] == location]
        changed = f" with {self.changed_by} {', '.join(within)}" if within else ""
        return f"{self.name}{changed}" + (
            f": line {node.start_mark.line + 1}" if node and node is not self._file else ""
        )

    def below(self, *at: int | str) -> tuple[Spelling, Callable[[Location], str]]:
        """Two functions for the values below a location: how each is written, and where, as a message begins."""
        return lambda inner: self.written((*at, *inner)), lambda inner: f"{self.place((*at, *inner))}: "

    def _find(self, location: Location) -> tuple[tuple[str, ...], yaml.Node | None]:
        """The path of the `--set` that a value is from, () for the file; and its node, or the nearest one around it."""
        own = max((at for at in self._set if at == location[: len(at)]), key=len, default=())
        node = self._set[own] if own else self._file
        for part in location[len(own) :]:
            node = _inner(node, part)
        return own, node


def _written_out(key: str, value: object) -> object:
    """The mapping that a shorthand stands for: `model: small`, a plugin by its name, `true`, or no value."""
    if isinstance(value, str):
        return {"backbone" if key == "model" else "name": value}
    return {} if value is None or value is True else value


def _leaves(values: Mapping[str, Any], *above: str) -> Iterator[tuple[tuple[str, ...], Any]]:
    """(keys, value) of each value that is not a dict, or is one with a `name`."""
    for key, value in values.items():
        if isinstance(value, Mapping) and value and "name" not in value and len(above) < DEEPEST:
            yield from _leaves(value, *above, key)
        else:
            yield (*above, key), value


def _inner(node: yaml.Node | None, part: int | str) -> yaml.Node | None:
    """The node under a key; the same node if it has no such key."""
    if isinstance(node, yaml.MappingNode):
        return next((value for key, value in node.value if key.value == part), node)
    if isinstance(node, yaml.SequenceNode) and isinstance(part, int) and part < len(node.value):
        return cast(yaml.Node, node.value[part])
    return node


def read_mapping(path: Path) -> dict[str, Any]:
    """The mapping in a YAML file. Raises ConfigError for anything else."""
    return Document(path).values


def parse(text: str, where: str) -> tuple[Any, yaml.Node | None]:
    """The value of a YAML text, and its node. where: the name of the text in errors. Raises ConfigError."""
    with _loading(_Loader, text, where) as loader:
        node = loader.get_single_node()
        return (None if node is None else loader.construct_document(node)), node


def layout(text: str, where: str) -> yaml.Node | None:
    """The node of a YAML text. Unlike `parse`, it accepts aliases and duplicate keys. Raises ConfigError."""
    with _loading(_LayoutLoader, text, where) as loader:
        return loader.get_single_node()


@contextmanager
def _loading(kind: "type[_Loader]", text: str, where: str) -> "Iterator[_Loader]":
    try:
        loader = kind(text)
        try:
            yield loader
        finally:
            loader.dispose()
    except _OutOfBoundsError as e:
        raise ConfigError(f"{where}: {_describe(e)}") from None
    except yaml.YAMLError as e:
        number = next((i for i, line in enumerate(text.split("\n"), start=1) if "\u00a0" in line), None)
        hint = f"line {number} has a no-break space, as from a web page: type it again" if number else ""
        raise ConfigError(f"{where} is not YAML: {_describe(e)}", hint=hint) from None


def read_bytes(path: Path) -> bytes:
    """The content of a YAML file. Raises ConfigError."""
    try:
        with _open(path) as f:
            data = f.read(LARGEST + 1)  # not all of it: the size may be wrong, and /dev/zero has none
    except OSError as e:
        raise ConfigError(f"cannot read {path}: {e.strerror}") from None
    except ValueError as e:  # the path has a zero byte
        raise ConfigError(f"cannot read {str(path)!r}: {e}") from None
    if len(data) > LARGEST:
        raise ConfigError(f"{path}: larger than {LARGEST} bytes", hint="it should be a page of text")
    return data


def decode_file(path: Path, data: bytes) -> Decoded:
    """The text of a YAML file with its own line ends. Raises ConfigError."""
    try:
        return decode(data)
    except UnicodeDecodeError as e:
        line = text_before(e).count("\n") + 1
        reason = f"not {e.encoding.upper()} text (line {line})"
        raise ConfigError(f"{path} is not YAML: {reason}", hint="save it as UTF-8") from None


def _open(path: Path) -> BinaryIO:
    # Does not wait for a pipe without a writer, but reads one with a writer to its end.
    file = open(path, "rb", opener=without_waiting)  # noqa: SIM115  the caller closes it
    if os.name == "posix":
        os.set_blocking(file.fileno(), True)
    return file


class _OutOfBoundsError(yaml.MarkedYAMLError):
    """Valid YAML that is not accepted here."""

    def __init__(self, problem: str, mark: Any) -> None:
        super().__init__(problem=problem, problem_mark=mark)


class _Loader(yaml.SafeLoader):
    """Accepts plain values only: no aliases, which can explode, no tags, and no duplicate keys."""

    yaml_implicit_resolvers = {}

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self.depth = self.count = 0

    def scan_to_next_token(self) -> None:
        """Allow tabs in lists and mappings in brackets, because JSON often has them."""
        scanner = cast(Any, self)
        super().scan_to_next_token()
        while scanner.flow_level and scanner.peek() == "\t":
            scanner.forward()
            super().scan_to_next_token()

    def compose_node(self, parent: Any, index: Any) -> Any:
        event = cast(Any, self).peek_event()
        self.count += 1
        if isinstance(event, yaml.AliasEvent):
            raise _OutOfBoundsError(f"*{event.anchor} points elsewhere; write it out", event.start_mark)
        if event.tag is not None:  # PyYAML's own constructors fail for some, e.g. `!!int ""`
            raise _OutOfBoundsError(f"tag {event.tag[:80]!r} is not read here; leave it out", event.start_mark)
        if self.count > MOST:
            raise _OutOfBoundsError(f"more than {MOST} values", event.start_mark)
        self.depth += 1
        if self.depth > DEEPEST:
            raise _OutOfBoundsError(f"more than {DEEPEST} levels deep", event.start_mark)
        node = super().compose_node(parent, index)
        self.depth -= 1
        if isinstance(node, yaml.ScalarNode):
            _refuse_odd_values(node)
        return node

    def construct_mapping(self, node: Any, deep: bool = False) -> dict[Any, Any]:
        """As SafeLoader, but all keys are text: `0` can be the name of a class."""
        seen = set()
        _refuse_decimal_commas(node)
        for key, _ in node.value:
            if isinstance(key, yaml.ScalarNode) and key.tag != MERGE:
                key.tag = f"{TAG}str"
            word = key.value if isinstance(key, yaml.ScalarNode) else key
            if word in seen:
                raise _OutOfBoundsError(f"key {key.value[:80]!r} is there twice", key.start_mark)
            seen.add(word)
        return super().construct_mapping(node, deep=deep)

    def construct_whole(self, node: Any) -> int:
        """A whole number. Leading zeros have no meaning."""
        text = node.value.replace("_", "").lower()
        base = {"0b": 2, "0o": 8, "0x": 16}.get(text.lstrip("+-")[:2], 10)
        return int(text, base)

    def construct_real(self, node: Any) -> float:
        """A number with a point or an exponent."""
        return float(node.value.replace("_", "").replace(".inf", "inf").replace(".nan", "nan"))


TAG = "tag:yaml.org,2002:"
MERGE = f"{TAG}merge"
SCALARS = {
    "merge": (r"<<", "<"),
    "null": (r"~|null|Null|NULL|", ["~", "n", "N", ""]),
    "bool": (r"true|True|TRUE|false|False|FALSE", "tTfF"),
    "int": (r"[-+]?(0b[01_]+|0o[0-7_]+|0x[0-9a-fA-F_]+|[0-9][0-9_]*)", "-+0123456789"),
    "float": (
        r"[-+]?(\.[0-9][0-9_]*|[0-9][0-9_]*(\.[0-9_]*)?)([eE][-+]?[0-9]+)?|[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)",
        "-+.0123456789",
    ),
}
"""The scalars that are not text in YAML 1.2, in the order of matching, with the characters that they can begin with.
Also `1_000` and `0b11` of YAML 1.1, which are clear."""

for _name, (_pattern, _first) in SCALARS.items():
    _Loader.add_implicit_resolver(f"{TAG}{_name}", re.compile(f"(?:{_pattern})\\Z"), _first)
_Loader.add_constructor(f"{TAG}int", _Loader.construct_whole)
_Loader.add_constructor(f"{TAG}float", _Loader.construct_real)


class _LayoutLoader(_Loader):
    """Takes an alias for a word, so that it cannot explode."""

    def compose_node(self, parent: Any, index: Any) -> Any:
        parser = cast(Any, self)
        if not parser.check_event(yaml.AliasEvent):
            return super().compose_node(parent, index)
        alias = parser.get_event()
        return yaml.ScalarNode("alias", alias.anchor, alias.start_mark, alias.end_mark)


def _refuse_odd_values(node: yaml.ScalarNode) -> None:
    if node.tag == f"{TAG}int" and len(node.value) > LONGEST:
        raise _OutOfBoundsError(f"a number of {len(node.value)} characters", node.start_mark)
    if any("\ud800" <= c <= "\udfff" for c in node.value):
        try:  # JSON can write an emoji as two halves
            node.value = node.value.encode("utf-16", "surrogatepass").decode("utf-16")
        except UnicodeDecodeError:  # e.g. "\ud800", which UTF-8 cannot encode
            raise _OutOfBoundsError("half of a surrogate pair is not text", node.start_mark) from None


def _refuse_decimal_commas(node: yaml.MappingNode) -> None:
    """Refuse `{lr: 0,001}`, which YAML reads as the number 0 and a key 001 without a value."""
    pairs = [(key, value) for key, value in node.value if isinstance(value, yaml.ScalarNode)]
    for (_, number), (key, empty) in pairwise(pairs):
        digits = f"{number.value}{key.value}".lstrip("-+")
        if digits.isdecimal() and not empty.value and key.start_mark.index == number.end_mark.index + 1:
            problem = f"{number.value},{key.value} has a decimal comma; write {number.value}.{key.value}"
            raise _OutOfBoundsError(problem, number.start_mark)


def _describe(error: yaml.YAMLError) -> str:
    mark = getattr(error, "problem_mark", None) or getattr(error, "context_mark", None)
    problem = getattr(error, "problem", None) or getattr(error, "reason", None) or str(error)
    return " ".join(problem.split())[:200] + (f" (line {mark.line + 1})" if mark else "")
