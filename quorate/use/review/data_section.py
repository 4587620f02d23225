"""Sets `data.corrections` in an experiment or a site.yaml. Comments and all other keys stay as they are."""

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import yaml

from quorate.infra.disk.files import os_errors
from quorate.infra.disk.user_files import is_read_only, rewrite
from quorate.infra.formats.yaml_edits import YamlText
from quorate.infra.formats.yaml_files import read_mapping
from quorate.schemas.errors import ConfigError


def line(table: str) -> str:
    """Return the entry of `data` that names a table of corrections."""
    return _flow({"corrections": table})[1:-1]


def table_key(file: Path, table: Path) -> str | None:
    """Return the key under which a file names this table, if any."""
    with suppress(ConfigError):
        match read_mapping(file).get("data"):
            case {"corrections": str(named)} if (file.parent / named).resolve() == table.resolve():
                return "corrections"
            case {"params": {"file": str(named)}} if (file.parent / named).resolve() == table.resolve():
                return "file"
    return None


def replace_in(file: Path, table: str) -> bool:
    """Write that entry into a file. False if the file names the table already. Raises ConfigError."""
    if (edited := replaced(file, table)) is None:
        return False
    with os_errors(ConfigError, f"cannot write {file}", hint=_by_hand(table)):
        rewrite(file, edited.encoded())
    return True


def replaced(file: Path, table: str) -> YamlText | None:
    """The text that `replace_in` would write, if any. Raises ConfigError where it would refuse."""
    if table_key(file, file.parent / table):
        return None
    old = YamlText.read(file)
    if is_read_only(file) or not os.access(file.resolve().parent, os.W_OK):
        raise ConfigError(f"{file} or its folder is read-only", hint=f"allow writing, or {_by_hand(table)}")
    try:
        return old.with_entry(line(table), below=("data",))
    except ConfigError:
        raise ConfigError(f"cannot change {file} safely", hint=_by_hand(table)) from None


def _by_hand(table: str) -> str:
    return f"write this into its section `data` and apply again: {line(table)}"


def _flow(values: Mapping[str, object]) -> str:
    return yaml.safe_dump(values, default_flow_style=True, sort_keys=False, allow_unicode=True, width=2**20).strip()
