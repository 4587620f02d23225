"""The numbers of a run by tag and version, for TensorBoard and MLflow."""

from collections.abc import Iterator
from statistics import fmean

from quorate.schemas.evaluations import Evaluation
from quorate.schemas.events import AcceptedEvent, ClosedEvent
from quorate.schemas.run_records import Event
from quorate.schemas.totals import Totals

Scalar = tuple[str, int, float]
"""Tag, version, value."""

NAMED_CLIENTS = 100
"""With more clients, only the mean, the worst and the domains get a line."""


class Scalars:
    """Converts events to scalars, in the order of the events."""

    def __init__(self) -> None:
        self.totals = Totals()
        self.losses: list[float] = []

    def add(self, event: Event) -> list[Scalar]:
        """The scalars of the next event: accuracies 0 to 1, seconds, bytes since the start, numbers of updates."""
        match facts := self.totals.add(event):
            case AcceptedEvent(metrics={"loss": loss}):
                self.losses.append(loss)
            case ClosedEvent():
                return _known(self._closed(facts, event.at), event.version)
        if evaluation := self.totals.evaluation:
            self.totals.evaluations.forget_before(evaluation.version)
            return [*_evaluated(evaluation), *self._scores(evaluation.version)]
        return []

    def _closed(self, facts: ClosedEvent, at: float) -> dict[str, float | None]:
        losses, self.losses = self.losses, []
        return {
            "updates/counted": facts.counted,
            "updates/late": facts.late,
            "updates/without": len(facts.without),
            "updates/staleness": sum(lag * n for lag, n in facts.lags.items()) / max(1, facts.counted),
            "seconds/round": facts.seconds,
            "seconds/quorum": facts.quorum_s,
            "seconds/grace": facts.grace_s,
            "seconds/run": at,
            "bytes/up": self.totals.bytes_up,
            "bytes/down": self.totals.bytes_down,
            "loss/train": sum(loss / len(losses) for loss in losses) if losses else None,
            "privacy/epsilon": facts.privacy.epsilon if facts.privacy else None,
            "privacy/clip": facts.privacy.clip if facts.privacy else None,
        }

    def _scores(self, version: int) -> list[Scalar]:
        means = self.totals.evaluations.scores(version)
        scores = {f"classes/{name}": value for name, value in means if name != "retrieval"}
        scores |= {f"retrieval/{name}": value for name, value in means.retrieval or ()}
        return _known(scores | {"accuracy/validation": self.totals.evaluations.validation(version)}, version)


def _known(values: dict[str, float | None], version: int) -> list[Scalar]:
    return [(tag, version, float(value)) for tag, value in values.items() if value is not None]


def _evaluated(evaluation: Evaluation) -> Iterator[Scalar]:
    if evaluation.clients:
        yield "accuracy/mean", evaluation.version, fmean(evaluation.clients.values())
        yield "accuracy/worst", evaluation.version, min(evaluation.clients.values())
    groups = {"domain": evaluation.domains, "held_out": evaluation.held_out}
    groups |= {"client": evaluation.clients} if len(evaluation.clients) <= NAMED_CLIENTS else {}
    for group, accuracies in groups.items():
        for name, accuracy in accuracies.items():
            yield f"accuracy_{group}/{name}", evaluation.version, accuracy
