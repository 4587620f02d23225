"""Keeps the members of all sums that the coordinator has seen without noise. Simulations are left out.

Each run has one small record beside its objects in the store. `quorate delete` leaves it, because the coordinator may
still know the sums. If a stored run has no record, its journal tells.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any

import structlog

from quorate.infra.disk.file_status import matching
from quorate.infra.object_store.blobs import BlobStore
from quorate.orchestrator.storage import journal, keys, run_folder
from quorate.orchestrator.storage.commits import LARGEST_EXPERIMENT, Commits
from quorate.schemas.base import canonical
from quorate.schemas.errors import BlobCorrupt, BlobMissing, ConfigError, ListingIncomplete
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.exposure import shows_exact_sums
from quorate.schemas.method_profile import profile_of
from quorate.schemas.migrations.sum_members import record_of
from quorate.schemas.run_records import Event
from quorate.schemas.run_sums import RunSums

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
    """Give a run without a record one, before its journal is deleted. Raises BlobError."""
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
        if (events := _events(blobs, run)) and (record := record_of(run, events)).sums:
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


@contextmanager
def _skipping_damage(name: str) -> Iterator[None]:
    """A damaged run must not stop the others."""
    try:
        yield
    except (BlobCorrupt, BlobMissing, ConfigError, OSError, ValueError, KeyError, AttributeError) as e:
        log.error("the members of a run's sums cannot be read, so it is not compared", run=name, error=str(e)[:200])
