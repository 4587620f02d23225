"""Runs up to format 9, and private ones of format 10, have no record of their sums. Their journals tell."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from quorate.schemas.events import ClosedEvent, Owners, StartedEvent, first, of_type
from quorate.schemas.messages import Split
from quorate.schemas.method_profile import profile_of
from quorate.schemas.presets import has_narrow_preset
from quorate.schemas.run_records import Event
from quorate.schemas.run_sums import Member, RunSums


def record_of(run: str, events: Sequence[Event]) -> RunSums:
    """Return the record that a run with this journal would have today."""
    experiment = first(events, StartedEvent).experiment
    owners = dict(_owners_in(events, experiment))
    record = RunSums.before_sums(run, experiment, has_constants=_had_constants(experiment), began=events[0].wall)
    record = record.model_copy(update={"owners": owners})
    if not record.is_masked:
        return record.with_sum(
            owners.keys() & {e.client for e in events if e.event in ("accepted", "late", "rejected")}
        )
    for _, closed in of_type(events, ClosedEvent):
        record = record.with_sum(owners.keys() & dict(closed.updates), is_first=closed.constants)
    return record


def _owners_in(events: Sequence[Event], experiment: Mapping[str, Any]) -> Iterator[tuple[str, Member]]:
    """Those that train. An owner is named after its site, and its weight is usually its number of images."""
    sites = experiment["sites"]
    counts_alike = _counted_alike(experiment)
    for event, facts in of_type(events, Owners):
        for owner, counts in facts.clients.items():
            fitting = (site for site in sites if f"{owner}.".startswith(f"{site}."))
            site, split = event.facts.get("site") or max(fitting, key=len, default=owner), Split.model_validate(counts)
            classes = facts.tests[site].classes if site in facts.tests else None
            if split.train:
                weight = 1 if counts_alike else split.train
                yield owner, Member(site=site, images=split.images, weight=weight, classes=classes)


def _counted_alike(experiment: Mapping[str, Any]) -> bool:
    """For the methods of releases up to 0.37, and for private runs."""
    method = experiment["method"]
    masks = experiment.get("secure_aggregation")
    params = method.get("params", {})
    is_uniform = params.get("weight") == "uniform" or (params.get("preset") == "paper" and not params.get("weight"))
    lacks_weights = masks and not masks.get("running_sum") and not profile_of(method["name"]).sends_sums
    return bool(experiment.get("privacy") or is_uniform or lacks_weights)


def _had_constants(experiment: Mapping[str, Any]) -> bool:
    """For the methods of releases up to 0.37. Those that only standardise their features kept the earlier moments."""
    if not experiment.get("secure_aggregation"):
        return True
    method = experiment["method"]
    standardises = has_narrow_preset(method.get("params", {})) or experiment.get("model", {}).get("standardise")
    return profile_of(method["name"]).always_has_constants or bool(standardises and not experiment.get("start_from"))
