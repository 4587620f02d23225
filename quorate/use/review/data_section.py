"""Sets `data.corrections` in an experiment or a site.yaml. Comments and all other keys stay as they are."""

import os
import shutil
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import yaml

from quorate.infra.disk import files
from quorate.infra.disk.file_status import resolve
from quorate.infra.formats.text_encoding import marked_encoding
from quorate.infra.formats.yaml_files import parse, read_mapping
from quorate.schemas.errors import ConfigError


def line(table: str) -> str:
    """Return the entry of `data` that names a table of corrections."""
    return _flow({"corrections": table})[1:-1]


def table_key(file: Path, table: Path) -> str | None:
    """Return the key under which a file names this table, if any."""
    with suppress(ConfigError):
        match read_mapping(file).get("data"):
            case {"corrections": str(named)} if resolve(file.parent / named) == resolve(table):
                return "corrections"
            case {"params": {"file": str(named)}} if resolve(file.parent / named) == resolve(table):
                return "file"
    return None


def replace_in(file: Path, table: str) -> bool:
    """Write that entry into a file. False if the file names the table already. Raises ConfigError."""
    if (text := replaced(file, table)) is None:
        return False
    try:
        files.write_whole(resolve(file), text.encode(), _move_with_mode)
    except OSError as e:
        raise ConfigError(f"cannot write {file}: {e.strerror}", hint=_by_hand(table)) from None
    return True


def replaced(file: Path, table: str) -> str | None:
    """The text that `replace_in` would write, if any. Raises ConfigError where it would refuse."""
    if table_key(file, file.parent / table):
        return None
    values = read_mapping(file)
    wanted = values | {"data": {**values.get("data", {}), "corrections": table}}
    if not (file.stat().st_mode & 0o222 and os.access(file, os.W_OK) and os.access(resolve(file).parent, os.W_OK)):
        raise ConfigError(f"{file} or its folder is read-only", hint=f"allow writing, or {_by_hand(table)}")
    data = file.read_bytes()
    old = data.decode(marked_encoding(data) or "utf-8")
    text = _edited(old.replace("\r\n", "\n"), line(table))
    if not _means(text, wanted):
        raise ConfigError(f"cannot change {file} safely", hint=_by_hand(table))
    return text.replace("\n", "\r\n") if "\r\n" in old else text


def _by_hand(table: str) -> str:
    return f"write this into its section `data` and apply again: {line(table)}"


def _edited(text: str, entry: str) -> str:
    root: Any = parse(text, "")[1]
    section = next((value for key, value in root.value if key.value == "data"), None)
    if not isinstance(section, yaml.MappingNode) or not section.value:
        return text
    for key, value in section.value:
        if key.value == "corrections":
            return f"{text[: key.start_mark.index]}{entry}{text[value.end_mark.index :]}"
    first = section.value[0][0].start_mark
    gap = ", " if section.flow_style else "\n" + " " * first.column
    return f"{text[: first.index]}{entry}{gap}{text[first.index :]}"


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
