"""An evaluation as sentences and tables, which the terminal and the page share."""

from collections.abc import Callable, Iterator, Mapping, Sequence

from rich.console import Console

from quorate.infra.terminal import formatting
from quorate.infra.terminal.formatting import counted, listed, percent, plain
from quorate.orchestrator.outcome import reviews
from quorate.orchestrator.outcome.confidence_intervals import span
from quorate.reports._tables import Table
from quorate.schemas import early_model
from quorate.schemas.advice import Advice, Command, Flag, advise
from quorate.schemas.scores._scored import Estimate, Evaluation, EvaluationAtSites, Gain, Scores, ScoresOfClass
from quorate.schemas.scores.retrieval_evaluation import RetrievalEvaluation
from quorate.schemas.scores.review import Review

MOST_ROWS = 30
"""Rows of a table in the terminal. Of more classes, those with the lowest sensitivity or AUC are shown."""
RISK = 0.05
_WIDEST = 0.9
"""An interval that covers so much of the scale says nothing."""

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


def interval(estimate: Estimate | None, unit: str = "") -> str:
    """A score in percent with its interval: `91.2 (88.0-93.6)`."""
    if estimate is None:
        return "–"
    bounds = "unclear" if estimate.high - estimate.low >= _WIDEST else span(estimate).replace("100.0", "100")
    return f"{percent(estimate.value, unit)} ({bounds})"


def heading(evaluation: Evaluation) -> str:
    """Which model was scored on how many images."""
    scores = evaluation.scores
    groups = f" ({scores.groups:,} if groups and copies count once)" if scores.groups < scores.images else ""
    return f"{evaluation.model} on {counted(scores.images, 'image')}{groups}"


def overview(evaluation: Evaluation) -> Table:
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


def of_classes(classes: Sequence[ScoresOfClass], most: int | None = None) -> list[Table]:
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
    return [Table((name, *head), [[c.name, *(_CELLS[title](c) for title in head)] for c in classes]) for head in tables]


def by_column(evaluation: Evaluation) -> list[Table]:
    """A table for each column of `--by`."""
    return [_means(evaluation, name, parts) for name, parts in evaluation.by.items()]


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
    return "." if evaluation.seen and evaluation.seen.is_complete else ". It may have learned from some of these."


def next_step(evaluation: Evaluation, images: str = "IMAGES", model: str | None = "MODEL") -> list[str]:
    """A sentence, and then its commands. images, model: as a command names them; None if it cannot be adapted."""
    if step := _score_again(evaluation):
        return [step]
    if evaluation.model.endswith(" (adapted)"):
        return ["Next: if these scores are good enough, serve the model.", Command("serve", Advice(model or "MODEL"))]
    if not evaluation.mistakes:
        return ["Next: no image is wrong, so make sure that the labels are not the answers of a model."]
    review = Command("review", Advice(images)) + f" {evaluation.options_of_run}".rstrip()
    if model is None or evaluation.objective != "single_label":
        return ["Next: check the labels. If they are right, train on these images too, with start_from.", review]
    adapt = Command("adapt", Advice(model), Advice(images), Flag("to", "adapted"))
    return ["Next: check the labels. If they are right, adapt the model to these images.", review, adapt]


def print_evaluation(evaluation: Evaluation, console: Console) -> None:
    """Print the tables, and then the sentences."""
    tables = [overview(evaluation), *of_classes(evaluation.scores.classes, MOST_ROWS), *by_column(evaluation)]
    print_scores(heading(evaluation), tables, list(sentences(evaluation)), console)


def print_ending(verdict: str, step: Sequence[str], console: Console) -> None:
    """Print the result and the next step. Commands are not wrapped, so that they can be copied."""
    formatting.print_lines(console, "")
    _print_sentences([verdict, step[0]], console)
    for command in step[1:]:
        formatting.print_lines(console, f"  {command}")


def print_at_sites(found: EvaluationAtSites, console: Console) -> None:
    """Print the scores that sites have sent, and which sites have sent none."""
    owners = found.owners | ({"all owners": found.total} if found.total and len(found.owners) > 1 else {})
    rows = [[name, f"{own.images:,}", interval(own.accuracy)] for name, own in owners.items()]
    tables = [Table(("owner", "images", "accuracy"), rows), *of_classes(found.classes, MOST_ROWS)]
    lines = [f"warning: {warning}" for warning in found.warnings]
    lines += [f"No scores came from {listed(found.without_scores)}."] if found.without_scores else []
    print_scores(f"run {found.run}", [table for table in tables if table.rows], lines, console)
    if found.total:
        verdict = f"Result: the model is right on {interval(found.total.accuracy, ' %')}"
        verdict += f" of {counted(found.total.images, 'image')}.{_after_review(found.review)}"
        verdict += _weakest_class(found.classes)
        verdict += _weakest_part("owner", {name: own.accuracy for name, own in found.owners.items()})
        step = "Next: each owner can see its mistakes at its site."
        print_ending(verdict, [step, Command("evaluate", "MODEL", "site.yaml", Flag("html"))], console)


def print_scores(title: str, tables: Sequence[Table], lines: Sequence[str], console: Console) -> None:
    """Print tables of scores below a title, and then some sentences."""
    formatting.print_lines(console, f"{title}\nin percent, with 95 % intervals\n")
    for table in tables:
        console.print(formatting.table(table.head, table.rows[:MOST_ROWS]))
        more = len(table.rows) - MOST_ROWS
        formatting.print_lines(
            console, advise("and {} more, which {} has\n", f"{more:,}", Flag("json")) if more > 0 else ""
        )
    _print_sentences(lines, console)


def _print_sentences(lines: Sequence[str], console: Console) -> None:
    for line in lines:
        formatting.print_lines(console, "\n".join(formatting.wrapped(plain(line), console.width, "  ")))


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


def _means(evaluation: Evaluation, name: str, parts: Mapping[str, Scores]) -> Table:
    rows = [[part, f"{s.images:,}", *map(interval, main_scores(evaluation, s).values())] for part, s in parts.items()]
    return Table((name, "images", *main_scores(evaluation, evaluation.scores)), rows)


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
