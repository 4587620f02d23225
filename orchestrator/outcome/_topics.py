"""The questions of a report's verdict, in their order and with the words for them."""

from dataclasses import dataclass

from quorate.schemas.migrations.reports import with_questions
from quorate.schemas.report import Report
from quorate.schemas.scores._paired import Asked
from quorate.schemas.scores.benefit import Benefit, Change, Question

WORDS: dict[Asked, str] = {
    "own_images": "on the owners' own images",
    "equal_classes": "with each class counting the same",
    "other_owners": "on the other owners' images",
}
"""The three questions, as they end the sentence "Did joining help ...?"."""


@dataclass(frozen=True)
class Topic:
    """One of the three questions. personal: the same question for the personal models, if they were made for it."""

    key: Asked
    joint: Question
    personal: Question | None = None

    @property
    def words(self) -> str:
        """Its name in a sentence."""
        return WORDS[self.key]


def topics(report: Report) -> list[Topic]:
    """The questions in the run's measure. In a mean AUC each label counts the same, so it has only two."""
    if report.objective == "captions":
        return [topic for topic in accuracy_topics(report) if topic.key != "equal_classes"]
    if (ranking := report.ranking) is None:
        return accuracy_topics(report)
    asked = [Topic("own_images", ranking.own_images, ranking.personal), Topic("other_owners", ranking.other_owners)]
    return asked if report.benefit or report.not_compared else []


def earlier(report: Report) -> Change | None:
    """With `start_from`: the result against that model, in the run's measure. Only the accuracy has classes."""
    if (found := report.ranking or report.retrieval) is None:
        return report.change
    return Change(**dict(found.earlier)) if found.earlier else None


def accuracy_topics(report: Report) -> list[Topic]:
    """All three questions; none if the report has neither a comparison nor a reason for that."""
    benefit = report.benefit
    if benefit is None:
        return [Topic(key, Question(not_asked=report.not_compared)) for key in WORDS if report.not_compared]
    if benefit.own_images is None:
        benefit = with_questions(benefit, first_key(benefit))
    unknown = Question(not_asked="the run has not recorded it")
    return [
        Topic(key, getattr(benefit, key) or unknown, benefit.personal if key == first_key(benefit) else None)
        for key in WORDS
    ]


def first_key(benefit: Benefit) -> Asked:
    """The question that `mean`, `clients` and `personal` are about."""
    return "equal_classes" if benefit.balanced else "own_images"
