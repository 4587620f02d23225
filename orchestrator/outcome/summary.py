"""What the events of a run add up to: bytes, staleness, the ledger of updates, the report."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator
from typing import Any

from quorate.orchestrator.outcome import absences, harmed_sites, new_owners, pace, tuning
from quorate.orchestrator.outcome._trust import trust_at
from quorate.orchestrator.outcome.central_test import central_test_at
from quorate.orchestrator.outcome.reviews import review_at
from quorate.orchestrator.outcome.untested import untested_in
from quorate.orchestrator.storage.whole_privacy import with_earlier
from quorate.schemas import events as kinds
from quorate.schemas.advice import Command, Flag
from quorate.schemas.causes import Stop
from quorate.schemas.errors import RunFailed
from quorate.schemas.events import AcceptedEvent, AnsweredEvent, AskedEvent, ClosedEvent, Update, of_type
from quorate.schemas.from_events._questions import Answers
from quorate.schemas.from_events._reliability import ReportedDoubt
from quorate.schemas.from_events.decline import decline_at
from quorate.schemas.from_events.evaluations import Evaluations, mean
from quorate.schemas.from_events.headline import headline_at
from quorate.schemas.from_events.near_copies import stated
from quorate.schemas.from_events.overall import noisy_scores_at, overall_at
from quorate.schemas.from_events.protection import why_all_wait
from quorate.schemas.from_events.ranking import ranking_at
from quorate.schemas.from_events.retrieval import long_captions_in, retrieval_at
from quorate.schemas.from_events.totals import Totals
from quorate.schemas.from_events.visitors import VisitorsChoice
from quorate.schemas.migrations import exposures, folds
from quorate.schemas.privacy import PrivacySpent
from quorate.schemas.report import Best, Report
from quorate.schemas.run_records import Event, LedgerEntry

UP, DOWN = ("accepted", "late", "rejected"), ("asked",)
"""Events that carry the bytes of an update, and of a model."""

_UNEXPECTED = (Stop.MEMBER_GONE, Stop.NO_SECOND_SUM, Stop.CANNOT_RESUME, Stop.REMOVED)
"""Reasons for an early end that the result warns of."""


def total(events: Iterable[Event], names: Collection[str], fact: str) -> int:
    """The sum of a whole number, e.g. `bytes`, over the events with these names."""
    return sum(int(e.facts.get(fact, 0)) for e in events if e.event in names)


def lags(events: Iterable[Event]) -> Counter[int]:
    """How many counted updates lagged by how many versions."""
    return Totals(events).lags


def wasted_share(events: Collection[Event]) -> float:
    """The share of the asked updates that were never counted or were replaced by a newer one."""
    return Totals(events).wasted_share


def last_events(events: Iterable[Event]) -> dict[tuple[str, str], Event]:
    """The last event of each update by (task, client). An update that was given up as lost may still come late."""
    last: dict[tuple[str, str], Event] = {}
    for event, facts in of_type(events, Update):
        key = facts.task, str(event.client)
        if isinstance(facts, AskedEvent) or key in last:  # ignores updates that nobody asked for
            last[key] = event
    return last


def ledger(events: Collection[Event], totals: Totals | None = None) -> dict[str, LedgerEntry]:
    """For each client, what became of the updates it was asked for. totals: of these events, if they are at hand."""
    weights = (totals or Totals(events)).weights
    counts: dict[str, Counter[str]] = defaultdict(Counter)
    for (_, client), last in last_events(events).items():
        counts[client].update({"asked", last.event})
    return {c: LedgerEntry(**counts[c], weight=weights[c]) for c in sorted(counts)}


def trained_on(events: Collection[Event]) -> Counter[str]:
    """How many admitted updates each device has trained, as far as it is recorded."""
    devices = {facts.task: facts.device for _, facts in of_type(events, AnsweredEvent) if facts.device is not None}
    return Counter(devices[facts.task] for _, facts in of_type(events, AcceptedEvent) if facts.task in devices)


def adapters(events: Iterable[Event]) -> dict[str, str]:
    """The name of each client's adapter; empty if all clients train the same."""
    return Totals(events).adapters


def privacy(events: Iterable[Event]) -> dict[int, PrivacySpent]:
    """The spent privacy budget by version; empty without differential privacy."""
    return {event.version: facts.privacy for event, facts in of_type(events, ClosedEvent) if facts.privacy}


def scores_at(evaluations: Evaluations, version: int) -> dict[str, Any]:
    """The fields of a report that say how good one version is."""
    headline = headline_at(evaluations, version)
    found = _scores_at(stated(evaluations, version), version)
    if headline.unstated == "near_copies":
        found["not_compared"] = headline.reason
    return found | {
        "headline": headline,
        "decline": decline_at(evaluations, version),
        "scored_with": evaluations.scored_with(version),
        "trust": trust_at(evaluations, version),
    }


def _scores_at(evaluations: Evaluations, version: int) -> dict[str, Any]:
    """Those that stay empty if near copies forbid a score."""
    answers = Answers(evaluations, version)
    return {
        "version": version,
        "early": evaluations.early_start.model_at(version),
        "accuracy": evaluations.report(version),
        "overall": overall_at(evaluations, version) if evaluations.objective == "single_label" else None,
        "ranking": ranking_at(evaluations, version),
        "retrieval": retrieval_at(evaluations, version),
        "central_test": central_test_at(evaluations, version),
        "long_captions": long_captions_in(evaluations),
        "cross_validated": evaluations.cross_validated,
        "benefit": answers.benefit(),
        "not_compared": answers.why_not_compared(),
        "change": answers.change(),
        "tuning": answers.tuning(),
        "noisy_scores": noisy_scores_at(evaluations, version),
        "review": review_at(evaluations, version),
        "untested": untested_in(evaluations),
        "scores": evaluations.scores(version),
        "classes": evaluations.class_scores(version),
        "confusion": evaluations.confusion(version),
        "visitors": VisitorsChoice(evaluations, version).for_report(),
        "reliability": ReportedDoubt(evaluations, version).for_report(),
    }


def at_version(report: Report, events: Collection[Event], version: int) -> Report:
    """The report with the scores of any version, and with those who were missing up to it."""
    evaluations = Evaluations(events)
    missing = absences.find(events, evaluations, version)
    return report.model_copy(update=scores_at(evaluations, version) | {"missing": missing})


def _best(best: dict[str, Any], evaluations: Evaluations) -> Best:
    if evaluations.score != "accuracy":
        best = best | {"score": evaluations.score, "validation": evaluations.validation_score(best["version"]) or 0.0}
    version = best["version"]
    accuracies = stated(evaluations, version).at(version)
    return Best(
        **best,
        headline=headline_at(evaluations, version),
        mean=mean(accuracies.clients.values()),
        held_out=dict(accuracies.held_out),
        left_out=evaluations.left_out(version),
    )


def pause_warning(paused: kinds.PausedEvent) -> str:
    """Return what the warnings of a report say about a pause."""
    return f"the run paused: {paused.reason}"


def _warnings(events: Iterable[Event], evaluations: Evaluations) -> Iterator[str]:
    """What the run has warned of, why it paused, and which sites were refused for good."""
    yield from exposures.in_journal(events)
    for facts in map(kinds.facts_of, events):
        match facts:
            case kinds.WarnedEvent():
                yield facts.reason
            case kinds.PausedEvent():
                yield pause_warning(facts)
            case kinds.FinishedEvent() if facts.cause in _UNEXPECTED:
                yield f"the run has ended early, because {facts.reason}"
    yield from absences.refusals(evaluations.refused)
    yield from folds.warnings(evaluations)


def _waits(events: list[Event], totals: Totals) -> dict[str, Any]:
    """The fields of a report that say who has held the run up, and why the others had to wait."""
    paces, why = pace.find(events, totals.evaluations), why_all_wait(totals.started.experiment, totals.evaluations)
    hold = pace.find_hold(events, totals.evaluations)
    return {"pace": paces, "hold": hold, "why_waited": why if paces or totals.counts["paused"] else ""}


def _traffic(totals: Totals) -> dict[str, Any]:
    return {"bytes_up": totals.bytes_up, "bytes_down": totals.bytes_down, "bytes_key_holder": totals.bytes_key_holder}


def build_report(run: str, events: list[Event], adapter_sha256: str | None) -> Report:
    """The report of a run. Raises RunFailed if the run has not ended."""
    totals = Totals(events)
    started, finished, lagged = totals.started, totals.finished, totals.lags
    if not totals.counts["started"] or finished is None:
        raise RunFailed(f"run {run} has not ended", hint=Command("run", Flag("resume", run)))
    of_scores = (*tuning.warnings(events, totals), *new_owners.warnings(stated(totals.evaluations), totals.version))
    of_scores += tuple(harmed_sites.warnings(totals.evaluations, totals.version))
    return Report(
        run=run,
        status=finished.status,
        reason=finished.reason,
        code=finished.code,
        objective=totals.evaluations.objective,
        untrained_shared=totals.evaluations.untrained_shared,
        **scores_at(totals.evaluations, totals.version),
        missing=absences.find(events, totals.evaluations, totals.version),
        **_waits(events, totals),
        seconds=max(0.0, events[-1].wall - events[0].wall),
        virtual_seconds=events[-1].at - totals.started_at if started.virtual else None,
        best=_best(finished.best, totals.evaluations) if finished.best else None,
        privacy=with_earlier(privacy(events).get(totals.version), events),
        warnings=(*dict.fromkeys(_warnings(events, totals.evaluations)), *totals.final_warnings(), *of_scores),
        **_traffic(totals),
        split_numbers=started.split_numbers,
        levels=totals.levels,
        refusals=dict(totals.evaluations.refused),
        wasted_share=totals.wasted_share,
        mean_staleness=sum(lag * n for lag, n in lagged.items()) / lagged.total() if lagged else 0.0,
        ledger=ledger(events, totals),
        weights_anew=dict(sorted(totals.weights_anew.items())),
        closed_without={e.version: facts.without for e, facts in of_type(events, ClosedEvent) if facts.without},
        encodes=totals.encodes,
        queries=totals.queries,
        adapter_sha256=adapter_sha256,
        adapters=totals.adapters,
        trained_on=dict(trained_on(events)),
        skipped=totals.described.skipped,
        seed=started.seed,
        code_version=started.code_version,
        backbone_fingerprint=totals.described.fingerprint,
    )
