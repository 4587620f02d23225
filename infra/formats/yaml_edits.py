"""Changes one entry of a YAML file that people write. All other keys, the comments and the encoding stay.

It replaces the entry's text at the places that PyYAML reports. The round-trip mode of ruamel.yaml 0.19 writes the whole
document anew, and damaged 5 of the 18 forms in our tests. It drops the comments in a replaced section, and also the one
above the next key, such as a site's reason for its `policy`. It turns JSON into YAML, and changes line ends.
"""

import json
import re
import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self

import yaml

from quorate.infra.formats.yaml_files import decode_file, layout, parse, read_bytes
from quorate.schemas.errors import ConfigError

_COMMENT = re.compile(r"#[^\r\n]*")
_REST_OF_LINE = re.compile(r"[^\r\n]*")

Entry = tuple[yaml.Node, yaml.Node]


@dataclass(frozen=True)
class YamlText:
    """The text of a file, with its own line ends. name: for messages. mark: its byte-order mark, if any."""

    name: str
    text: str
    encoding: str = "utf-8"
    mark: bytes = b""

    @classmethod
    def read(cls, path: Path) -> Self:
        """Raises ConfigError."""
        data = read_bytes(path)
        text, encoding = decode_file(path, data)
        return cls(str(path), text, encoding, mark=data.removesuffix(text.encode(encoding)))

    def encoded(self) -> bytes:
        """Return the bytes of the file."""
        return self.mark + self.text.encode(self.encoding)

    def main_keys(self) -> list[str]:
        """Return the keys at the top. Raises ConfigError."""
        return [str(key.value) for key, _ in _entries(layout(self.text, self.name))]

    def with_entry(self, entry: str, *, below: Sequence[str] = ()) -> Self:
        """Return the text with this entry, such as `lr: 1`, in the mapping below those keys.

        Comments in the old entry move above the new one. Raises ConfigError if anything else would change.
        """
        root = layout(self.text, self.name)
        ((key, value),) = parse(entry, "the new entry")[0].items()
        text = _edited(self.text, _node_at(root, below), key, entry.rstrip("\n"))
        if not _differs_only_at((*below, key), root, text, value):
            raise ConfigError(f"cannot change `{key}` in {self.name} and keep the rest")
        return replace(self, text=text)


def _edited(text: str, parent: yaml.Node | None, key: str, entry: str) -> str:
    entries = _entries(parent)
    old = next((pair for pair in entries if pair[0].value == key), None)
    if isinstance(parent, yaml.MappingNode) and parent.flow_style:
        return _edited_in_brackets(text, parent, old, entry)
    indent = entries[0][0].start_mark.column if entries else 0
    if old:
        return _replaced(text, old, _end_of_line(text, _end(text, old[1])), entry)
    end = _end_of_line(text, _end(text, entries[-1][1])) if entries else len(text.rstrip())
    added = _indented(f"\n{entry}" if end else entry, indent, text)
    return text[:end] + added + text[end:]


def _edited_in_brackets(text: str, parent: yaml.MappingNode, old: Entry | None, entry: str) -> str:
    """The entry is written as JSON, so that a file of JSON remains one."""
    as_json = json.dumps(parse(entry, "")[0], ensure_ascii=False)[1:-1]
    if old:
        return _replaced(text, old, _end(text, old[1]), as_json)
    start = text.index("{", parent.start_mark.index) + 1
    return text[:start] + as_json + (", " if parent.value else "") + text[start:]


def _replaced(text: str, old: Entry, end: int, entry: str) -> str:
    start = old[0].start_mark
    lines = "\n".join([*_comments(text, old, end), entry])
    gap = " " if lines.startswith("#") and text[: start.index][-1:].strip() else ""
    return text[: start.index] + gap + _indented(lines, start.column, text) + text[end:]


def _indented(lines: str, columns: int, text: str) -> str:
    """Indent all lines but the first, and end them as those of the text."""
    first, newline, others = lines.partition("\n")
    indented = first + newline + textwrap.indent(others, " " * columns)
    return indented.replace("\n", "\r\n") if "\r\n" in text else indented


def _comments(text: str, entry: Entry, end: int) -> Iterator[str]:
    """Yield the comments between the scalars of an entry, and after them up to `end`."""
    position = entry[0].start_mark.index
    for scalar in (*_scalars(entry[0]), *_scalars(entry[1])):
        yield from _COMMENT.findall(text, position, scalar.start_mark.index)
        position = scalar.end_mark.index
    yield from _COMMENT.findall(text, position, end)


def _children(node: yaml.Node) -> list[yaml.Node]:
    if isinstance(node, yaml.MappingNode):
        return [part for entry in node.value for part in entry]
    return node.value if isinstance(node, yaml.SequenceNode) else []


def _scalars(node: yaml.Node) -> Iterator[yaml.Node]:
    if isinstance(node, yaml.ScalarNode):
        yield node
    for child in _children(node):
        yield from _scalars(child)


def _end(text: str, node: yaml.Node) -> int:
    """Where the last character of a value ends. PyYAML lets an indented block end only at the next key."""
    while isinstance(node, yaml.CollectionNode) and not node.flow_style:
        node = _children(node)[-1]
    return len(text[: node.end_mark.index].rstrip())


def _end_of_line(text: str, position: int) -> int:
    return position + len(_REST_OF_LINE.findall(text, position)[0])


def _entries(node: yaml.Node | None) -> list[Entry]:
    return node.value if isinstance(node, yaml.MappingNode) else []


def _node_at(node: yaml.Node | None, keys: Sequence[str]) -> yaml.Node | None:
    for key in keys:
        node = next((value for name, value in _entries(node) if name.value == key), None)
    return node


def _differs_only_at(keys: Sequence[str], old: yaml.Node | None, text: str, value: object) -> bool:
    """Whether the text has that value under these keys, and elsewhere the same as the old document."""
    try:
        new = layout(text, "")
        node = _node_at(new, keys)
        if node is None:
            return False
        written = " " * node.start_mark.column + text[node.start_mark.index : node.end_mark.index]
        return parse(written, "")[0] == value and _others(old, keys) == _others(new, keys)
    except ConfigError:
        return False


def _others(node: yaml.Node | None, keys: Sequence[str]) -> list[object]:
    """All that a mapping holds, except for the entry under these keys."""
    first, *deeper = keys
    others: list[object] = [(_meaning(key), _meaning(value)) for key, value in _entries(node) if key.value != first]
    return [*others, _others(_node_at(node, [first]), deeper)] if deeper else others


def _meaning(node: yaml.Node) -> object:
    return node.tag, node.value if isinstance(node, yaml.ScalarNode) else [*map(_meaning, _children(node))]
