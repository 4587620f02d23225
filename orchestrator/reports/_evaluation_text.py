"""An evaluation as sentences and tables, which the terminal and the page share."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from rich.console import Console

from quorate.orchestrator import formatting
from quorate.orchestrator.formatting import counted, listed, percent, plain
from quorate.schemas._scored import Estimate, Evaluation, EvaluationAtSites, Gain, Scores, ScoresOfClass

MOST_ROWS = 30
"""Rows of a table in the terminal. Of more classes, those with the lowest sensitivity are shown."""
RISK = 0.05
_WIDEST = 0.9
"""An interval that covers so much of the scale says nothing."""


@dataclass(frozen=True)
class Table:
    """The first cell of a row is its name."""

    head: Sequence[str]
    rows: Sequence[Sequence[str]]


def interval(estimate: Estimate | None, unit: str = "") -> str:
    """A score in percent with its interval: `91.2 (88.0-93.6)`."""
    if estimate is None:
        return "–"
    if estimate.high - estimate.low >= _WIDEST:
        return f"{percent(estimate.value, unit)} (unclear)"
    low, high = (percent(bound, "").replace("100.0", "100") for bound in (estimate.low, estimate.high))
    return f"{percent(estimate.value, unit)} ({low}-{high})"


def heading(evaluation: Evaluation) -> str:
    """Which model was scored on how many images."""
    scores = evaluation.scores
    groups = f" of {counted(scores.groups, 'patient')} or other groups" if scores.groups < scores.images else ""
    return f"{evaluation.model} on {counted(scores.images, 'image')}{groups}"


def overview(evaluation: Evaluation) -> Table:
    """The main scores: on all images and on the unseen ones, and those of the second model."""
    rows = dict[str, Scores]()
    for role, own in (("first", evaluation), ("other", evaluation.other)):
        if own:
            name = f"{role}: {own.model}"
            rows[name if evaluation.other else "all images"] = own.scores
            rows |= {f"{name}, unseen" if evaluation.other else "unseen": own.unseen} if own.unseen else {}
    return _means("", rows)


def of_classes(classes: Sequence[ScoresOfClass], most: int | None = None) -> Table:
    """A row for each class. most: if there are more, those without images are left out, and the weakest come first."""
    name = "class"
    if most and len(classes) > most:
        classes = [c for c in classes if c.images]
    if most and len(classes) > most:
        classes, name = sorted(classes, key=lambda c: c.sensitivity.value if c.sensitivity else 0), "weakest classes"
    rows = [[c.name, f"{c.images:,}", *map(interval, (c.sensitivity, c.specificity, c.auc))] for c in classes]
    return Table((name, "images", "sensitivity", "specificity", "AUC"), rows)


def by_column(evaluation: Evaluation) -> list[Table]:
    """A table for each column of `--by`."""
    return [_means(name, parts) for name, parts in evaluation.by.items()]


def sentences(evaluation: Evaluation) -> Iterator[str]:
    """What the reader must know beside the tables."""
    if evaluation.objective == "multi_label":
        yield "With several labels, accuracy is the share of images whose labels are all right."
    yield from _caveats(evaluation, "The model")
    yield from _doubt(evaluation)
    if evaluation.other and evaluation.gain:
        yield f"The other model is {evaluation.other.model}."
        yield from _caveats(evaluation.other, "It")
        yield _gain(evaluation.gain, "all images")
    if evaluation.unseen_gain:
        yield _gain(evaluation.unseen_gain, "the images that neither has seen")


def result(evaluation: Evaluation) -> str:
    """How often the model is right, on unseen images if some are not, and where it is weakest."""
    scores = evaluation.unseen or evaluation.scores
    images = counted(scores.images, "unseen image" if evaluation.unseen else "image")
    model = "the first model" if evaluation.other else "the model"
    right = "gets all labels right" if evaluation.objective == "multi_label" else "is right"
    said = f"Result: {model} {right} on {interval(scores.accuracy, ' %')} of {images}"
    said += ", but it has learned from these or their groups." if _is_all_seen(evaluation) else "."
    if not (_is_all_seen(evaluation) or (evaluation.seen and evaluation.seen.is_complete)):
        said += " It may have learned from some of these."
    said += _weakest_class(scores.classes)
    for name, parts in evaluation.by.items():
        said += _weakest_part(name, {value: part.accuracy for value, part in parts.items()})
    return said


def next_step(evaluation: Evaluation, images: str = "IMAGES", model: str | None = "MODEL") -> list[str]:
    """A sentence, and then its commands. images, model: as a command names them; None if it cannot be adapted."""
    if _is_all_seen(evaluation):
        return ["Next: score it on labelled images that it has not seen."]
    if evaluation.objective == "single_label" and sum(c.images > 0 for c in evaluation.scores.classes) < 2:
        return ["Next: score it on images of the other classes too."]
    if evaluation.model.endswith(" (adapted)"):
        return ["Next: if these scores are good enough, serve the model.", f"quorate serve {model or 'MODEL'}"]
    if not evaluation.mistakes:
        return ["Next: no image is wrong, so make sure that the labels are not the answers of a model."]
    review = f"quorate review {images} {evaluation.options_of_run}".rstrip()
    if model is None or evaluation.objective != "single_label":
        return ["Next: check the labels. If they are right, train on these images too, with start_from.", review]
    adapt = f"quorate adapt {model} {images} --to adapted"
    return ["Next: check the labels. If they are right, adapt the model to these images.", review, adapt]


def print_evaluation(evaluation: Evaluation, console: Console) -> None:
    """Print the tables, and then the sentences."""
    tables = [overview(evaluation), of_classes(evaluation.scores.classes, MOST_ROWS), *by_column(evaluation)]
    _print_scores(heading(evaluation), tables, list(sentences(evaluation)), console)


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
    tables = [Table(("owner", "images", "accuracy"), rows), of_classes(found.classes, MOST_ROWS)]
    lines = [f"warning: {warning}" for warning in found.warnings]
    lines += [f"No scores came from {listed(found.without_scores)}."] if found.without_scores else []
    _print_scores(f"run {found.run}", [table for table in tables if table.rows], lines, console)
    if found.total:
        verdict = f"Result: the model is right on {interval(found.total.accuracy, ' %')}"
        verdict += f" of {counted(found.total.images, 'image')}.{_weakest_class(found.classes)}"
        verdict += _weakest_part("owner", {name: own.accuracy for name, own in found.owners.items()})
        step = "Next: each owner can see its mistakes at its site."
        print_ending(verdict, [step, "quorate evaluate MODEL site.yaml --html"], console)


def _print_scores(title: str, tables: Sequence[Table], lines: Sequence[str], console: Console) -> None:
    formatting.print_lines(console, f"{title}\nin percent, with 95 % intervals\n")
    for table in tables:
        console.print(formatting.table(table.head, table.rows[:MOST_ROWS]))
        more = len(table.rows) - MOST_ROWS
        formatting.print_lines(console, f"and {more:,} more, which --json has\n" if more > 0 else "")
    _print_sentences(lines, console)


def _print_sentences(lines: Sequence[str], console: Console) -> None:
    for line in lines:
        formatting.print_lines(console, "\n".join(formatting.wrapped(plain(line), console.width, "  ")))


def _is_all_seen(evaluation: Evaluation) -> bool:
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


def _weakest_part(column: str, parts: Mapping[str, Estimate]) -> str:
    if len({accuracy.value for accuracy in parts.values()}) < 2:
        return ""
    value = min(parts, key=lambda value: parts[value].value)
    return f" By {column}, the weakest row is {value!r}, with {interval(parts[value], ' %')}."


def _means(name: str, parts: Mapping[str, Scores]) -> Table:
    rows = [
        [part, f"{s.images:,}", *map(interval, (s.accuracy, s.balanced_accuracy, s.auc))] for part, s in parts.items()
    ]
    return Table((name, "images", "accuracy", "balanced", "mean AUC"), rows)


def _caveats(evaluation: Evaluation, subject: str) -> Iterator[str]:
    if lacking := evaluation.lacking:
        names = f"the class {listed(lacking)}" if len(lacking) == 1 else f"the classes {listed(lacking)}"
        yield f"{subject} lacks {names}. Images with such a label count as wrong; --rename OLD=NEW joins two classes."
    seen = evaluation.seen
    if seen is None:
        yield f"{subject} may have been trained on some of these images: the record of its run is not here."
        return
    count, related = len(seen.images), len(seen.same_group)
    said = f"{subject} was trained or validated on {f'{count:,}' if count else 'none'} of these images"
    said += f", and on other images of the patients or groups of {related:,}{' more' if count else ''}" * bool(related)
    said += "" if seen.is_complete else ", as far as its earlier runs are on record"
    if evaluation.unseen:
        yield f"{said}. Only the row 'unseen' leaves them out."
    else:
        yield f"{said}. These scores say little about new images." if count + related else f"{said}."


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


def _gain(gain: Gain, images: str) -> str:
    value, low, high = (100 * number for number in (gain.accuracy.value, gain.accuracy.low, gain.accuracy.high))
    verdict = "the difference may be chance"
    if gain.p < RISK:
        verdict = f"the {'first' if value > 0 else 'other'} model is more accurate"
    p = "p < 0.001" if gain.p < 0.001 else f"p = {gain.p:.3f}"
    return (
        f"On {images}, {verdict}: {value:+.1f} points ({low:+.1f} to {high:+.1f}), {p}. "
        f"Only the first is right on {counted(gain.only_model, 'image')}, and only the other on {gain.only_other:,}."
    )
