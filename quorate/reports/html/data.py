"""The figures on the page of a run, computed from its events. Never imports torch."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import pairwise
from statistics import fmean
from typing import Any

from quorate.orchestrator.outcome import summary
from quorate.orchestrator.outcome.owner_intervals import owner_interval
from quorate.schemas.events import AskedEvent, ClosedEvent, Problem, facts_of, of_type
from quorate.schemas.from_events.evaluations import Evaluation, Evaluations
from quorate.schemas.from_events.measure import measured
from quorate.schemas.from_events.ranking import ranking_at
from quorate.schemas.from_events.timeline import RunTimeline, TimelineRound
from quorate.schemas.from_events.totals import Totals
from quorate.schemas.messages import ALL
from quorate.schemas.method_profile import profile_of
from quorate.schemas.privacy import PrivacySpent
from quorate.schemas.report import Accuracies
from quorate.schemas.run_records import Event, LedgerEntry
from quorate.schemas.scores.class_scores import Cell, ClassScores
from quorate.schemas.scores.headline import Measure
from quorate.schemas.scores.ranking import Ranking

OUTCOMES = ("counted", "late", "rejected", "lost", "without")
"""What can become of a client in a round, as TimelineRound calls it. If several are true, the first one is shown."""


@dataclass(frozen=True)
class Curve:
    """Accuracies, 0 to 1, with their versions and the times of these versions in seconds since the run started."""

    versions: tuple[int, ...]
    seconds: tuple[float, ...]
    values: tuple[float, ...]


@dataclass(frozen=True)
class Client:
    """A row of the ledger. images: for training. data, weight: the client's shares of the totals, None of a total of 0.

    group: the one whose model the client was last asked to train, or empty if all clients share one model.
    interval: the 95 % interval of the accuracy, as far as it comes from the small number of test images.
    """

    name: str
    domain: str
    group: str
    images: int | None
    data: float | None
    weight: float | None
    share: LedgerEntry
    without: int
    zero_shot: float | None
    final: float | None
    interval: tuple[float, float] | None


@dataclass(frozen=True)
class Cause:
    """A reason for which updates were rejected or lost (kind), with their number and clients."""

    kind: str
    reason: str
    count: int
    clients: tuple[str, ...]


@dataclass(frozen=True)
class PageData:
    """All figures of a page. seconds: from the first to the last event, by the run's clock.

    evaluated: the last version with a known accuracy. loss: the mean over the updates of a version.
    lags: {lag: updates}. bytes_up, bytes_down: per round, and at the end what came after the last round.
    privacy: the spent budget by version. left_out: who is missing from the mean, for the versions that lack somebody.
    measure: of `accuracy`, the clients and their curves. ranking: of the version `evaluated`.
    first_version: from which the training has started anew; 0 if it has not.
    """

    timeline: RunTimeline
    events: Sequence[Event]
    started: Mapping[str, Any]
    described: Mapping[str, Any]
    accuracy: Accuracies
    evaluated: int | None
    classes: tuple[ClassScores, ...]
    confusion: tuple[Cell, ...]
    clients: tuple[Client, ...]
    curves: Mapping[str, Curve]
    domains: Mapping[str, Curve]
    held_out: Mapping[str, Curve]
    mean: Curve
    worst: Curve
    loss: Curve
    validation: Curve
    lags: Counter[int]
    bytes_up: tuple[int, ...]
    bytes_down: tuple[int, ...]
    wasted_share: float
    causes: tuple[Cause, ...]
    seconds: float
    privacy: Mapping[int, PrivacySpent]
    left_out: Mapping[int, tuple[str, ...]]
    measure: Measure = "accuracy"
    ranking: Ranking | None = None
    first_version: int = 0

    @property
    def shared_domains(self) -> bool:
        """Whether there are several domains, and one has several owners. Otherwise they add nothing to the owners."""
        return 1 < len({c.domain for c in self.clients}) < len(self.clients)


def page_data(timeline: RunTimeline, events: Sequence[Event]) -> PageData:
    """The figures of a run from its events. The timeline must be of the same run."""
    totals, bytes_up, bytes_down = _traffic(events)
    measure, evaluations = measured(totals.evaluations)
    versions = [evaluations.at(version) for version in sorted(evaluations.accuracies)]
    latest = max((v.version for v in versions if v.clients), default=None)
    accuracy, times = evaluations.report(latest or 0), _times(events)
    curves = partial(_curves, versions, times)
    return PageData(
        timeline=timeline,
        events=events,
        started=dict(totals.started),
        described=dict(totals.described),
        accuracy=accuracy,
        evaluated=latest,
        classes=evaluations.class_scores(latest or 0),
        confusion=evaluations.confusion(latest or 0),
        clients=tuple(_clients(events, totals, accuracy, latest or 0, measure)),
        curves=curves(lambda v: v.clients),
        domains=curves(lambda v: v.domains),
        held_out=curves(lambda v: v.held_out),
        mean=_curve([(v.version, fmean(v.clients.values()) if v.clients else None) for v in versions], times),
        worst=_curve([(v.version, min(v.clients.values(), default=None)) for v in versions], times),
        loss=_curve([(r.version, r.loss) for r in timeline.rounds], times),
        validation=_curve(_validation(evaluations, timeline) if measure == "accuracy" else (), times),
        privacy=summary.privacy(events),
        left_out={v.version: names for v in versions if (names := evaluations.left_out(v.version))},
        lags=totals.lags,
        bytes_up=bytes_up,
        bytes_down=bytes_down,
        wasted_share=totals.wasted_share,
        causes=tuple(_causes(events)),
        seconds=events[-1].at - events[0].at if events else 0.0,
        measure=measure,
        ranking=ranking_at(totals.evaluations, latest or 0),
        first_version=evaluations.early_start.first_version,
    )


def outcomes(rounds: Sequence[TimelineRound]) -> dict[tuple[str, int], str]:
    """{(client, version): outcome} for all clients that took part in a round."""
    by_client: dict[tuple[str, int], str] = {}
    for r in rounds:
        for outcome in reversed(OUTCOMES):
            by_client |= {(getattr(u, "client", u), r.version): outcome for u in getattr(r, outcome)}
    return by_client


def _curves(
    versions: Sequence[Evaluation], times: Mapping[int, float], group: Callable[[Evaluation], Mapping[str, float]]
) -> dict[str, Curve]:
    names = sorted({name for v in versions for name in group(v)})
    return {name: _curve([(v.version, group(v).get(name)) for v in versions], times) for name in names}


def _curve(accuracies: Iterable[tuple[int, float | None]], times: Mapping[int, float]) -> Curve:
    points = [(version, times[version], a) for version, a in accuracies if version in times and a is not None]
    return Curve(*zip(*points, strict=True)) if points else Curve((), (), ())


def _validation(evaluations: Evaluations, timeline: RunTimeline) -> list[tuple[int, float | None]]:
    """By version. A stored run may have it only with its updates, for the version before."""
    if profile_of(evaluations.method).sums_validation_images:  # the model has learned from them
        return []
    scores = [(version, evaluations.validation(version)) for version in sorted(evaluations.facts)]
    is_known = any(score is not None for _, score in scores)
    return scores if is_known else [(r.version - 1, r.validation) for r in timeline.rounds]


def _times(events: Sequence[Event]) -> dict[int, float]:
    """When each version was complete, in seconds since the run started."""
    started = events[0].at if events else 0.0
    first_asked = next((e.at for e in events if e.event == "asked"), started)
    return {0: first_asked - started, **{e.version: e.at - started for e in events if e.event == "closed"}}


def _clients(
    events: Sequence[Event], totals: Totals, accuracy: Accuracies, version: int, measure: Measure
) -> Iterator[Client]:
    ledger, evaluations = summary.ledger(events, totals), totals.evaluations
    images = {client: split.get("train") for client, split in evaluations.clients.items()}
    weights = totals.weights_anew or {client: entry.weight for client, entry in ledger.items()}
    all_images = 0 if None in images.values() else sum(filter(None, images.values()))
    all_weight = sum(weights.values())
    groups = {event.client: facts.group for event, facts in of_type(events, AskedEvent)}
    without = Counter(client for _, facts in of_type(events, ClosedEvent) for client in facts.without)
    for name in sorted(evaluations.clients):
        share = ledger.get(name, LedgerEntry())
        yield Client(
            name=name,
            domain=", ".join(evaluations.domains.get(name, ())),
            group=totals.adapters.get(name) or (groups.get(name, "") if set(groups.values()) != {ALL} else ""),
            images=images[name],
            data=(images[name] or 0) / all_images if all_images else None,
            weight=weights.get(name, 0.0) / all_weight if all_weight else None,
            share=share,
            without=without[name],
            zero_shot=accuracy.zero_shot[name],
            final=accuracy.final[name],
            interval=owner_interval(evaluations, version, name, measure),
        )


def _traffic(events: Sequence[Event]) -> tuple[Totals, tuple[int, ...], tuple[int, ...]]:
    """The totals, and bytes up and down per round. At the end come those after the last round, if there are any."""
    totals, sums = Totals(), [(0, 0)]
    for event in events:
        if isinstance(totals.add(event), ClosedEvent):
            sums.append((totals.bytes_up, totals.bytes_down))
    if sums[-1] != (totals.bytes_up, totals.bytes_down):
        sums.append((totals.bytes_up, totals.bytes_down))
    up, down = (tuple(after - before for before, after in pairwise(way)) for way in zip(*sums, strict=True))
    return totals, up, down


def _causes(events: Iterable[Event]) -> Iterator[Cause]:
    """The most frequent first. Their sum is that of the ledger."""
    by_reason: dict[tuple[str, str], list[str]] = {}
    for (_, client), last in summary.last_events(events).items():
        if isinstance(facts := facts_of(last), Problem):
            by_reason.setdefault((last.event, facts.reason), []).append(client)
    for (kind, reason), clients in sorted(by_reason.items(), key=lambda item: (-len(item[1]), item[0])):
        yield Cause(kind, reason, len(clients), tuple(dict.fromkeys(clients)))
