"""Writes the file of `quorate init`. If one is there, it keeps a copy and says what is gone."""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.cli import choosing
from quorate.cli.site_choices import units_at
from quorate.discovery.show.new_experiment import CLASSES_COMMENT
from quorate.infra.disk.file_status import is_file
from quorate.infra.disk.files import os_errors
from quorate.infra.disk.user_files import is_read_only, keep_copy, rewrite
from quorate.infra.formats.text_encoding import decode
from quorate.infra.formats.yaml_edits import YamlText
from quorate.infra.formats.yaml_files import read_mapping
from quorate.infra.terminal.formatting import listed, path_text, print_note, print_warning
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment, SiteData
from quorate.schemas.policy import WHAT_OTHERS_LEARN, Level, Policy
from quorate.workers.governance.site_edits import policy_entry, save, with_classes, with_level
from quorate.workers.governance.site_file import is_site_file, read_site_file
from quorate.workers.governance.summary import class_warnings

if TYPE_CHECKING:
    from quorate.workers.privacy.look_alike_question import SiteUnits

_ANSWER = re.compile(r"^look_alikes:.*\n?", re.MULTILINE)
"""The answer about pictures that look alike. It does not hold for other data."""


def write_file(target: Path, text: str) -> None:
    """Write the whole file. Raises ConfigError."""
    if is_file(target):
        _replace(target, text.encode())
        return
    with os_errors(ConfigError, f"cannot write {target}"):
        target.write_text(text, encoding="utf-8")


def write_site_file(target: Path, text: str, level: Level | None) -> None:
    """Write a new site file, or the `data` of this text and a named level into an old one. Raises ConfigError."""
    edited = _with_new_data(target, text)
    proposes_classes = edited is None or _has_proposed_list(target)
    if edited is None:
        write_file(target, text + policy_entry(level or Policy().level))
    else:
        _update(target, edited, level, replaces_list=proposes_classes)
    try:
        read_site_file(target)
    except ConfigError as e:
        print_warning(f"the lines that were kept have a mistake: {e}")
        return
    if units := units_at(target):
        if proposes_classes and not units.question:
            _list_classes(target, units)
        _print_choices(read_site_file(target), units)


def _list_classes(target: Path, units: "SiteUnits") -> None:
    names = units.proposed_classes()
    if names and set(names) != set(units.site.classes or ()):
        save(target, with_classes(_without_comment(YamlText.read(target)), names))
    if note := units.about_rare_classes():
        choosing.echo(note)


def _print_choices(site: SiteData, units: "SiteUnits") -> None:
    if site.policy.is_chosen:
        unit = f" Here it protects each {units.unit}." if site.policy.epsilon else ""
        choosing.echo(f"protection {site.policy.level}: {WHAT_OTHERS_LEARN[site.policy.level]}{unit}")
    if site.classes:
        choosing.echo(f"these names of classes may leave: {listed(site.classes, len(site.classes))}")
    for warning in (*filter(None, [units.question]), *class_warnings(site, units.used.classes)):
        print_warning(str(warning))


def _update(target: Path, old: YamlText, level: Level | None, *, replaces_list: bool) -> None:
    """old: with the new `data`."""
    new = with_level(old, level) if level else old
    changed = ["data", *(["policy.protection"] if new != old else []), *(["classes"] if replaces_list else [])]
    if "classes" in new.main_keys():
        new = _without_comment(new)
    _replace(target, new.encoded())
    if kept := [key for key in dict.fromkeys(new.main_keys()) if key not in changed]:
        replaced = ", ".join(f"`{key}`" for key in changed)
        choosing.echo(f"replaced only {replaced} in {path_text(target)}, and kept {', '.join(kept)}")


def _has_proposed_list(target: Path) -> bool:
    """Whether the file lists just what its `data` give. Any other list is the owner's work, and stays."""
    with suppress(ConfigError):
        listing = set(read_site_file(target).classes or ())
        units = units_at(target) if listing else None
        return bool(units and listing == set(units.proposed_classes()))
    return False


def _without_comment(file: YamlText) -> YamlText:
    return replace(file, text=CLASSES_COMMENT.sub("", file.text))


def _with_new_data(target: Path, text: str) -> YamlText | None:
    """None if there is no old file, if it is an experiment, or if its other keys cannot be kept."""
    if not is_file(target):
        return None
    with suppress(ConfigError):
        old = YamlText.read(target)
        keys = {"data", *old.main_keys()}
        if is_site_file(keys) or keys & {"policy", "key_holder", "private"}:
            section = text[text.index("\ndata:") + 1 :]
            new = _without_comment(old).with_entry(section)
            is_same = new.text == _without_comment(old).text
            return new if is_same else replace(new, text=_ANSWER.sub("", new.text))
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
        gone = ", ".join(sorted(_likely_keys(copy) - (_likely_keys(target) - {"policy", "classes"})))  # these are new
        loss = f"{name} no longer has its old {gone}, so copy back what you need" if gone else f"compare it with {name}"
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
