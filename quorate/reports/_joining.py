"""Whether joining has helped, on the first screen and in a section, and the section on the earlier model."""

from collections.abc import Iterator, Mapping
from typing import Self

from quorate.infra.terminal.formatting import percent
from quorate.orchestrator.outcome import _sentences
from quorate.orchestrator.outcome._sentences import Detail, has_interval, is_level, points
from quorate.orchestrator.outcome._topics import Topic, earlier, first_key, topics
from quorate.orchestrator.outcome.untested import legend, marked
from quorate.reports.document import Room, Row, Rows, Section, first_rows, percents
from quorate.schemas.from_events.measure import measure_of
from quorate.schemas.report import Report
from quorate.schemas.scores._paired import Difference
from quorate.schemas.scores.benefit import Benefit, Gain, Question

COLUMNS = {"joint": "joint", "personal": "personal", "variants": "variant"}
"""The heading of the run's scores, by `Report.scored_with`."""
_FIGURES = {
    "accuracy": "For the second question, it is fitted with each class counting the same, and for the third in the "
    "better of the two ways. Accuracies are in % and gains in points.",
    "AUC": "The figures are mean AUCs in %, and gains in points. These AUCs compare images within each owner, so they "
    "differ from the result.",
    "recall": "The figures are mean recalls in % among each owner's test images, and gains in points.",
}


class GainCell(str):
    """The text of a gain. sign: as that of its `Difference`."""

    sign: int

    def __new__(cls, difference: Difference) -> Self:
        cell = super().__new__(cls, points(difference))
        cell.sign = difference.sign
        return cell


def in_plain_words(report: Report) -> Iterator[str]:
    """The answer on the owners' own images, and on the others' images. The rest only where their answer differs."""
    if report.headline.unstated == "near_copies":
        yield "Unknown, because the run has no score."
        return
    answers = [(topic, topic.joint.mean) for topic in topics(report) if topic.joint.mean and report.benefit]
    if not (answers and report.benefit):
        yield "Unknown: no owner's own model was compared with the joint one."
        return
    if report.benefit.baseline:
        yield f"The owners did not join; this is about the method {report.benefit.baseline}."
    (main, gain), *others = answers
    chance = ", which may be chance" if _answer(gain) == "Unclear" else ""
    yield f"{_answer(gain)} {main.words} ({_gain(gain, ' points against training alone')}{chance})."
    whose = "the joint model" if report.scored_with == "joint" else "the owners' models of the run"
    yield Detail(f"The first gain is that of {whose}, as a mean over the owners in percentage points.")
    yield Detail("The second figure (±) is the range that chance leaves open.")
    yield from map(Detail, _over_all_images(report.benefit))
    for topic, mean in others:
        if topic.key == "other_owners" or _answer(mean) != _answer(gain):
            yield f"{_answer(mean)} {topic.words} ({_gain(mean)})."
    for personal in (topic.personal.mean for topic, _ in answers if topic.personal and topic.personal.mean):
        if _answer(personal) != _answer(gain):
            yield f"{_answer(personal)} with a personal model for each owner ({_gain(personal)})."
    fewest = min(len(topic.joint.owners) for topic, _ in answers)
    owners = len(report.accuracy.final)
    if 0 < fewest < owners:
        yield f"Some of this covers only {fewest:,} of {owners:,} owners."


def _over_all_images(benefit: Benefit) -> Iterator[str]:
    if overall := benefit.overall:
        model = "a personal model for each owner" if benefit.personal else "the run's model"
        gain, low, high = (f"{100 * end:+z.1f}" for end in (overall.gain.value, overall.gain.low, overall.gain.high))
        yield (
            f"On all {overall.images:,} images of the run's test, training alone gives {percent(overall.alone)}, and "
            f"{model} {percent(overall.joined)} ({gain} points, 95 % interval {low} to {high})."
        )
        yield "The answers use wider ranges than this one, because they ask several questions of the same images."


def _answer(mean: Difference) -> str:
    if mean.margin is None:
        return "Unknown"
    return {1: "Yes", -1: "It hurt", 0: "No difference" if is_level(mean) else "Unclear"}[mean.sign]


def _gain(mean: Difference, unit: str = "") -> str:
    margin = f" ± {100 * mean.margin:.1f}" if mean.margin is not None and has_interval(mean) else ""
    return f"{100 * mean.gain:+z.1f}{margin}{unit}"


def section(report: Report, room: Room) -> Section:
    """Return the section on joining."""
    key = "joining"
    title = "Did joining help?"
    sentences = list(_sentences.joining(report))
    if report.headline.unstated == "near_copies":
        return Section(key, title)
    if report.benefit is None:
        return Section(key, title, sentences)
    if not room.has_gains:
        worries = [said for said in sentences if not isinstance(said, Detail)]  # the table has the others
        return Section(key, title, worries, _questions(report), note=_meaning(report))
    owners = list(_details(report, report.benefit, room.rows, with_commonest=room.is_wide))
    return Section(key, title, sentences, _questions(report), owners, _meaning(report))


def against_earlier(report: Report, room: Room) -> Section:
    """Return the section on the model of `start_from`."""
    sentences = list(_sentences.against_earlier(report))
    details = list(_change(report, room.rows))
    note = "This run started from the earlier model. Both were scored on the same test images."
    if report.change and report.change.added:
        note += " The rows of owners leave out the new classes, which the earlier model never names."
    return Section("earlier", "The earlier model", sentences, details=details, note=note if details else "")


def _meaning(report: Report) -> str:
    has_personal = report.benefit and report.benefit.mean.personal is not None
    model = "the model of the run" if report.scored_with == "joint" else "that owner's model of the run"
    adapted = f" {_adapted(report).capitalize()} is the {_column(report)} model, adapted by the owner."
    return (
        f"{_column(report).capitalize()} is {model}.{adapted if has_personal else ''} Alone is a tuned "
        f"{'search' if report.retrieval else 'linear'} model of one owner's images. {_FIGURES[measure_of(report)]} "
        "The table has means over the owners. All its intervals together have 95 % confidence."
    )


def _questions(report: Report) -> Rows | None:
    """The means over the owners for the three questions, and for the personal models."""
    rows: list[Row] = []
    for number, topic in enumerate(topics(report), start=1):
        rows.append((f"{number}. {topic.words}", *_cells(topic.joint.mean)))
        if topic.personal:
            rows.append(("   the same with personal models", *_cells(topic.personal.mean)))
    title = f"mean {measure_of(report)} in % within each owner" if report.ranking or report.retrieval else ""
    return Rows(title, ("did joining help?", "alone", _column(report), "gain"), rows) if rows else None


def _all_models(report: Report, benefit: Benefit, topic: Topic, most: int, *, with_commonest: bool) -> Rows:
    """All models of the owners that gain least from the joint model, for the question that the run has optimised."""

    def row(name: str, gain: Gain, owner: str | None) -> Row:
        cells = [name, *percents(*([gain.commonest] if with_commonest else []), gain.zero_shot, gain.alone)]
        for accuracy, question in ((gain.joint, topic.joint), (gain.personal, topic.personal)):
            if question:
                cells += [*percents(accuracy), _cells(question.owners.get(owner) if owner else question.mean)[-1]]
        return tuple(cells)

    least_first = sorted(benefit.clients.items(), key=lambda item: item[1].joint - item[1].alone)
    head = ["owner", *(["commonest class"] if with_commonest else []), "zero-shot", "alone", _column(report)]
    head += ["gain", _adapted(report), "gain"] if topic.personal else ["gain over alone"]
    rows = first_rows([row(name, gain, name) for name, gain in least_first], most)
    return Rows(f"accuracy in % {topic.words}", tuple(head), rows, row("all", benefit.mean, None))


def _details(report: Report, benefit: Benefit, most: int, *, with_commonest: bool) -> Iterator[Rows]:
    """The owners for each of the three questions that was asked."""
    for topic in topics(report):
        if measure_of(report) == "accuracy" and topic.key == first_key(benefit):
            yield _all_models(report, benefit, topic, most, with_commonest=with_commonest)
            continue
        title = f"{measure_of(report)} in % {topic.words}"
        names = ("images of", "the others, alone") if topic.key == "other_owners" else ("owner", "alone")
        yield from _of_question(topic.joint, title, (*names, _column(report)), most)
        yield from _of_question(topic.personal, f"{title}, with personal models", (*names, _adapted(report)), most)


def _change(report: Report, most: int) -> Iterator[Rows]:
    """With `start_from`: the earlier model and the result, for the owners and for the classes."""
    found, versions = earlier(report), ("earlier model", f"version {report.version}")
    yield from _of_question(found, f"{measure_of(report)} in %", ("owner", *versions), most)
    if found and found.classes:
        untested = [(name, *_cells(None)) for name in found.untested[:most]]
        unlearned = report.unlearned
        rows = _rows({marked(name, unlearned): gain for name, gain in found.classes.items()}, most)
        title = "recall in %" + legend(found.classes, unlearned)
        yield Rows(title, ("class", *versions, "gain"), [*rows, *untested], by="class")


def _column(report: Report) -> str:
    return COLUMNS[report.scored_with]


def _adapted(report: Report) -> str:
    """The heading of the scores of `evaluate.personal`."""
    return "adapted" if report.scored_with == "personal" else "personal"


def _of_question(question: Question | None, title: str, head: Row, most: int) -> Iterator[Rows]:
    if question and question.mean:
        yield Rows(title, (*head, "gain"), _rows(question.owners, most), ("all", *_cells(question.mean)))


def _rows(differences: Mapping[str, Difference], most: int) -> list[Row]:
    least_first = sorted(differences.items(), key=lambda item: item[1].gain)
    return first_rows([(name, *_cells(difference)) for name, difference in least_first], most)


def _cells(difference: Difference | None) -> Row:
    if difference is None:
        return "–", "–", "–"
    return *percents(difference.before, difference.after), GainCell(difference)
