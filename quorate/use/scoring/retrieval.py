"""Scores a model, or two, on images with captions. The recalls and their intervals are those of a run's report."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from pathlib import Path

import torch

from quorate.data.images import Images
from quorate.learning.caption_texts import caption_warnings
from quorate.learning.captions import Captions
from quorate.learning.inference.classifier import Classifier, Unreadable, readable
from quorate.learning.inference.embedder import zero_shot_of
from quorate.reports.retrieval import too_long
from quorate.schemas.from_events.retrieval import mean_recalls
from quorate.schemas.scores._paired import tested
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.intervals import effective_size
from quorate.schemas.scores.retrieval import Recalls
from quorate.schemas.scores.retrieval_evaluation import RecallGain, RetrievalEvaluation
from quorate.use.labelled.source import Labelled
from quorate.use.open_model import Opened
from quorate.use.scoring.columns import split_by
from quorate.use.scoring.scores import units_of_intervals
from quorate.use.scoring.seen import seen_by
from quorate.workers.scoring._pairing import grouped_pairs, paired
from quorate.workers.scoring.owner_scores import Scored
from quorate.workers.scoring.recalls import searched

Places = Sequence[int]


@dataclass(frozen=True)
class _Model:
    """A model's evaluation, with its vectors. is_seen: for each image, whether it has learned from it or its group."""

    evaluation: RetrievalEvaluation
    vectors: Scored
    is_seen: torch.Tensor


def evaluate_pairs(
    models: Sequence[Opened], labelled: Labelled, by: Sequence[str], site: Path | None
) -> RetrievalEvaluation:
    """The recalls of the first model, with those of the second if there are two. Raises ConfigError, DataError."""
    for name in by:
        split_by(name, labelled)  # a wrong name must not wait for the encoding
    labelled = labelled.without(_unreadable(zero_shot_of(models[0].classifier), labelled))
    columns = {name: split_by(name, labelled) for name in by}
    units = units_of_intervals(labelled.images)
    first, *others = (_scored(model, labelled, units, columns, site) for model in models)
    return _compared(first, others[0], _once(labelled.images)) if others else first.evaluation


def _unreadable(model: Classifier, labelled: Labelled) -> dict[int, str]:
    """The reasons by the images' places. This fills the cache from which zero-shot then reads."""
    answers = enumerate(model._answers(labelled.images.paths))
    return {place: answer.why for place, answer in answers if isinstance(answer, Unreadable)}


def _vectors(model: Classifier, labelled: Labelled, units: torch.Tensor) -> Scored:
    """The embeddings of all images and captions. Raises DataError."""
    images = torch.stack([answer.probabilities for answer in readable(model._answers(labelled.images.paths))])
    texts = model.embed_texts(list(chain(*labelled.images.texts)))
    captions = Captions(texts, torch.arange(len(texts)), torch.tensor(list(map(len, labelled.images.texts))))
    return Scored(images, torch.zeros(len(images)), units, captions=captions)


def _among(vectors: Scored, places: Places) -> Scored:
    """Only these images with their captions, or a sample if they are too many."""
    assert vectors.captions is not None, "`_vectors` gives them"
    chosen = torch.tensor(places)
    units = torch.unique(vectors.unit_numbers[chosen], return_inverse=True)[1]
    return searched([replace(vectors._take(chosen), units=units, captions=vectors.captions.select(chosen))])


def _recalls(model: Scored, zero_shot: Scored, places: Places) -> Recalls:
    own = _among(model, places)
    reported = own.recalls(_among(zero_shot, places))
    assert reported is not None, "it has captions"
    return mean_recalls([reported], [effective_size(reported.images, grouped_pairs(own.unit_numbers))])


def _headline(recalls: Recalls, searched: Scored) -> Headline:
    return Headline(
        measure="recall",
        score=recalls.final["mean"],
        images=recalls.images,
        units=effective_size(recalls.images, grouped_pairs(searched.unit_numbers)),
        zero_shot=recalls.zero_shot.get("mean"),
    )


def _gain(model: Scored, other: Scored, places: Places) -> RecallGain:
    after, before = _among(model, places), _among(other, places)
    mean, p = tested([paired(before.hits[:, -1], after.hits[:, -1], after.unit_numbers)])
    return RecallGain(images=len(after.y), mean=mean, p=p)


def _scored(
    opened: Opened,
    labelled: Labelled,
    units: torch.Tensor,
    columns: Mapping[str, Mapping[str, Places]],
    site: Path | None,
) -> _Model:
    zero_shot = _vectors(zero_shot_of(opened.classifier), labelled, units)
    own = _vectors(opened.classifier, labelled, units) if opened.classifier.facts.objective == "captions" else zero_shot
    seen, is_seen = seen_by(opened, labelled, site)
    everything = _once(labelled.images)
    unseen = _unseen(everything, is_seen)
    recalls = _recalls(own, zero_shot, everything)
    of_unseen = _recalls(own, zero_shot, unseen) if unseen else None
    headline = _headline(of_unseen or recalls, _among(own, unseen or everything))
    evaluation = RetrievalEvaluation(
        headline=headline.without_score("seen") if is_seen[everything].all() else headline,
        model=opened.name,
        sha256=opened.adapter.facts.sha256,
        images=len(everything),
        captions=sum(len(labelled.images.texts[place]) for place in everything),
        recalls=recalls,
        unseen=of_unseen,
        by={
            name: {value: _recalls(own, zero_shot, places) for value, places in parts.items()}
            for name, parts in columns.items()
        },
        over_zero_shot=_gain(own, zero_shot, unseen or everything),
        seen=seen,
        unreadable=labelled.unreadable,
        notes=(*opened.notes, *labelled.notes, *_notes(opened.classifier, labelled)),
    )
    return _Model(evaluation, own, is_seen)


def _compared(model: _Model, other: _Model, everything: Places) -> RetrievalEvaluation:
    unseen = _unseen(everything, model.is_seen | other.is_seen)
    changes = {
        "other": other.evaluation,
        "gain": _gain(model.vectors, other.vectors, everything),
        "unseen_gain": _gain(model.vectors, other.vectors, unseen) if unseen else None,
    }
    return model.evaluation.model_copy(update=changes)


def _once(images: Images) -> list[int]:
    """The places of the images, without the files that an earlier owner has too. A run counts these once as well."""
    pairs = list(zip(images.contents, images.clients or images.domains, strict=True))
    first = dict(reversed(pairs))
    return [place for place, (content, owner) in enumerate(pairs) if first[content] == owner]


def _unseen(places: Places, is_seen: torch.Tensor) -> list[int]:
    """Those of the images that were not seen; none if they are all."""
    unseen = [place for place in places if not is_seen[place]]
    return unseen if len(unseen) < len(places) else []


def _notes(model: Classifier, labelled: Labelled) -> Iterator[str]:
    captions = list(chain(*labelled.images.texts))
    backbone = model.features.backbone
    if model.facts.objective != "captions":
        yield f"run {model.facts.run} was trained on classes, so it searches with its untuned backbone"
    if repeated := len(labelled.images) - len(_once(labelled.images)):
        yield f"several owners have the same files, which count once; repeated ones: {repeated:,}"
    if cut := set(backbone.overlong(list(set(captions)))):
        yield too_long(sum(text in cut for text in captions))
    yield from (f"warning: {warning}" for warning in caption_warnings(captions, backbone))
