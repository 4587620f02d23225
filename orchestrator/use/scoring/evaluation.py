"""Scores a model, or two, on all images of a folder, a table, an experiment or a site."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import compress
from pathlib import Path

import numpy as np

from quorate.orchestrator.discovery.reading import Choices
from quorate.orchestrator.formatting import listed, path_text
from quorate.orchestrator.reports.html.file import _write
from quorate.orchestrator.use.labelled.for_model import labelled_for
from quorate.orchestrator.use.labelled.source import Labelled, model_names
from quorate.orchestrator.use.open_model import Opened
from quorate.orchestrator.use.scoring import intervals
from quorate.orchestrator.use.scoring.columns import split_by
from quorate.orchestrator.use.scoring.intervals import Mask
from quorate.orchestrator.use.scoring.scores import Answers, calibration, confusion, mistakes, scores
from quorate.orchestrator.use.scoring.seen import record_of
from quorate.schemas._scored import Evaluation, Seen
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.errors import ConfigError
from quorate.workers.data._scoring_split import learned_from
from quorate.workers.inference._answer import Answer
from quorate.workers.inference.classifier import Classifier, Unreadable


@dataclass(frozen=True)
class _Scored:
    """A model with its answers. is_seen: for each image, whether the model has learned from it or from its group."""

    evaluation: Evaluation
    answers: Answers
    is_seen: Mask


def evaluate(
    models: Sequence[Opened], source: Path, choices: Choices, by: Sequence[str] = (), site: Path | None = None
) -> Evaluation:
    """The scores of the first model, with those of the second if there are two. Raises ConfigError, DataError.

    by: columns to split the scores by. site: the site.yaml whose records tell what was trained on.
    """
    labelled, added = labelled_for(models, source, choices, site)
    classifiers = [_fitting(model.classifier, labelled) for model in models]
    for name in by:
        split_by(name, labelled)  # a wrong name must not wait for the encoding
    labelled, answered = _answered(classifiers, labelled)
    columns = {name: split_by(name, labelled) for name in by}
    first, *others = (
        _scored(model, _as_arrays(classifier, answers, labelled), labelled, columns, site)
        for model, classifier, answers in zip(models, classifiers, answered, strict=True)
    )
    found = _compared(first, others[0]) if others else first.evaluation
    return found.model_copy(update={"options_of_run": str(added)})


def write_page(evaluation: Evaluation, path: Path) -> None:
    """Write the page of an evaluation. Raises ConfigError."""
    from quorate.orchestrator.reports.html import _evaluation_page  # noqa: PLC0415 (matplotlib takes a second)

    _write(_evaluation_page.render(evaluation), path)


def _fitting(model: Classifier, labelled: Labelled) -> Classifier:
    """The model as it can be scored on these images. One that was trained on captions chooses among their classes."""
    images, facts = labelled.images, model.facts
    if images.objective == "multi_label" and facts.objective != "multi_label":
        message = f"the images have several labels each, but the model of run {facts.run} gives one"
        raise ConfigError(message, hint="score it on images with one class each")
    if facts.objective == "captions":
        if len(images.classes) < 2:
            raise ConfigError(f"run {facts.run} was trained on captions", hint="it needs images of two or more classes")
        return model.among(images.classes)
    if not model_names(images.classes, facts.classes):
        message = f"run {facts.run} knows none of the classes of these images: {listed(images.classes, 5)}"
        hint = f"it has {listed(facts.classes, 5)}; use --rename OLD=NEW or choose others with --role class=FIELD"
        raise ConfigError(message, hint=labelled.with_offers(hint))
    return model


def _answered(models: Sequence[Classifier], labelled: Labelled) -> tuple[Labelled, list[list[Answer]]]:
    """The images that all models can read, and the answers of each model for these. Raises DataError if none is."""
    found = [list(model._answers(labelled.images.paths)) for model in models]
    reasons = {i: answer.why for own in found for i, answer in enumerate(own) if isinstance(answer, Unreadable)}
    readable = labelled.without(reasons)
    return readable, [[a for i, a in enumerate(own) if isinstance(a, Answer) and i not in reasons] for own in found]


def _as_arrays(model: Classifier, answers: Sequence[Answer], labelled: Labelled) -> Answers:
    has_several, left_out = model.facts.objective == "multi_label", _without_column(model.facts, labelled)
    known = [name for name in model.facts.classes if name not in left_out]
    names = model_names(labelled.images.classes, known)
    classes = (*known, *(name for name in labelled.images.classes if name not in names))
    places = {name: place for place, name in enumerate(classes)}
    probabilities = np.stack([answer.probabilities.numpy() for answer in answers]).astype(np.float64)
    truth, predicted = (np.zeros((len(answers), len(classes)), dtype=bool) for _ in range(2))
    for i, (labels, row) in enumerate(zip(labelled.labels, probabilities, strict=True)):
        truth[i, [places[names.get(label, label)] for label in labels]] = True
        given = model.labels(row.tolist()) if has_several else [known[row.argmax()]]
        predicted[i, [places[name] for name in given if name not in left_out]] = True
    probabilities = probabilities[:, [name not in left_out for name in model.facts.classes]]
    unfamiliar, unsure = _flag([a.unfamiliar for a in answers]), _flag([a.unsure for a in answers])
    return Answers(classes, truth, predicted, probabilities, labelled.units, has_several, unfamiliar, unsure)


def _without_column(facts: AdapterFacts, labelled: Labelled) -> list[str]:
    """The labels of a model on which a table with a column for each label says nothing."""
    columns, renamed = labelled.recipe.flags, labelled.recipe.classes
    if not columns or facts.objective != "multi_label":
        return []
    names = [*labelled.images.classes, *(renamed.get(name, name) for name in columns)]
    named = set(model_names(names, facts.classes).values())
    return [name for name in facts.classes if name not in named]


def _flag(values: Sequence[bool | None]) -> Mask | None:
    return None if None in values else np.array(values, dtype=bool)


def _scored(
    opened: Opened, answers: Answers, labelled: Labelled, columns: Mapping[str, Mapping[str, list[int]]],
    site: Path | None,
) -> _Scored:  # fmt: skip
    facts, paths = opened.adapter.facts, list(map(path_text, labelled.images.paths))
    seen, is_seen = None, np.zeros(len(paths), dtype=bool)
    if record := record_of(opened, labelled, site):
        same, related = learned_from(labelled.images, record)
        images, same_group = tuple(compress(paths, same)), tuple(compress(paths, related))
        seen, is_seen = Seen(images=images, same_group=same_group, is_complete=record.is_complete), same | related
    evaluation = Evaluation(
        model=opened.name,
        sha256=facts.sha256,
        objective="multi_label" if answers.has_several_labels else "single_label",
        scores=scores(answers),
        unseen=scores(answers.take(~is_seen)) if _is_part(is_seen) else None,
        by={
            name: {value: scores(answers.take(own)) for value, own in parts.items()} for name, parts in columns.items()
        },
        confusion=confusion(answers),
        calibration=calibration(answers),
        lacking=answers.classes[answers.known :],
        seen=seen,
        mistakes=mistakes(answers, paths),
        unreadable=labelled.unreadable,
        notes=(*opened.notes, *labelled.notes, *_notes(facts, labelled)),
    )
    return _Scored(evaluation, answers, is_seen)


def _compared(model: _Scored, other: _Scored) -> Evaluation:
    right, others, units = model.answers.right, other.answers.right, model.answers.units
    unseen = ~(model.is_seen | other.is_seen)
    changes = {"other": other.evaluation, "gain": intervals.gain(right, others, units)}
    if _is_part(unseen):
        changes["unseen_gain"] = intervals.gain(right[unseen], others[unseen], units[unseen])
    return model.evaluation.model_copy(update=changes)


def _is_part(images: Mask) -> bool:
    return bool(images.any() and not images.all())


def _notes(facts: AdapterFacts, labelled: Labelled) -> Iterator[str]:
    left_out = _without_column(facts, labelled)
    if unread := sorted(set(model_names(labelled.unused_columns, left_out).values())):
        yield f"labels that are not scored, because their columns are unused or not only 0 and 1: {', '.join(unread)}"
    if left_out := [name for name in left_out if name not in unread]:
        yield f"labels that are not scored, because the table has no column for them: {', '.join(left_out)}"
    if facts.thresholds and facts.objective == "single_label":
        yield f"the scores are those of the likeliest class; they do not use the thresholds of run {facts.run}"
