"""Builds the document of an evaluation, which the terminal and the page show."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from quorate.infra.terminal.formatting import counted, listed, percent
from quorate.orchestrator.outcome import reviews
from quorate.orchestrator.outcome.confidence_intervals import span
from quorate.reports.document import Document, Fact, Rows, Section
from quorate.schemas import early_model
from quorate.schemas.advice import Advice, Command, Flag, advise
from quorate.schemas.scores._scored import Evaluation, EvaluationAtSites, Gain, Scores, ScoresOfClass
from quorate.schemas.scores.intervals import Estimate
from quorate.schemas.scores.retrieval_evaluation import RetrievalEvaluation
from quorate.schemas.scores.review import Review

MOST_ROWS = 30
"""Rows of a table in the terminal. Of more classes, those with the lowest sensitivity or AUC are shown."""
RISK = 0.05
INTERVALS = "in percent, with 95 % intervals"
_OF_CLASSES = (
    "Sensitivity is the share of the images of a class that are recognised. Specificity is the share of the other "
    "images that are not taken for it. Balanced accuracy is the mean sensitivity."
)
_OF_LABELS = (
    "AUC and average precision say how well the model ranks the images, whatever the threshold. By chance, the AUC is "
    "50, and the average precision is about the share of the images that have the label. An image gets a label if its "
    "probability is above the threshold. Sensitivity is the share of the images with the label that get it. "
    "Specificity is the share of the images without it that do not."
)

AnyEvaluation = Evaluation | RetrievalEvaluation

_CELLS: dict[str, Callable[[ScoresOfClass], str]] = {
    "images": lambda c: f"{c.images:,}",
    "unknown": lambda c: f"{c.unknown:,}",
    "threshold": lambda c: percent(c.threshold, ""),
    "sensitivity": lambda c: interval(c.sensitivity),
    "specificity": lambda c: interval(c.specificity),
    "AUC": lambda c: interval(c.auc),
    "average precision": lambda c: interval(c.average_precision),
}


@dataclass(frozen=True)
class Typed:
    """How the commands of the next step name their arguments, quoted for the shell.

    model: None if it cannot be adapted. reading: the options with which the images were read.
    """

    model: str | None = "MODEL"
    images: str = "IMAGES"
    reading: str = ""


def of_evaluation(evaluation: Evaluation, typed: Typed, most: int | None = None) -> Document:
    """Return the document. most: rows of a table."""
    has_several = evaluation.objective == "multi_label"
    main = main_scores(evaluation, evaluation.unseen or evaluation.scores)
    first, *others = of_classes(evaluation.scores.classes, most)
    title, note = ("Labels", _OF_LABELS) if has_several else ("Classes", _OF_CLASSES)
    sections = [
        Section("scores", heading(evaluation), list(sentences(evaluation)), overview(evaluation), role="lead"),
        Section("classes", title, table=first, details=others, note=note),
        *(_by_column(evaluation, name, most) for name in evaluation.by),
    ]
    advice, *commands = next_step(evaluation, typed)
    names = {"balanced": "balanced accuracy"}
    facts = [
        Fact(names.get(name, name), percent(score.value), f"95 % interval {span(score)}")
        for name, score in main.items()
        if score
    ]
    return Document(
        heading(evaluation), [result(evaluation)], facts, sections=sections, advice=advice, commands=commands
    )


def _by_column(evaluation: Evaluation, name: str, most: int | None) -> Section:
    """The classes of each value are shown only where there is no limit on rows."""
    parts = evaluation.by[name]
    of_values = ((value, table) for value, part in parts.items() for table in of_classes(part.classes))
    details = [] if most else [replace(table, title=f"classes of {value}") for value, table in of_values]
    return Section(f"by-{name}", f"By {name}", table=_first(_means(evaluation, name, parts), most), details=details)


def at_sites(found: EvaluationAtSites) -> Document:
    """Return the document of the scores that sites have sent, which also says which sites have sent none."""
    owners = found.owners | ({"all owners": found.total} if found.total and len(found.owners) > 1 else {})
    rows = [[name, f"{own.images:,}", interval(own.accuracy)] for name, own in owners.items()]
    tables = [_first(Rows(INTERVALS, ("owner", "images", "accuracy"), rows), MOST_ROWS)]
    tables += of_classes(found.classes, MOST_ROWS)
    lines = [f"warning: {warning}" for warning in found.warnings]
    lines += [f"No scores came from {listed(found.without_scores)}."] if found.without_scores else []
    if found.left_out:
        lines.append(
            f"Not scored: {counted(found.left_out, 'image')} that the model has learned from, or of their groups."
        )
    scores = Section("scores", f"run {found.run}", lines, details=[table for table in tables if table.rows])
    if not found.total:
        return Document(found.run, ["Result: no site has sent scores."], sections=[scores])
    verdict = f"Result: the model is right on {interval(found.total.accuracy, ' %')}"
    verdict += f" of {counted(found.total.images, 'image')}.{_after_review(found.review)}"
    verdict += _weakest_class(found.classes)
    verdict += _weakest_part("owner", {name: own.accuracy for name, own in found.owners.items()})
    advice = "Next: each owner can see its mistakes at its site."
    command = Command("evaluate", "MODEL", "site.yaml", Flag("html"))
    return Document(found.run, [verdict], sections=[scores], advice=advice, commands=[command])


def next_step(evaluation: Evaluation, typed: Typed) -> list[str]:
    """A sentence, and then its commands. None of them trains on these images, which could then no longer test."""
    if step := _score_again(evaluation):
        return [step]
    if evaluation.model.endswith(" (adapted)"):
        serve = Command("serve", Advice(typed.model or "MODEL"))
        return ["Next: if these scores are good enough, serve the model.", serve]
    if not evaluation.mistakes:
        return ["Next: no image is wrong, so make sure that the labels are not the answers of a model."]
    reading = [Advice(options) for options in (typed.reading, evaluation.options_of_run) if options]
    review = Command("review", Advice(typed.images), *reading)
    advice = (
        "Next: check the labels, and keep these images for testing. If the scores are too low, label others like them"
    )
    if typed.model is None or evaluation.objective != "single_label":
        return [f"{advice}, and train on those too, with start_from.", review]
    adapt = Command("adapt", Advice(typed.model), "OTHER_IMAGES", Advice(typed.reading), Flag("to", "adapted"))
    return [f"{advice}, and adapt the model to those.", review, adapt]


def interval(estimate: Estimate | None, unit: str = "") -> str:
    """A score in percent with its interval: `91.2 (88.0-93.6)`."""
    if estimate is None:
        return "–"
    bounds = span(estimate).replace("100.0", "100")
    return f"{percent(estimate.value, unit)} ({bounds})"


def heading(evaluation: Evaluation) -> str:
    """Which model was scored on how many images."""
    scores = evaluation.scores
    groups = f" ({scores.groups:,} if groups and copies count once)" if scores.groups < scores.images else ""
    return f"{evaluation.model} on {counted(scores.images, 'image')}{groups}"


def overview(evaluation: Evaluation) -> Rows:
    """The main scores: on all images and on the unseen ones, and those of the second model."""
    rows = dict[str, Scores]()
    for role, own in (("first", evaluation), ("other", evaluation.other)):
        if own:
            name = f"{role}: {own.model}"
            rows[name if evaluation.other else "all images"] = own.scores
            rows |= {f"{name}, unseen" if evaluation.other else "unseen": own.unseen} if own.unseen else {}
    return _means(evaluation, "", rows)


def main_scores(evaluation: Evaluation, scores: Scores) -> dict[str, Estimate | None]:
    """The scores of a row by their names, the one that decides first."""
    if evaluation.objective == "multi_label":
        return {"mean AUC": scores.mean_auc, "mAP": scores.average_precision, "all labels right": scores.accuracy}
    return {"accuracy": scores.accuracy, "balanced": scores.balanced_accuracy, "mean AUC": scores.auc}


def of_classes(classes: Sequence[ScoresOfClass], most: int | None = None) -> list[Rows]:
    """A row for each class. most: if there are more, those without images are left out, and the weakest come first.

    Labels with thresholds have two tables: how well their images are ranked, and what the thresholds give.
    """
    has_thresholds = any(c.threshold is not None for c in classes)
    name, weakest = ("label", "weakest labels") if has_thresholds else ("class", "weakest classes")
    if most and len(classes) > most:
        classes = [c for c in classes if c.images]
    if most and len(classes) > most:
        classes, name = sorted(classes, key=lambda c: _value(c.auc if has_thresholds else c.sensitivity)), weakest
    tables: list[tuple[str, ...]] = [("images", "sensitivity", "specificity", "AUC")]
    if has_thresholds:
        counts = ("images", "unknown") if any(c.unknown for c in classes) else ("images",)
        tables = [(*counts, "AUC", "average precision"), ("threshold", "sensitivity", "specificity")]
    cells = {head: [[c.name, *(_CELLS[title](c) for title in head)] for c in classes] for head in tables}
    return [_first(Rows(INTERVALS, (name, *head), rows, by="class"), most) for head, rows in cells.items()]


def of_unseen(evaluation: AnyEvaluation, most: int) -> list[Rows]:
    """The tables of the classes, on the images that the model has not seen."""
    return (
        of_classes((evaluation.unseen or evaluation.scores).classes, most) if isinstance(evaluation, Evaluation) else []
    )


def _first(table: Rows, most: int | None) -> Rows:
    if most is None or len(table.rows) <= most:
        return table
    more = advise(
        "{}: the first {}, and {} more, which {} has", table.title, most, len(table.rows) - most, Flag("json")
    )
    return replace(table, title=more, rows=table.rows[:most])


def sentences(evaluation: Evaluation) -> Iterator[str]:
    """What the reader must know beside the tables."""
    if unknown := evaluation.scores.unknown:
        cells = evaluation.scores.images * len(evaluation.scores.classes)
        yield f"{unknown:,} of the {cells:,} labels {'is' if unknown == 1 else 'are'} unknown. No score counts them."
    yield from _caveats(evaluation, "The model")
    yield from _doubt(evaluation)
    if evaluation.other:
        yield f"The other model is {evaluation.other.model}."
        yield from _caveats(evaluation.other, "It")
        yield from _gains(evaluation, evaluation.other)


def result(evaluation: Evaluation) -> str:
    """How good the model is, on unseen images if some are not, and where it is weakest."""
    scores = evaluation.unseen or evaluation.scores
    images = counted(scores.images, "unseen image" if evaluation.unseen else "image")
    model = "the first model" if evaluation.other else "the model"
    right = "gets all labels right" if evaluation.objective == "multi_label" else "is right"
    said = f"Result: {model} {right} on {interval(scores.accuracy, ' %')} of {images}"
    if scores.mean_auc:
        auc, precision = (interval(score, " %") for score in (scores.mean_auc, scores.average_precision))
        said = f"Result: {model} has a mean AUC of {auc} and an mAP of {precision} on {images}"
    said += after_result(evaluation) + _after_review(evaluation.review)
    said += _weakest_label(scores.classes) if scores.mean_auc else _weakest_class(scores.classes)
    said += " The table of classes includes the seen images, so it may differ." if evaluation.unseen else ""
    for name, parts in evaluation.by.items():
        found = {value: part.mean_auc if scores.mean_auc else part.accuracy for value, part in parts.items()}
        column = f"{name}, including the seen images" if evaluation.unseen else name
        said += _weakest_part(column, {value: score for value, score in found.items() if score})
    return said


def after_result(evaluation: AnyEvaluation) -> str:
    """The end of the result's first sentence, which says if the model may know the images."""
    if is_all_seen(evaluation):
        learner = "it or a later version" if _is_version_0(evaluation) else "it"
        return f", but {learner} has learned from these or their groups."
    if evaluation.seen and evaluation.seen.is_complete:
        return "."
    if evaluation.is_vouched_for:
        return ". The user states that it has learned from none of these."
    return ". It may have learned from some of these."


def _after_review(review: Review | None) -> str:
    return "".join(f" {text[0].upper()}{text[1:]}." for text in reviews.sentences(review, "score"))


def _is_version_0(evaluation: AnyEvaluation) -> bool:
    """Whether the model is from before its run's training. With `start_from`, it has still learned from images."""
    return "@0 " in f"{evaluation.model} " and not evaluation.model.endswith(" (adapted)")


def _score_again(evaluation: Evaluation) -> str:
    """The next step if other images or another model must be scored first; else empty."""
    early = next((note for note in evaluation.notes if note.startswith(early_model.OPENING)), "")
    if early and not evaluation.model.endswith(" (adapted)"):
        step = "wait for the final one" if early.endswith(early_model.GOES_ON) else "look for a final one"
        return f"Next: this is an early model, so {step}. This one may miss classes that only the late sites have."
    if is_all_seen(evaluation):
        return "Next: score it on labelled images that it has not seen."
    if evaluation.objective == "single_label" and sum(c.images > 0 for c in evaluation.scores.classes) < 2:
        return "Next: score it on images of the other classes too."
    return ""


def is_all_seen(evaluation: AnyEvaluation) -> bool:
    """Whether the model has learned from all images, or from their groups."""
    seen = evaluation.seen
    return bool(seen and (seen.images or seen.same_group) and not evaluation.unseen)


def _weakest_class(classes: Sequence[ScoresOfClass]) -> str:
    found = {c.name: (c.sensitivity.value, c.images) for c in classes if c.sensitivity}
    if never := [name for name, (share, _) in found.items() if not share]:
        return f" It never finds {listed(never)}."
    if len({share for share, _ in found.values()}) < 2:
        return ""
    name, (share, images) = min(found.items(), key=lambda item: item[1])
    return f" Its weakest class is {name}: it finds {round(share * images):,} of {images:,}."


def _weakest_label(classes: Sequence[ScoresOfClass]) -> str:
    ranked, said = [c for c in classes if c.auc], ""
    if len({_value(c.auc) for c in ranked}) > 1:
        weakest = min(ranked, key=lambda c: _value(c.auc))
        said = f" Its weakest label is {weakest.name}, with an AUC of {interval(weakest.auc, ' %')}."
    never = [c.name for c in classes if c.sensitivity and not c.sensitivity.value]
    return said + (f" At its thresholds it never finds {listed(never)}." if never else "")


def _value(estimate: Estimate | None) -> float:
    return estimate.value if estimate else 0.0


def _weakest_part(column: str, parts: Mapping[str, Estimate]) -> str:
    if len({accuracy.value for accuracy in parts.values()}) < 2:
        return ""
    value = min(parts, key=lambda value: parts[value].value)
    return f" By {column}, the weakest row is {value!r}, with {interval(parts[value], ' %')}."


def _means(evaluation: Evaluation, name: str, parts: Mapping[str, Scores]) -> Rows:
    rows = [[part, f"{s.images:,}", *map(interval, main_scores(evaluation, s).values())] for part, s in parts.items()]
    return Rows(INTERVALS, (name, "images", *main_scores(evaluation, evaluation.scores)), rows)


def _caveats(evaluation: Evaluation, subject: str) -> Iterator[str]:
    if lacking := evaluation.lacking:
        names = f"the class {listed(lacking)}" if len(lacking) == 1 else f"the classes {listed(lacking)}"
        yield advise(
            "{} lacks {}. Images with such a label count as wrong; {} joins two classes.",
            subject,
            names,
            Flag("rename", {"OLD": "NEW"}),
        )
    yield about_seen(evaluation, subject, "row")


def about_seen(evaluation: AnyEvaluation, subject: str, part: str) -> str:
    """Which of the images a model has learned from. part: what shows the scores without them."""
    subject += " or a later version" if _is_version_0(evaluation) else ""
    seen = evaluation.seen
    if evaluation.is_vouched_for and not (seen and (seen.is_complete or seen.images or seen.same_group)):
        return "Quorate could not check the statement that these images are unseen."
    if seen is None:
        return (
            f"{subject} may have been trained on some of these images: the list of its training images is not here. "
            "In a run at sites, only the sites know their images."
        )
    count, related = len(seen.images), len(seen.same_group)
    if not (seen.is_complete or count + related):
        return (
            f"{subject} may have been trained on some of these images, but Quorate cannot tell: an earlier run has "
            "left no record, or `train` got images in memory, which it does not recognise once they are cropped or "
            "its copy is gone."
        )
    said = f"{subject} was trained or validated on {f'{count:,}' if count else 'none'} of these images"
    said += f", and on other images of the patients or groups of {related:,}{' more' if count else ''}" * bool(related)
    said += "" if seen.is_complete else ", and Quorate cannot tell for the others"
    if evaluation.unseen:
        return f"{said}. Only the {part} 'unseen' leaves them out."
    return f"{said}. These scores say little about new images." if count + related else f"{said}."


def _doubt(evaluation: Evaluation) -> Iterator[str]:
    calibration, flags = evaluation.calibration, evaluation.scores.flags
    gap = round(100 * calibration.gap, 1)
    bias = f"{abs(gap):.1f} points too {'high' if gap > 0 else 'low'}" if gap else "neither too high nor too low"
    yield (
        f"Its probabilities are {bias} on average; "
        f"the expected calibration error is {100 * calibration.error:.1f} points."
    )
    if flags.unfamiliar:
        yield f"It flags {interval(flags.unfamiliar, ' %')} of the images as unfamiliar."
    if flags.answered:
        wrong = flags.error_when_answered
        errors = f", and {interval(wrong, ' %')} of these answers are wrong" if wrong else ""
        yield f"It answers for {interval(flags.answered, ' %')} of the images{errors}."
    if not (flags.unfamiliar or flags.answered):
        yield "It has no flags for unfamiliar or unsure images."


def _gains(first: Evaluation, other: Evaluation) -> Iterator[str]:
    is_part = (first.lacking or other.lacking) and "single_label" in (first.objective, other.objective)
    if not first.gain:
        yield "No image has a class that both models know, so they cannot be compared."
        return
    ranked = [{c.name for c in own.scores.classes if c.auc} for own in (first, other)]
    if first.gain.mean_auc and ranked[0] != ranked[1]:
        yield "The models have different labels, and are compared on those that both have."
    yield _gain(first.gain, "the images of the classes that both know" if is_part else "all images")
    if first.unseen_gain:
        yield _gain(first.unseen_gain, f"{'those' if is_part else 'the images'} that neither has seen")


def _gain(gain: Gain, images: str) -> str:
    if gain.mean_auc and gain.mean_auc_p is not None:
        return f"On {images}, {_difference(gain.mean_auc, gain.mean_auc_p, 'better', 'points of mean AUC')}."
    return (
        f"On {images}, {_difference(gain.accuracy, gain.p, 'more accurate', 'points')}. "
        f"Only the first is right on {counted(gain.only_model, 'image')}, and only the other on {gain.only_other:,}."
    )


def _difference(gain: Estimate, p: float, better: str, unit: str) -> str:
    winner = "first" if gain.value > 0 else "other"
    verdict = f"the {winner} model is {better}" if p < RISK else "the difference may be chance"
    return f"{verdict}: {points(gain, p, unit)}"


def points(gain: Estimate, p: float, unit: str) -> str:
    """A gain with its interval and its p."""
    value, low, high = (100 * number for number in (gain.value, gain.low, gain.high))
    return f"{value:+.1f} {unit} ({low:+.1f} to {high:+.1f}), {'p < 0.001' if p < 0.001 else f'p = {p:.3f}'}"
