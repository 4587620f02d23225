"""Writes an owner's choices into a site.yaml, and keeps the rest of it. Everything raises ConfigError."""

import json
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from quorate.infra.disk.files import os_errors
from quorate.infra.disk.user_files import is_read_only, rewrite
from quorate.infra.formats import yaml_files
from quorate.infra.formats.yaml_edits import YamlText
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import LookAlikeAnswer
from quorate.schemas.policy import Level, Policy
from quorate.schemas.validation_errors import parse

WIDTH = 120


def policy_entry(level: Level) -> str:
    """Return the lines of a policy that has only a level."""
    return f"policy:\n  protection: {level}  # noise, masks or none\n"


def with_level(file: YamlText, level: Level) -> YamlText:
    """Return the text with this level. A policy that implies it stays: the word would change its other defaults."""
    values, _ = yaml_files.parse(file.text, file.name)
    policy = values.get("policy") if isinstance(values, dict) else None
    if policy is None:
        return file.with_entry(policy_entry(level))
    if not isinstance(policy, dict):
        raise ConfigError(f"{file.name}: `policy` has no keys", hint=f"write `policy: {{protection: {level}}}`")
    with suppress(ConfigError):  # the new level may mend it
        if parse(Policy, policy, file.name).protection == level:
            return file
    parse(Policy, policy | {"protection": level}, f"the policy in {file.name} cannot have the protection {level}")
    return file.with_entry(f"protection: {level}", below=("policy",))


def with_classes(file: YamlText, classes: Sequence[str]) -> YamlText:
    """Return the text with this list of classes."""
    names = [json.dumps(name, ensure_ascii=False) for name in classes]
    line = f"classes: [{', '.join(names)}]"
    return file.with_entry(line if len(line) <= WIDTH else "\n  - ".join(["classes:", *names]))


def with_answer(file: YamlText, answer: LookAlikeAnswer) -> YamlText:
    """Return the text with this answer about pictures that look alike."""
    return file.with_entry(f"look_alikes: {answer}")


def save(path: Path, file: YamlText) -> None:
    """Write the text, unless the file has it already."""
    with os_errors(ConfigError, f"cannot write {path}"):
        if path.read_bytes() == file.encoded():
            return
        if is_read_only(path):
            raise ConfigError(f"{path} is read-only", hint="allow writing, or change it yourself")
        rewrite(path, file.encoded())
