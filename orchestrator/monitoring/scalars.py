"""The numbers of a run by tag and version, for TensorBoard and MLflow."""

from statistics import fmean

from quorate.schemas.events import AcceptedEvent, ClosedEvent
from quorate.schemas.from_events.evaluations import Evaluation
from quorate.schemas.from_events.totals import Totals
from quorate.schemas.run_records import Event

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
            case ClosedEvent(starts_anew=True):  # no round has made this version
                self.losses = []
            case ClosedEvent():
                return _known(self._closed(facts, event.at), event.version)
        if evaluation := self.totals.evaluation:
            self.totals.evaluations.forget_before(evaluation.version)
            return _known(self._evaluated(evaluation), evaluation.version)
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

    def _evaluated(self, evaluation: Evaluation) -> dict[str, float | None]:
        clients, means = evaluation.clients.values(), self.totals.evaluations.scores(evaluation.version)
        groups = {"domain": evaluation.domains, "held_out": evaluation.held_out}
        groups |= {"client": evaluation.clients} if len(clients) <= NAMED_CLIENTS else {}
        return {
            "accuracy/mean": fmean(clients) if clients else None,
            "accuracy/worst": min(clients, default=None),
            **{f"accuracy_{group}/{name}": value for group, own in groups.items() for name, value in own.items()},
            **{f"classes/{name}": value for name, value in means if name != "retrieval"},
            **{f"retrieval/{name}": value for name, value in means.retrieval or ()},
            "accuracy/validation": self.totals.evaluations.validation(evaluation.version),
        }


def _known(values: dict[str, float | None], version: int) -> list[Scalar]:
    return [(tag, version, float(value)) for tag, value in values.items() if value is not None]
