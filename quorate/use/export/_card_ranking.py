"""The AUCs in the model card of a run with several labels."""

from collections.abc import Iterator

from quorate.infra.terminal.formatting import percent
from quorate.reports.owner_intervals import owner_interval
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.report import Report
from quorate.schemas.scores.ranking import OwnerRanking
from quorate.use.export._markdown import table


def scores(report: Report, evaluations: Evaluations) -> Iterator[str]:
    """Yield the means over the labels, and a table of the owners."""
    if (ranking := report.ranking) is None:
        return

    def row(name: str, own: OwnerRanking) -> tuple[str, ...]:
        bounds = owner_interval(evaluations, report.version, name, "AUC")
        shown = f"{name} (held out)" if name in ranking.held_out else name
        images = f"{evaluations.examples.get(name, 0):.0f}"
        return shown, images, percent(own.zero_shot), percent(own.final), _span(*bounds) if bounds else "–"

    means = [f"mean AUC: {percent(ranking.auc.value)} (95 % interval: {_span(ranking.auc.low, ranking.auc.high)})"]
    others = {"mean AUC without training": ranking.zero_shot, "mAP": report.scores.average_precision}
    means += [f"{name}: {percent(value)}" for name, value in others.items() if value is not None]
    yield "\n".join(f"- {line}" for line in means)
    rows = [row(name, own) for name, own in (ranking.owners | ranking.held_out).items()]
    yield table(("owner", "test images", "zero-shot", "AUC", "95 % interval"), rows)
    yield (
        "Each interval counts a patient or another group once. It covers the random choice of the test images, but "
        "not other owners, other kinds of images or other seeds of the training."
    )


def personal(report: Report, owner: str | None) -> Iterator[str]:
    """Yield the AUC of the exported model, if it is the personal one of an owner."""
    if not (owner and report.ranking):
        return
    if report.ranking.personal and (own := report.ranking.personal.owners.get(owner)):
        yield (
            f"This personal model has a mean AUC of {percent(own.after)} on its owner's test images, and a model of "
            f"the owner's images alone {percent(own.before)}."
        )
    yield "The figures below are those of the joint model, before the owner adapted it."


def _span(low: float, high: float) -> str:
    return f"{percent(low, '')} to {percent(high)}"
