"""Gives the classes of two models the same names, so that a renamed class does not decide their comparison."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property

import numpy as np

from quorate.orchestrator.experiment.starting_model import folder_of
from quorate.orchestrator.storage._lineage import _journal_before
from quorate.orchestrator.storage.journal import read_journal
from quorate.orchestrator.use.labelled.source import model_names
from quorate.orchestrator.use.open_model import Opened
from quorate.orchestrator.use.scoring.intervals import Numbers
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.errors import ConfigError
from quorate.schemas.events import ContinuedEvent, first
from quorate.workers.inference.classifier import Classifier


@dataclass(frozen=True)
class Translated:
    """A model whose answers count under other names. Classes that get the same name are merged."""

    classifier: Classifier
    renamed: Mapping[str, str]

    @cached_property
    def facts(self) -> AdapterFacts:
        """Those of the model, with the new names."""
        own = self.classifier.facts
        if not self.renamed:
            return own
        thresholds = dict(zip(self._names, own.thresholds or (), strict=False))
        classes = tuple(dict.fromkeys(self._names))
        return own.model_copy(update={"classes": classes, "thresholds": tuple(thresholds.values())})

    def labels(self, probabilities: Numbers) -> list[str]:
        """Return the answer for an image, from the probabilities of the model's own classes."""
        if self.facts.objective != "multi_label":
            return [self._names[probabilities.argmax()]]
        return [self.renamed.get(name, name) for name in self.classifier.labels(probabilities.tolist())]

    def merged(self, probabilities: Numbers) -> Numbers:
        """Return the probabilities (N, K) with a column for each new name."""
        if len(self.facts.classes) == len(self._names):
            return probabilities
        join, names = np.max if self.facts.objective == "multi_label" else np.sum, np.array(self._names)
        columns = [join(probabilities[:, names == name], axis=1) for name in self.facts.classes]
        return np.stack(columns, axis=1).clip(0, 1)

    @cached_property
    def _names(self) -> list[str]:
        return [self.renamed.get(name, name) for name in self.classifier.facts.classes]


def renames_of(
    model: Opened, models: Sequence[Opened], classes: Sequence[str], asked: Mapping[str, str]
) -> dict[str, str]:
    """Return the new names of a model's classes in a comparison. classes: of the images. asked: with `--rename`."""
    renamed = asked_of(model, asked) if models[1:] else {}
    for other in models:
        forward, backward = _recorded(model.adapter.facts, other), _recorded(other.adapter.facts, model)
        followed = {old: new for old, new in forward.items() if not _has_only_old_name(classes, old, new, other)}
        undone = {
            new: old
            for old, new in backward.items()
            if _has_only_old_name(classes, old, new, model) and list(backward.values()).count(new) == 1
        }
        renamed = followed | undone | renamed
    return renamed


def _has_only_old_name(classes: Sequence[str], old: str, new: str, later: Opened) -> bool:
    """Whether the images still have a name that the later model has given up, and lack its new one."""
    is_given_up = old not in later.adapter.facts.classes
    return is_given_up and bool(model_names(classes, [old])) and not model_names(classes, [new])


def asked_of(model: Opened, asked: Mapping[str, str]) -> dict[str, str]:
    """Return the renames of which a model has only the old name."""
    known = model.adapter.facts.classes
    return {own: asked[old] for old, own in model_names(asked, known).items() if not model_names([asked[old]], known)}


def _recorded(earlier: AdapterFacts, later: Opened) -> dict[str, str]:
    """What the runs from one model to the other have renamed, as far as their folders are here."""
    if earlier.run == later.adapter.facts.run or not (folder := folder_of(later.adapter, later.file)):
        return {}
    with suppress(ConfigError):
        events, renamed = read_journal(folder), dict[str, str]()
        while (start := first(events, ContinuedEvent)).run:
            renamed |= {old: renamed.get(new, new) for old, new in start.class_changes.renamed.items()}
            if start.run == earlier.run:
                return {old: new for old, new in renamed.items() if old in earlier.classes and old != new}
            events = _journal_before(start.run, events[0])
    return {}
