"""What the events of a run add up to: bytes, staleness, the ledger of updates, the report."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator
from typing import Any

from quorate.orchestrator.formatting import counted
from quorate.schemas.errors import RunFailed
from quorate.schemas.evaluations import Evaluations
from quorate.schemas.privacy import PrivacySpent
from quorate.schemas.report import Best, Report
from quorate.schemas.run_records import Event, LedgerEntry

UP, DOWN = ("accepted", "late", "rejected"), ("asked",)
"""Events that carry the bytes of an update, and of a model."""


def total(events: Iterable[Event], names: Collection[str], fact: str) -> int:
    """The sum of a whole number, e.g. `bytes`, over the events with these names."""
    return sum(int(e.facts.get(fact, 0)) for e in events if e.event in names)


def lags(events: Iterable[Event]) -> Counter[int]:
    """How many counted updates lagged by how many versions."""
    counts: Counter[int] = Counter()
    for e in events:
        if e.event == "closed":
            counts.update({int(lag): n for lag, n in e.facts["lags"].items()})
    return counts


def wasted_share(events: Collection[Event]) -> float:
    """The share of the asked updates that were never counted or were replaced by a newer one."""
    asked = sum(e.event == "asked" for e in events)
    used = sum(e.facts["counted"] - len(e.facts.get("replaced", [])) for e in events if e.event == "closed")
    return (asked - used) / asked if asked else 0.0


def last_events(events: Iterable[Event]) -> dict[tuple[str, str], Event]:
    """The last event of each update by (task, client). An update that was given up as lost may still come late."""
    last: dict[tuple[str, str], Event] = {}
    for e in events:
        if e.event in ("asked", "accepted", "late", "rejected", "lost"):
            key = e.facts["task"], str(e.client)
            if e.event == "asked" or key in last:  # ignores updates that nobody asked for
                last[key] = e
    return last


def ledger(events: Collection[Event]) -> dict[str, LedgerEntry]:
    """For each client, what became of the updates it was asked for."""
    weights: dict[str, float] = defaultdict(float)
    for e in events:
        for client, weight in e.facts["weights"].items() if e.event == "closed" else ():
            weights[client] += weight
    counts: dict[str, Counter[str]] = defaultdict(Counter)
    for (_, client), last in last_events(events).items():
        counts[client].update({"asked", last.event})
    return {c: LedgerEntry(**counts[c], weight=weights[c]) for c in sorted(counts)}


def trained_on(events: Collection[Event]) -> Counter[str]:
    """How many admitted updates each device has trained, as far as it is recorded."""
    devices = {e.facts["task"]: str(e.facts["device"]) for e in events if e.event == "answered" and "device" in e.facts}
    tasks = (e.facts["task"] for e in events if e.event in ("accepted", "late"))
    return Counter(devices[task] for task in tasks if task in devices)


def adapters(events: Iterable[Event]) -> dict[str, str]:
    """The name of each client's adapter; empty if all clients train the same."""
    return {
        client: name
        for e in events
        if e.event in ("described", "joined")
        for client, name in e.facts.get("adapters", {}).items()
    }


def privacy(events: Iterable[Event]) -> dict[int, PrivacySpent]:
    """The spent privacy budget by version; empty without differential privacy."""
    closed = (e for e in events if e.event == "closed" and "privacy" in e.facts)
    return {e.version: PrivacySpent.model_validate(e.facts["privacy"]) for e in closed}


def scores_at(evaluations: Evaluations, version: int) -> dict[str, Any]:
    """The fields of a report that say how good one version is."""
    return {
        "version": version,
        "accuracy": evaluations.report(version),
        "benefit": evaluations.benefit(version),
        "scores": evaluations.scores(version),
        "classes": evaluations.class_scores(version),
        "confusion": evaluations.confusion(version),
    }


def _best(finished: Event, evaluations: Evaluations) -> Best | None:
    best = finished.facts.get("best")
    if not best:
        return None
    if evaluations.score != "accuracy":
        best = best | {"score": evaluations.score, "validation": evaluations.validation_score(best["version"]) or 0.0}
    return Best(**best, mean=evaluations.report(best["version"]).mean)


def _warnings(events: Iterable[Event], evaluations: Evaluations, version: int) -> Iterator[str]:
    yield from (e.facts["reason"] for e in events if e.event == "warned")
    if overdue := len(evaluations.reported(version, "alone_overdue")):
        yield f"{counted(overdue, 'owner')} had no time to fit a model alone or a personal one: raise rounds.deadline_s"


def build_report(run: str, events: list[Event], adapter_sha256: str | None) -> Report:
    """The report of a run. Raises RunFailed if the run has not ended."""
    first = {e.event: e for e in reversed(events)}
    started, described, finished = first.get("started"), first.get("described"), first.get("finished")
    if started is None or finished is None:
        raise RunFailed(f"run {run} has not ended", hint=f"quorate run --resume {run}")
    lagged, evaluations = lags(events), Evaluations(events)
    return Report(
        run=run,
        status=finished.facts["status"],
        reason=finished.facts["reason"],
        objective=started.facts["experiment"].get("objective", "single_label"),
        **scores_at(evaluations, finished.version),
        seconds=max(0.0, events[-1].wall - events[0].wall),
        virtual_seconds=finished.at - started.at if started.facts["virtual"] else None,
        best=_best(finished, evaluations),
        privacy=privacy(events).get(finished.version),
        warnings=tuple(_warnings(events, evaluations, finished.version)),
        bytes_up=total(events, UP, "bytes"),
        bytes_down=total(events, DOWN, "bytes"),
        wasted_share=wasted_share(events),
        mean_staleness=sum(lag * n for lag, n in lagged.items()) / lagged.total() if lagged else 0.0,
        ledger=ledger(events),
        closed_without={
            e.version: tuple(e.facts["without"]) for e in events if e.event == "closed" and e.facts["without"]
        },
        encodes=total(events, ("answered",), "encodes"),
        queries=total(events, ("queried",), "queries"),
        adapter_sha256=adapter_sha256,
        adapters=adapters(events),
        trained_on=dict(trained_on(events)),
        skipped=described.facts.get("skipped", {}) if described else {},
        seed=started.facts["seed"],
        code_version=started.facts["code_version"],
        backbone_fingerprint=described.facts["fingerprint"] if described else "",
    )
