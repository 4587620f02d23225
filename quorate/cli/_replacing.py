"""Writes the file of `quorate init`. If one is there, it keeps a copy and says what is gone."""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from quorate.cli import choosing
from quorate.discovery.show.new_experiment import CLASSES_COMMENT
from quorate.infra.disk.file_status import is_file
from quorate.infra.disk.files import os_errors
from quorate.infra.disk.user_files import is_read_only, keep_copy, rewrite
from quorate.infra.formats.text_encoding import decode
from quorate.infra.formats.yaml_edits import YamlText
from quorate.infra.formats.yaml_files import read_mapping
from quorate.infra.terminal.formatting import path_text, print_note, print_warning
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment, SiteData
from quorate.workers.governance.site_file import is_site_file, read_site_file


def write_file(target: Path, text: str) -> None:
    """Write the whole file. Raises ConfigError."""
    if is_file(target):
        _replace(target, text.encode())
        return
    with os_errors(ConfigError, f"cannot write {target}"):
        target.write_text(text, encoding="utf-8")


def write_site_file(target: Path, text: str) -> None:
    """Write a new site file, or only the `data` of this text into an old one. Raises ConfigError."""
    if (edited := _with_new_data(target, text)) is None:
        write_file(target, text)
        return
    _replace(target, edited.encoded())
    if kept := [key for key in edited.main_keys() if key != "data"]:
        choosing.echo(f"replaced only `data` in {path_text(target)}, and kept {', '.join(dict.fromkeys(kept))}")
    try:
        read_site_file(target)
    except ConfigError as e:
        print_warning(f"the lines that were kept have a mistake: {e}")


def _with_new_data(target: Path, text: str) -> YamlText | None:
    """None if there is no old file, if it is an experiment, or if its other keys cannot be kept."""
    if not is_file(target):
        return None
    with suppress(ConfigError):
        old = YamlText.read(target)
        keys = {"data", *old.main_keys()}
        if is_site_file(keys) or keys & {"policy", "key_holder", "private"}:
            section = text[text.index("\ndata:") + 1 :]
            return replace(old, text=CLASSES_COMMENT.sub("", old.text)).with_entry(section)
    return None


def _replace(target: Path, data: bytes) -> None:
    if is_read_only(target):
        raise ConfigError(f"{target} is read-only", hint="allow writing, or name another file with --to")
    with os_errors(ConfigError, f"cannot replace {target} and keep a copy", hint="name another file with --to"):
        copy = None if target.read_bytes() == data else keep_copy(target)
        rewrite(target, data)
    if copy:
        _print_losses(target, copy)


def _print_losses(target: Path, copy: Path) -> None:
    """Name keys and no values, because these can be secrets."""
    name = path_text(target)
    where = f"the old file is now {path_text(copy)}"
    try:
        old = read_mapping(copy)
        new = read_mapping(target)
    except ConfigError as e:
        gone = ", ".join(sorted(_likely_keys(copy) - _likely_keys(target)))
        loss = f"{name} no longer has {gone}, so copy back what you need" if gone else f"compare it with {name}"
        print_warning(f"{where}; {loss}. {e.message}")
        return
    differences = dict(_differences(old, new))
    gone = ", ".join(key for key, is_gone in differences.items() if is_gone)
    changed = ", ".join(key for key, is_gone in differences.items() if not is_gone)
    parts = [f"{name} no longer has {gone}"] if gone else []
    parts += [f"changed: {changed}"] if changed else []
    (print_warning if gone else print_note)("; ".join([*parts, where]))


def _differences(old: Mapping[str, object], new: Mapping[str, object], above: str = "") -> Iterator[tuple[str, bool]]:
    """Yield the dotted path of each old value that differs, and whether it is gone."""
    for key, value in old.items():
        other = new.get(key)
        if isinstance(value, Mapping) and isinstance(other, Mapping):
            yield from _differences(value, other, f"{above}{key}.")
        elif value != other:
            yield f"{above}{key}", other is None


def _likely_keys(file: Path) -> set[str]:
    """The keys of a site or an experiment that occur in a file, which need not be YAML."""
    text = decode(file.read_bytes(), errors="replace").text
    known = {*SiteData.model_fields, *Experiment.model_fields}
    return {key for key in known if re.search(rf"(?m)^[^#\n]*\b{key}[\"']?\s*:", text)}
