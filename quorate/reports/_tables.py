"""The tables of the verdict as rows of text. The terminal, the page, the model card and notebooks all show these."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Self

from quorate.infra.terminal.formatting import percent
from quorate.orchestrator.outcome._sentences import points
from quorate.orchestrator.outcome._topics import Topic, earlier, first_key, topics
from quorate.orchestrator.outcome.untested import legend, marked
from quorate.reports.document import Row, Rows
from quorate.schemas.from_events.measure import measure_of
from quorate.schemas.report import Report
from quorate.schemas.scores._paired import Difference
from quorate.schemas.scores.benefit import Benefit, Gain, Question

COLUMNS = {"joint": "joint", "personal": "personal", "variants": "variant"}
"""The heading of the run's scores, by `Report.scored_with`."""
ROUND_COUNTS = ("asked", "counted", "late", "without", "rejected", "lost")
"""The fields of a `TimelineRound` that the tables of versions count."""
UPDATE_COUNTS = ("asked", "accepted", "late", "rejected", "lost")
"""The fields of a `LedgerEntry` that the tables of owners show."""
WITHIN_OWNERS = "These AUCs compare images within each owner, so they differ from the result."
_FIGURES = {
    "accuracy": "For the second question, alone is fitted with each class counting the same. For the third, validation "
    "images choose the better of these two fits. Accuracies are in % and gains in points.",
    "AUC": f"The figures are mean AUCs in %, and gains in points. {WITHIN_OWNERS}",
    "recall": "The figures are mean recalls in % among each owner's test images, and gains in points.",
}


class GainCell(str):
    """The text of a gain. sign: as that of its `Difference`."""

    sign: int

    def __new__(cls, difference: Difference) -> Self:
        cell = super().__new__(cls, points(difference))
        cell.sign = difference.sign
        return cell


def meaning(report: Report) -> str:
    """How to read the tables of the questions."""
    has_personal = report.benefit and report.benefit.mean.personal is not None
    model = "the model of the run" if report.scored_with == "joint" else "that owner's model of the run"
    alone = "the method cca" if report.retrieval else "a tuned logistic regression"
    adapted = f" {_adapted(report).capitalize()} is the {_column(report)} model, adapted by the owner."
    return (
        f"Alone is {alone} on one owner's images, and {_column(report)} is {model}. "
        f"{_FIGURES[measure_of(report)]} The intervals count patients or other groups, and all of them together have "
        "95 % confidence. A gain is unclear if its interval is too wide to say anything."
        + (adapted if has_personal else "")
    )


def questions(report: Report) -> Rows | None:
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


def details(report: Report, benefit: Benefit, most: int, *, with_commonest: bool) -> Iterator[Rows]:
    """The owners for each of the three questions that was asked."""
    for topic in topics(report):
        if measure_of(report) == "accuracy" and topic.key == first_key(benefit):
            yield _all_models(report, benefit, topic, most, with_commonest=with_commonest)
            continue
        title = f"{measure_of(report)} in % {topic.words}"
        names = ("images of", "the others, alone") if topic.key == "other_owners" else ("owner", "alone")
        yield from _of_question(topic.joint, title, (*names, _column(report)), most)
        yield from _of_question(topic.personal, f"{title}, with personal models", (*names, _adapted(report)), most)


def change(report: Report, most: int) -> Iterator[Rows]:
    """With `start_from`: the earlier model and the result, for the owners and for the classes."""
    found, versions = earlier(report), ("earlier model", f"version {report.version}")
    yield from _of_question(found, f"{measure_of(report)} in %", ("owner", *versions), most)
    if found and found.classes:
        untested = [(name, *_cells(None)) for name in found.untested[:most]]
        unlearned = report.unlearned
        rows = _rows({marked(name, unlearned): gain for name, gain in found.classes.items()}, most)
        title = "recall in %" + legend(found.classes, unlearned)
        yield Rows(title, ("class", *versions, "gain"), [*rows, *untested], by="class")


def first_rows(rows: Sequence[Row], most: int) -> list[Row]:
    """The first rows in the order of their names, and how many more there are."""
    more = [(f"{len(rows) - most:,} more", *[""] * (len(rows[0]) - 1))] if len(rows) > most else []
    return [*sorted(rows[:most], key=tuple), *more]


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


def percents(*values: float | None) -> Iterator[str]:
    """The cells of shares in a table whose title names the unit."""
    return (percent(value, unit="") for value in values)
