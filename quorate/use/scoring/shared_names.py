"""Gives the classes of two models and of the images the same names, so that no rename decides a comparison.

Two classes are the same if they had one name in the last run that both models descend from. Without such a run, their
present names decide. Classes that either model has merged count as one.
"""

from collections import ChainMap
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np
import numpy.typing as npt

from quorate.data.images import Images
from quorate.infra.terminal.formatting import listed
from quorate.learning.inference.classifier import Classifier
from quorate.orchestrator.experiment.starting_model import folder_of
from quorate.orchestrator.storage._lineage import _journal_before
from quorate.orchestrator.storage.journal import read_journal
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import ConfigError
from quorate.schemas.events import ContinuedEvent, first
from quorate.use.labelled.source import Labelled, model_names
from quorate.use.open_model import Opened

Numbers = npt.NDArray[np.float64]

FIRST, OTHER, IMAGES = range(3)

Class = tuple[int, str]
"""Who has a class (FIRST, OTHER or IMAGES), and its name there."""

Naming = Mapping[str, Class]
"""The classes of a model, by the names that they had in one run."""

History = dict[str, dict[str, str]]
"""For a model's run and then for each earlier one, the model's names for the classes that were renamed since."""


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
        join = np.maximum if self.facts.objective == "multi_label" else np.add
        names = np.array(self._names)
        columns = [join.reduce(probabilities[:, names == name], axis=1) for name in self.facts.classes]
        return np.stack(columns, axis=1).clip(0, 1)

    @cached_property
    def _names(self) -> list[str]:
        return [self.renamed.get(name, name) for name in self.classifier.facts.classes]


@dataclass(frozen=True)
class _Model:
    """One of the two models. answers: the name of each class after `--rename`. history: see `renames_since`."""

    who: int
    name: str
    answers: Mapping[str, str]
    history: History

    @classmethod
    def of(cls, who: int, models: Sequence[Opened], asked: Mapping[str, str], history: History) -> "_Model":
        model = models[who]
        answers = {name: name for name in model.adapter.facts.classes} | asked_of(model, asked, models)
        return cls(who, model.name, answers, history)

    def naming(self, run: str = "") -> Naming:
        """Return its classes by their present names, and by those that they had in this run."""
        earlier = {old: self.answers[new] for old, new in self.history.get(run, {}).items() if new in self.answers}
        present = {name: name for name in self.answers.values()}
        return {name: (self.who, own) for name, own in {**self.answers, **present, **earlier}.items()}

    def renames(self, names: Mapping[Class, str]) -> dict[str, str]:
        """Return the shared names of those of its classes that have another one."""
        return _changed({own: names[self.who, name] for own, name in self.answers.items()})


def with_shared_names(
    models: Sequence[Opened], labelled: Labelled, asked: Mapping[str, str]
) -> tuple[Labelled, list[dict[str, str]]]:
    """Return the images with the shared names and notes on these, and the renames for the answers of each model.

    models: one or two. asked: with `--rename`, which the images have followed already.
    """
    if len(models) < 2:
        return labelled, [{}]
    labels = tuple(dict.fromkeys((*labelled.images.classes, *labelled.images.recorded)))
    histories = [renames_since(model) for model in models]
    ancestor = next((run for run in histories[FIRST] if run in histories[OTHER]), "")
    on_record = {pair for history in histories for pair in history.get(ancestor, {}).items()}
    asked = dict(pair for pair in asked.items() if pair not in on_record)
    first, other = (_Model.of(who, models, asked, _back_to(ancestor, histories[who])) for who in (FIRST, OTHER))

    classes = [*((IMAGES, label) for label in labels), *first.naming().values(), *other.naming().values()]
    links = [*_links_of_models(first.naming(ancestor), other.naming(ancestor)), *_links_of_labels(labels, first, other)]
    names = _shared_names(_connected(classes, links))

    renames = [model.renames(names) for model in (first, other)]
    of_images = _changed({label: names[IMAGES, label] for label in labels})
    notes = (
        *labelled.notes,
        *_on_renames(f"the answers of {first.name}", renames[FIRST]),
        *_on_renames(f"the answers of {other.name}", renames[OTHER]),
        *_on_renames("the images", of_images),
        *_on_unclear_labels(labels, first, other, names),
        *_on_unused_options(asked, models),
    )
    return replace(labelled, images=_renamed(labelled.images, of_images), notes=notes), renames


def asked_of(model: Opened, asked: Mapping[str, str], models: Sequence[Opened]) -> dict[str, str]:
    """Return the renames for a model's answers.

    If it has the new name too, the rename is a merge. That is meant only for the images if all models have the old
    name, or if another rename gives it to other images, as with `1=0` and `2=1`.
    """
    known = model.adapter.facts.classes
    return {
        own: model_names([asked[old]], known).get(asked[old], asked[old])
        for old, own in model_names(asked, known).items()
        if not (_has(model, asked[old]) and (old in asked.values() or all(_has(other, old) for other in models)))
    }


def _back_to(ancestor: str, history: History) -> History:
    runs = list(history)
    return {run: history[run] for run in runs[: runs.index(ancestor) + 1]} if ancestor else history


def _has(model: Opened, name: str) -> bool:
    return bool(model_names([name], model.adapter.facts.classes))


def _links_of_models(one: Naming, other: Naming) -> Iterator[tuple[Class, Class]]:
    return ((one[name], found) for name, found in _meanings(list(one), other).items())


def _links_of_labels(labels: Sequence[str], first: _Model, other: _Model) -> Iterator[tuple[Class, Class]]:
    """Each label with its class. The present names of the first model come first, and earlier names last."""
    earlier = (model.naming(run) for model in (first, other) for run in model.history)
    meanings = [_meanings(labels, naming) for naming in (first.naming(), other.naming(), *earlier)]
    return (((IMAGES, label), found) for label, found in ChainMap(*meanings).items())


def _meanings(labels: Sequence[str], naming: Naming) -> dict[str, Class]:
    return {label: naming[name] for label, name in model_names(labels, list(naming)).items()}


def _connected(classes: Sequence[Class], links: Iterable[tuple[Class, Class]]) -> list[frozenset[Class]]:
    """The sets of classes that are linked, directly or through others, in the order of their first classes."""
    sets = {one: frozenset([one]) for one in classes}
    for one, other in links:
        joined = sets[one] | sets[other]
        sets |= dict.fromkeys(joined, joined)
    return list(dict.fromkeys(sets.values()))


def _shared_names(sets: Sequence[frozenset[Class]]) -> dict[Class, str]:
    """A name for each set: that in the images, or else that of a model, if they have just one and it is still free."""
    names = dict[frozenset[Class], str]()
    for who in (IMAGES, FIRST, OTHER):
        for classes in sets:
            own = [name for holder, name in classes if holder == who]
            if len(own) == 1 and own[0] not in names.values():
                names.setdefault(classes, own[0])
    for classes in sets:
        all_names = sorted({name for _, name in classes})
        names.setdefault(classes, " or ".join(all_names) if all_names[1:] else f"another {all_names[0]}")
    return {one: name for classes, name in names.items() for one in classes}


def _changed(names: Mapping[str, str]) -> dict[str, str]:
    """The renames that change more than the spelling."""
    return {old: new for old, new in names.items() if old != new and not model_names([old], [new])}


def _on_renames(place: str, renamed: Mapping[str, str]) -> Iterator[str]:
    if renamed:
        yield f"in {place}, {listed([f'{old} counts as {new}' for old, new in renamed.items()], 5)}"


def _on_unclear_labels(
    labels: Sequence[str], first: _Model, other: _Model, names: Mapping[Class, str]
) -> Iterator[str]:
    """If a name has passed to another class, the labels do not show which model's names they are."""
    one, two = (_meanings(labels, model.naming()) for model in (first, other))
    unclear = sorted(label for label in one.keys() & two.keys() if names[one[label]] != names[two[label]])
    if unclear:
        yield (
            f"the models mean different classes by {listed(unclear, 5)}; the images are taken to have the names of "
            f"{first.name} (if they have those of {other.name}, name that model first)"
        )


def _on_unused_options(asked: Mapping[str, str], models: Sequence[Opened]) -> Iterator[str]:
    pairs = [pair for pair in asked.items() if all(_has(model, name) for model in models for name in pair)]
    if names := sorted({name for old, new in pairs if old != new for name in (old, new)}):
        yield advise(
            "both models have {}, so {} changes only the images' labels, and no answers",
            listed(names, 5),
            Flag("rename"),
        )


def _renamed(images: Images, renamed: Mapping[str, str]) -> Images:
    def new(names: Iterable[str]) -> tuple[str, ...]:
        return tuple(dict.fromkeys(renamed.get(name, name) for name in names))

    if not renamed:
        return images
    classes = new(images.classes)
    places = np.array([classes.index(renamed.get(name, name)) for name in images.classes])
    texts, unknown = tuple(map(new, images.texts)), tuple(map(new, images.unknown))
    labels = places[images.labels] if images.objective == "single_label" else images.labels
    return replace(images, classes=classes, labels=labels, texts=texts, unknown=unknown, recorded=new(images.recorded))


def renames_since(model: Opened) -> History:
    """Return the history of a model's classes, as far back as the folders of the runs are here."""
    renamed = dict[str, str]()
    found = {model.adapter.facts.run: renamed}
    if folder := folder_of(model.adapter, model.file):
        with suppress(ConfigError):
            events = read_journal(folder)
            while (start := first(events, ContinuedEvent)).run:
                renamed = renamed | {old: renamed.get(new, new) for old, new in start.class_changes.renamed.items()}
                found.setdefault(start.run, renamed)
                events = _journal_before(start.run, events[0])
    return found
