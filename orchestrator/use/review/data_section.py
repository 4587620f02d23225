"""Lets an experiment or a site.yaml read the table of a review. Comments and all other keys stay as they are."""

import os
import shutil
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import yaml

from quorate.infra import files
from quorate.infra.file_status import resolve
from quorate.infra.formats.text_encoding import marked_encoding
from quorate.infra.formats.yaml_files import parse, read_mapping
from quorate.schemas.errors import ConfigError


def lines(params: Mapping[str, object]) -> list[str]:
    """The two keys of `data` that name a table."""
    return ["name: csv", f"params: {_flow(params)}"]


def names_table(file: Path, table: Path) -> bool:
    """Whether a file reads this table. Raises ConfigError."""
    match read_mapping(file):
        case {"data": {"params": {"file": str(named)}}}:
            return resolve(file.parent / named) == resolve(table)
    return False


def replace_in(file: Path, params: Mapping[str, object]) -> bool:
    """Write these keys into a file, and keep the old ones as comments. False if it has them. Raises ConfigError."""
    if (text := replaced(file, params)) is None:
        return False
    try:
        files.write_whole(resolve(file), text.encode(), _move_with_mode)
    except OSError as e:
        raise ConfigError(f"cannot write {file}: {e.strerror}", hint=_by_hand(params)) from None
    return True


def replaced(file: Path, params: Mapping[str, object]) -> str | None:
    """The text that `replace_in` would write, if any. Raises ConfigError where it would refuse."""
    values = read_mapping(file)
    wanted = values | {"data": {**values.get("data", {}), "name": "csv", "params": dict(params)}}
    old_params = values.get("data", {}).get("params") or {}
    has_own_layout = old_params.keys() & {"layout", "roles"} and names_table(file, file.parent / str(params["file"]))
    if wanted == values or has_own_layout:  # its layout may name the owners
        return None
    if not (file.stat().st_mode & 0o222 and os.access(file, os.W_OK) and os.access(resolve(file).parent, os.W_OK)):
        raise ConfigError(f"{file} or its folder is read-only", hint=f"allow writing, or {_by_hand(params)}")
    data = file.read_bytes()
    old = data.decode(marked_encoding(data) or "utf-8")
    text = _edited(old.replace("\r\n", "\n"), wanted["data"])
    if not _means(text, wanted):
        raise ConfigError(f"cannot change {file} safely", hint=_by_hand(params))
    return text.replace("\n", "\r\n") if "\r\n" in old else text


def _by_hand(params: Mapping[str, object]) -> str:
    return f"write this into its section `data` and apply again: {', '.join(lines(params))}"


def _edited(text: str, data: Mapping[str, Any]) -> str:
    root: Any = parse(text, "")[1]
    section = next((value for key, value in root.value if key.value == "data"), None)
    if section is None:
        return text
    if section.flow_style:
        start, end = section.start_mark.index, section.end_mark.index
        before = "".join(f"# {line}\n" for line in f"before the review, data: {text[start:end]}".splitlines())
        return f"{text[:start]}{_flow(data)}{text[end:].rstrip()}\n{before}"
    rows, first = text.split("\n"), section.value[0][0].start_mark
    indent = " " * first.column
    for key, value in section.value:
        if key.value in ("name", "params"):
            for number in range(key.start_mark.line, _last_line(value) + 1):
                rows[number] = f"{indent}# {rows[number].removeprefix(indent)}"
    rows[first.line : first.line] = [indent + line for line in lines(data["params"])]
    return "\n".join(rows)


def _last_line(node: Any) -> int:
    """A block ends only where the next key begins, so its last value tells."""
    if isinstance(node, yaml.CollectionNode) and not node.flow_style:
        return _last_line(node.value[-1][1] if isinstance(node, yaml.MappingNode) else node.value[-1])
    return int(node.end_mark.line - (node.end_mark.column == 0))


def _means(text: str, values: Mapping[str, Any]) -> bool:
    with suppress(ConfigError):
        return bool(parse(text, "")[0] == values)
    return False


def _flow(values: Mapping[str, object]) -> str:
    return yaml.safe_dump(values, default_flow_style=True, sort_keys=False, allow_unicode=True, width=2**20).strip()


def _move_with_mode(new: str, old: str | Path) -> None:
    """A worker may read the file as another user."""
    shutil.copymode(old, new)
    os.replace(new, old)
