"""Scores a model, or two, on all images of a folder, a table, an experiment or a site."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain, compress
from pathlib import Path

import numpy as np
import torch

from quorate.data.images import Mask
from quorate.data.label_matrix import label_matrix
from quorate.data.splitting.split_gaps import review_of
from quorate.discovery.options import Option
from quorate.discovery.reading import Choices
from quorate.infra.terminal.formatting import counted, listed, path_text
from quorate.learning.inference.classifier import Answer, Classifier, Unreadable
from quorate.reports.html.file import _write
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.objective import THRESHOLD, UNKNOWN
from quorate.schemas.scores._scored import Evaluation
from quorate.schemas.scores.retrieval_evaluation import RetrievalEvaluation
from quorate.use.labelled.for_model import labelled_for
from quorate.use.labelled.source import Labelled, model_names
from quorate.use.open_model import Opened
from quorate.use.scoring.columns import split_by
from quorate.use.scoring.retrieval import evaluate_pairs
from quorate.use.scoring.scores import Answers, calibration, gain, headline, mistakes, scores, units_of_intervals
from quorate.use.scoring.seen import seen_by
from quorate.use.scoring.shared_names import Translated, asked_of, with_shared_names


@dataclass(frozen=True)
class _Scored:
    """A model with its answers. is_seen: for each image, whether the model has learned from it or from its group."""

    evaluation: Evaluation
    answers: Answers
    is_seen: torch.Tensor


def evaluate(
    models: Sequence[Opened], source: Path, choices: Choices, by: Sequence[str] = (), site: Path | None = None
) -> Evaluation | RetrievalEvaluation:
    """The scores of the first model, with those of the second if there are two. Raises ConfigError, DataError.

    by: columns to split the scores by. site: the site.yaml whose records tell what was trained on.
    """
    labelled, added = _read(models, source, choices, site)
    labelled = labelled.for_scores()
    if labelled.images.objective == "captions":
        return evaluate_pairs(models, labelled, by, site)
    labelled, renames = with_shared_names(models, labelled, choices.classes)
    classifiers = [_fitting(model.classifier, own, labelled) for model, own in zip(models, renames, strict=True)]
    labelled = _with_known_labels(labelled, classifiers)
    for name in by:
        split_by(name, labelled)  # a wrong name must not wait for the encoding
    labelled, answered = _answered(classifiers, labelled)
    columns = {name: split_by(name, labelled) for name in by}
    units = units_of_intervals(labelled.images)
    first, *others = (
        _scored(
            model, classifier.renamed, _as_arrays(classifier, answers, labelled, units), labelled, columns, site=site
        )
        for model, classifier, answers in zip(models, classifiers, answered, strict=True)
    )
    found = _compared(first, others[0]) if others else first.evaluation
    review = review_of(labelled.images, np.arange(len(labelled.images)))
    return found.model_copy(update={"options_of_run": str(added), "review": review})


def _read(models: Sequence[Opened], source: Path, choices: Choices, site: Path | None) -> tuple[Labelled, Option]:
    """The images. In a comparison, `--rename` may name a class that only a model has."""
    try:
        return labelled_for(models, source, choices, site, takes_captions=True)
    except ConfigError, DataError:
        of_models = [old for model in models for old in asked_of(model, choices.classes, models)]
        if not (models[1:] and (unused := model_names(choices.classes, of_models))):
            raise
        classes = {old: new for old, new in choices.classes.items() if old not in unused}
        labelled, added = labelled_for(models, source, replace(choices, classes=classes), site)
        if model_names(unused, labelled.images.classes):  # the images have it too, and could not be renamed
            raise
        return labelled, added


def write_page(evaluation: Evaluation | RetrievalEvaluation, path: Path) -> None:
    """Write the page of an evaluation. Raises ConfigError."""
    from quorate.reports.html import _evaluation_page  # noqa: PLC0415 (matplotlib takes a second)

    if isinstance(evaluation, RetrievalEvaluation):
        _write(_evaluation_page.render_retrieval(evaluation), path)
    else:
        _write(_evaluation_page.render(evaluation), path)


def _fitting(model: Classifier, renamed: Mapping[str, str], labelled: Labelled) -> Translated:
    """The model as it can be scored on these images. One that was trained on captions chooses among their classes."""
    translated = Translated(model, renamed)
    images, facts = labelled.images, translated.facts
    if images.objective == "multi_label" and facts.objective != "multi_label":
        message = f"the images have several labels each, but the model of run {facts.run} gives one"
        raise ConfigError(message, hint="score it on images with one class each")
    if facts.objective == "captions":
        if len(images.classes) < 2:
            raise ConfigError(f"run {facts.run} was trained on captions", hint="it needs images of two or more classes")
        return Translated(model.among(images.classes), {})
    if not model_names(images.classes, facts.classes):
        message = f"run {facts.run} knows none of the classes of these images: {listed(images.classes, 5)}"
        hint = advise(
            "it has {}; use {} or choose others with {}",
            listed(facts.classes, 5),
            Flag("rename", {"OLD": "NEW"}),
            Flag("role", {"class": "FIELD"}),
        )
        raise ConfigError(message, hint=labelled.with_offers(hint))
    return translated


def _with_known_labels(labelled: Labelled, models: Sequence[Translated]) -> Labelled:
    """Without the images on which one of the models cannot be scored, because none of their labels is known."""
    is_blank = np.any([_unknown(model.facts, labelled)[1].all(axis=1) for model in models], axis=0)
    if not is_blank.any():
        return labelled
    images = replace(labelled.images.take(np.flatnonzero(~is_blank)), splits=labelled.images.splits)
    note = f"left out, because none of their labels is known: {counted(int(is_blank.sum()), 'image')}"
    return replace(labelled, images=images, notes=(*labelled.notes, note))


def _answered(models: Sequence[Translated], labelled: Labelled) -> tuple[Labelled, list[list[Answer]]]:
    """The images that all models can read, and the answers of each model for these. Raises DataError if none is."""
    found = [list(model.classifier._answers(labelled.images.paths)) for model in models]
    reasons = {i: answer.why for own in found for i, answer in enumerate(own) if isinstance(answer, Unreadable)}
    readable = labelled.without(reasons)
    return readable, [[a for i, a in enumerate(own) if isinstance(a, Answer) and i not in reasons] for own in found]


def _as_arrays(model: Translated, answers: Sequence[Answer], labelled: Labelled, units: torch.Tensor) -> Answers:
    facts, has_several = model.facts, model.facts.objective == "multi_label"
    classes, unknown = _unknown(facts, labelled)
    names, places = model_names(labelled.images.classes, facts.classes), {name: k for k, name in enumerate(classes)}
    probabilities = np.stack([answer.probabilities.numpy() for answer in answers]).astype(np.float64)
    truth, predicted = np.zeros((2, *unknown.shape), dtype=bool)
    for i, (labels, row) in enumerate(zip(labelled.labels, probabilities, strict=True)):
        truth[i, [places[names.get(label, label)] for label in labels]] = True
        predicted[i, [places[name] for name in model.labels(row)]] = True
    unknown &= ~truth  # the images may spell one label of the model in two ways
    kept: Mask = np.asarray(~unknown.all(axis=0))
    thresholds = (facts.thresholds or (THRESHOLD,) * len(facts.classes)) if has_several else ()
    return Answers(
        classes=tuple(compress(classes, kept)),
        labels=torch.tensor(np.where(unknown, UNKNOWN, truth)[:, kept], dtype=torch.int8),
        predicted=torch.tensor((predicted & ~unknown)[:, kept]),
        probabilities=torch.tensor(model.merged(probabilities)[:, kept[: len(facts.classes)]]),
        units=units,
        has_several_labels=has_several,
        unfamiliar=_flag([answer.unfamiliar for answer in answers]),
        unsure=_flag([answer.unsure for answer in answers]),
        thresholds=tuple(compress(thresholds, kept)),
    )


def _unknown(facts: AdapterFacts, labelled: Labelled) -> tuple[tuple[str, ...], Mask]:
    """The classes of a model and then those that it lacks, and which of them are unknown for each image."""
    images = labelled.images
    names = model_names([*images.classes, *images.recorded, *chain(*images.unknown)], facts.classes)
    classes = (*facts.classes, *(name for name in images.classes if name not in names))
    spelled = {of_model: name for name, of_model in sorted(names.items())}
    return classes, label_matrix(images, [spelled.get(name, name) for name in classes]) == UNKNOWN


def _flag(values: Sequence[bool | None]) -> torch.Tensor | None:
    return None if None in values else torch.tensor(values)


def _scored(
    opened: Opened, renamed: Mapping[str, str], answers: Answers, labelled: Labelled,
    columns: Mapping[str, Mapping[str, list[int]]], *, site: Path | None,
) -> _Scored:  # fmt: skip
    facts = Translated(opened.classifier, renamed).facts if renamed else opened.adapter.facts
    paths = list(map(path_text, labelled.images.paths))
    seen, is_seen = seen_by(opened, labelled, site)
    unseen = answers.take(~is_seen) if _is_part(is_seen) else None
    evaluation = Evaluation(
        model=opened.name,
        sha256=facts.sha256,
        objective="multi_label" if answers.has_several_labels else "single_label",
        headline=headline(answers).without_score("seen") if is_seen.all() else headline(unseen or answers),
        scores=scores(answers),
        unseen=scores(unseen) if unseen else None,
        by={
            name: {value: scores(answers.take(own)) for value, own in parts.items()} for name, parts in columns.items()
        },
        confusion=answers.counts.cells,
        calibration=calibration(answers),
        lacking=answers.classes[answers.known :],
        seen=seen,
        mistakes=mistakes(answers, paths),
        unreadable=labelled.unreadable,
        notes=(*opened.notes, *labelled.notes, *_notes(facts, labelled, answers)),
    )
    return _Scored(evaluation, answers, is_seen)


def _compared(model: _Scored, other: _Scored) -> Evaluation:
    """With one class per image, only the images count whose class both models know."""
    both, unseen = (model.answers, other.answers), ~(model.is_seen | other.is_seen)
    shared = ~(model.answers.is_lacking | other.answers.is_lacking)
    shared |= all(own.has_several_labels for own in both)
    changes: dict[str, object] = {"other": other.evaluation}
    if shared.any():
        changes["gain"] = gain(*(own.take(shared) for own in both))
    if _is_part(unseen[shared]):
        changes["unseen_gain"] = gain(*(own.take(shared & unseen) for own in both))
    return model.evaluation.model_copy(update=changes)


def _is_part(images: torch.Tensor) -> bool:
    return bool(images.any() and not images.all())


def _notes(facts: AdapterFacts, labelled: Labelled, answers: Answers) -> Iterator[str]:
    left_out = [name for name in facts.classes if name not in answers.classes]
    causes = dict.fromkeys(left_out, "the table has no column for them")
    for titles, cause in (
        (labelled.unused_columns if left_out else (), "their columns are unused or not only 0 and 1"),
        (labelled.images.recorded, "they are unknown for every image"),
    ):
        causes |= dict.fromkeys(model_names(titles, left_out).values(), cause)
    for cause in sorted(set(causes.values()), reverse=True):
        yield f"labels that are not scored, because {cause}: {', '.join(n for n in left_out if causes[n] == cause)}"
    if facts.thresholds and facts.objective == "single_label":
        yield f"the scores are those of the likeliest class; they do not use the thresholds of run {facts.run}"
