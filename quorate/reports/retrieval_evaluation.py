"""Builds the document of an evaluation on captions."""

from collections.abc import Iterator, Mapping

from quorate.infra.terminal.formatting import counted, percent
from quorate.orchestrator.outcome.confidence_intervals import span, with_span
from quorate.reports import evaluation_document as shared
from quorate.reports.document import Document, Fact, Rows, Section
from quorate.reports.retrieval import FEWER, NAMES
from quorate.schemas.advice import Advice, Command
from quorate.schemas.scores.retrieval import RANKS, RECALLS, Recalls
from quorate.schemas.scores.retrieval_evaluation import RecallGain, RetrievalEvaluation

_NOTE = (
    "Recall@K is the share of queries with a match among the first K results. Each caption counts singly, and matches "
    "only its own image. The intervals count images or their groups."
)


def of_evaluation(evaluation: RetrievalEvaluation, typed: shared.Typed) -> Document:
    """Return the document."""
    first, *others = tables(evaluation)
    scores = Section("recalls", heading(evaluation), list(sentences(evaluation)), first, others, _NOTE, role="lead")
    mean = evaluation.main.final["mean"]
    facts = [Fact("mean recall", percent(mean.value), f"95 % interval {span(mean)}")]
    advice, *commands = next_step(evaluation, typed.model or "MODEL")
    return Document(
        heading(evaluation), [result(evaluation)], facts, sections=[scores], advice=advice, commands=commands
    )


def heading(evaluation: RetrievalEvaluation) -> str:
    """Which model was scored on how many pairs."""
    return f"{evaluation.model} on {counted(evaluation.images, 'image')} with {counted(evaluation.captions, 'caption')}"


def tables(evaluation: RetrievalEvaluation) -> Iterator[Rows]:
    """The recalls among all images and among the unseen ones, and then the mean recalls of `--by`."""
    other = evaluation.other
    models = {"first": evaluation.recalls, "other": other.recalls} if other else {"model": evaluation.recalls}
    yield _of_recalls(f"among {counted(evaluation.recalls.images, 'image')}", models)
    for name, own in (("first" if other else "model", evaluation), ("other", other)):
        if own and own.unseen:
            yield _of_recalls(f"among {counted(own.unseen.images, 'unseen image')}", {name: own.unseen})
    for name, parts in evaluation.by.items():
        rows = [[value, f"{own.images:,}", *_cells({"": own}, "mean")] for value, own in parts.items()]
        yield Rows(f"by {name}", (name, "images", "zero-shot", "mean recall"), rows)


def sentences(evaluation: RetrievalEvaluation) -> Iterator[str]:
    """What the reader must know beside the tables."""
    if evaluation.recalls.images < evaluation.images:
        yield f"Each query searches a fixed sample of at most {evaluation.recalls.images:,} images."
    yield f"{FEWER}, so compare only recalls among equally many."
    yield shared.about_seen(evaluation, "The model", "table")
    yield _gain_sentence("zero-shot", evaluation.over_zero_shot, "unseen " if evaluation.unseen else "")
    if (other := evaluation.other) and evaluation.gain:
        yield f"The other model is {other.model}."
        yield shared.about_seen(other, "It", "table")
        yield _gain_sentence("the other model", evaluation.gain, "")
    if evaluation.unseen_gain:
        yield _gain_sentence("the other model", evaluation.unseen_gain, "unseen ")


def result(evaluation: RetrievalEvaluation) -> str:
    """How good the model is, on unseen images if some are not."""
    main = evaluation.main
    model = "the first model" if evaluation.other else "the model"
    images = counted(main.images, "unseen image" if evaluation.unseen else "image")
    said = f"Result: {model} has a mean recall of {with_span(main.final['mean'], ' %')} among {images}"
    said += f" ({percent(main.zero_shot['mean'])} without training){shared.after_result(evaluation)}"
    if main.images <= max(RANKS):
        said += f" These are too few: the first {max(RANKS)} results always hold a query's image."
    return said


def next_step(evaluation: RetrievalEvaluation, model: str = "MODEL") -> list[str]:
    """A sentence, and then its commands. model: as a command names it."""
    if shared.is_all_seen(evaluation):
        return ["Next: score it on images with captions that it has not seen."]
    if evaluation.over_zero_shot.mean.high < 0:
        return ["Next: the training has hurt on these images, so start a new run that includes some like them."]
    search = Command("search", Advice(model), "FOLDER", "TEXT")
    return ["Next: if this recall is good enough, search your images.", search]


def _of_recalls(title: str, models: Mapping[str, Recalls]) -> Rows:
    rows = [[name, *_cells(models, key)] for name, key in zip(NAMES, RECALLS, strict=True)]
    return Rows(shared.INTERVALS, (title, "zero-shot", *models), rows)


def _cells(models: Mapping[str, Recalls], key: str) -> list[str]:
    """Zero-shot is that of the first model's backbone."""
    zero_shot = next(iter(models.values())).zero_shot[key]
    return [percent(zero_shot, ""), *(with_span(own.final[key]) for own in models.values())]


def _gain_sentence(other: str, gain: RecallGain, unseen: str) -> str:
    verdict = "it is better" if gain.mean.value > 0 else "it is worse"
    verdict = verdict if gain.p < shared.RISK else "the difference may be chance"
    figures = shared.points(gain.mean, gain.p, "points of mean recall")
    return f"Against {other}, among {counted(gain.images, f'{unseen}image')}, {verdict}: {figures}."
