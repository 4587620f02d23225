"""Keeps the members of all sums that the coordinator has seen without noise. Simulations are left out.

Each run has one small record beside its objects in the store. `quorate delete` leaves it, because the coordinator may
still know the sums. A run from before release 0.38 has no record, and neither has a private one from before 0.39. Their
journals tell.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any

import structlog

from quorate.infra.disk.file_status import matching
from quorate.infra.object_store.blobs import BlobStore
from quorate.orchestrator.storage import journal, keys, run_folder
from quorate.orchestrator.storage.commits import LARGEST_EXPERIMENT, Commits
from quorate.schemas.base import canonical
from quorate.schemas.errors import BlobCorrupt, BlobMissing, ConfigError, ListingIncomplete
from quorate.schemas.events import ClosedEvent, Owners, StartedEvent, first, of_type
from quorate.schemas.exposure import shows_exact_sums
from quorate.schemas.messages import Split
from quorate.schemas.method_profile import profile_of
from quorate.schemas.presets import has_narrow_preset
from quorate.schemas.run_records import Event
from quorate.schemas.run_sums import Member, RunSums

log = structlog.get_logger()


def is_kept(experiment: Mapping[str, Any]) -> bool:
    """Whether the run of this experiment, as a journal has it, gets a record."""
    sends_updates = profile_of(experiment.get("method", {}).get("name", "")).baseline != "alone"
    return bool(experiment.get("sites")) and sends_updates and shows_exact_sums(experiment)


def write(blobs: BlobStore, record: RunSums) -> None:
    """Store a record, or replace it with a longer one. Raises BlobError."""
    blobs.put(keys.members(record.run, record.began), canonical(record))


def read_all(blobs: BlobStore) -> list[RunSums]:
    """Return the records of all runs that had a sum, oldest first. Raises BlobError if the store does not answer."""
    found = list(_stored(blobs))
    for run in sorted(_run_names(blobs) - {record.run for record in found}):
        found += _from_journal(blobs, run)
    return sorted(found, key=lambda record: record.began)


def keep(blobs: BlobStore, run: str) -> None:
    """Give a run of an earlier release its record, before its journal is deleted. Raises BlobError."""
    for record in _from_journal(blobs, run):
        if not any(blobs.keys(keys.members(run, record.began))):
            write(blobs, record)


def demanding_sites(records: Iterable[RunSums]) -> set[str]:
    """Return the sites that had `policy.same_members` in the latest run that has recorded it."""
    members = (member for record in records for member in record.owners.values())
    latest = {member.site: member.same_members for member in members if member.same_members is not None}
    return {site for site, demands in latest.items() if demands}


def _stored(blobs: BlobStore) -> Iterator[RunSums]:
    for key in blobs.keys(keys.MEMBERS):
        with _skipping_damage(key):
            yield RunSums.model_validate_json(blobs.read(key, limit=LARGEST_EXPERIMENT))


def _run_names(blobs: BlobStore) -> set[str]:
    """Those in the store, and those of which only the folder is left."""
    names = {folder.name for folder in matching(run_folder.FOLDER, "*")}
    with suppress(ListingIncomplete):
        names.update(key.split("/")[1] for key in blobs.keys("runs/"))
    return set(filter(keys.is_run_name, names))


def _from_journal(blobs: BlobStore, run: str) -> Iterator[RunSums]:
    with _skipping_damage(run):
        if (events := _events(blobs, run)) and (record := _of_events(run, events)).sums:
            yield record


def _events(blobs: BlobStore, run: str) -> list[Event]:
    """The journal of a run; empty if the run gets no record."""
    try:
        experiment = json.loads(blobs.read(keys.experiment(run), limit=LARGEST_EXPERIMENT))
    except BlobMissing:
        folder = run_folder.FOLDER / run
        experiment = first(journal.read_ends(folder), StartedEvent).experiment
        return journal.read_journal(folder) if is_kept(experiment) else []
    return Commits(run, blobs).journal() if is_kept(experiment) else []


def _of_events(run: str, events: Sequence[Event]) -> RunSums:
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


@contextmanager
def _skipping_damage(name: str) -> Iterator[None]:
    """A damaged run must not stop the others."""
    try:
        yield
    except (BlobCorrupt, BlobMissing, ConfigError, OSError, ValueError, KeyError, AttributeError) as e:
        log.error("the members of a run's sums cannot be read, so it is not compared", run=name, error=str(e)[:200])
