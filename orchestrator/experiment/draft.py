"""What a step of `resolution` gets, and what it can yield."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from pydantic import BaseModel

from quorate.infra.formats.yaml_files import Document
from quorate.learning.method import Method
from quorate.learning.opening import load_method
from quorate.learning.orchestrator_plugins import Aggregator
from quorate.learning.pipeline import Transform
from quorate.orchestrator.experiment.plan import load_plugin
from quorate.protection.base import Protection
from quorate.protection.choice import protection_of
from quorate.schemas.experiment import Experiment, with_values

LEAVE_OUT = "leave it out"


@dataclass(frozen=True)
class Draft:
    """An experiment after the steps so far.

    document: the file with its overrides. folder: where its relative paths start. written: its dotted keys.
    """

    experiment: Experiment
    document: Document
    folder: Path
    written: frozenset[str]

    @cached_property
    def method(self) -> Method:
        """The loaded method. Raises PluginError."""
        return load_method(self.experiment)

    @cached_property
    def protection(self) -> Protection:
        """What hides the owners' updates."""
        return protection_of(self.experiment)

    @cached_property
    def aggregator(self) -> Aggregator:
        """The loaded aggregator. Raises PluginError."""
        aggregator: Aggregator = load_plugin("aggregator", self.experiment.aggregator, Aggregator)
        return aggregator

    @cached_property
    def transforms(self) -> list[Transform]:
        """The loaded transforms. Raises PluginError."""
        return [load_plugin("transform", choice, Transform) for choice in self.experiment.transforms]

    def turned_off(self, key: str) -> Experiment:
        """Return the experiment with false at this key, which stays unset unless it is written."""
        return with_values(self.experiment, {key: False}, only_unset=not self.is_written(key))

    def is_written(self, key: str) -> bool:
        """Whether the file or an override has a value at this key, or below it."""
        return any(is_within(written, [key]) for written in self.written)

    def is_overridden(self, key: str) -> bool:
        """Whether the value comes from `--set`, or from an argument in Python."""
        return is_within(key, self.document.changed())


@dataclass(frozen=True)
class Change:
    """The experiment after a step, and why it differs. cure: what to do if that replaces a written value."""

    experiment: Experiment
    reason: str
    cure: str = LEAVE_OUT


@dataclass(frozen=True)
class Respelling:
    """The same experiment in the form that a run needs, such as with absolute paths."""

    experiment: Experiment


@dataclass(frozen=True)
class Note:
    """What the user should know, although no written value is ignored."""

    text: str


@dataclass(frozen=True)
class Conflict:
    """Why the experiment cannot run, and the cure."""

    text: str


def is_within(key: str, paths: Iterable[str]) -> bool:
    """Whether a dotted key is one of these paths, or below one."""
    return any(f"{key}.".startswith(f"{path}.") for path in paths)


def leaves(value: object, path: str = "", *, only_set: bool = False) -> Iterator[tuple[str, Any]]:
    """Yield each plain value in an experiment with its dotted key. Unlike a dump, this leaves out no default."""
    if isinstance(value, BaseModel):
        value = {key: getattr(value, key) for key in (value.model_fields_set if only_set else vars(value))}
    if isinstance(value, Mapping):
        for key, inner in value.items():
            yield from leaves(inner, f"{path}.{key}" if path else key, only_set=only_set)
    else:
        yield path, value


def with_rounds(experiment: Experiment, **changes: object) -> Experiment:
    """Return the experiment with these values under `rounds`."""
    return with_values(experiment, {f"rounds.{key}": value for key, value in changes.items()})
