"""One version of a run, taken out of the store as the folder of a result. The run may still be going on.

Loading this module must not load torch.
"""

from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.infra import settings
from quorate.infra.disk import files
from quorate.infra.runtime import connect_blobs
from quorate.orchestrator.storage import keys, personal_models, run_folder
from quorate.orchestrator.storage.commits import Commits, JournalReader
from quorate.orchestrator.storage.journal import FILE as JOURNAL
from quorate.orchestrator.storage.outages import warn_once
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.base import canonical
from quorate.schemas.early_model import EarlyModel
from quorate.schemas.errors import BlobMissing, ConfigError
from quorate.schemas.events import EARLY, FinishedEvent, StartedEvent, first, of_type
from quorate.schemas.experiment import Setting
from quorate.schemas.from_events.evaluations import EarlyStart
from quorate.schemas.from_events.short_names import owner_id
from quorate.schemas.messages import ALL, OWN
from quorate.schemas.run_records import Cleared, Commit, Event, variant_to_use
from quorate.schemas.splits import SplitRecord

if TYPE_CHECKING:
    from quorate.compute.tensors import Tensors
    from quorate.learning.inference.adapter_file import Adapter

MOST_LISTED = 12
"""Versions that an error message lists."""


@dataclass(frozen=True)
class Snapshot:
    """A version with all that its use needs.

    events: the journal as if the run had ended with this version (see `last_event`). tensors: the model of each group.
    groups: the group of each client. more: further files by name, such as personal models.
    source: where it comes from, in words for the user.
    """

    run: str
    events: list[Event]
    tensors: "dict[str, Tensors]"
    groups: dict[str, str]
    more: dict[str, bytes] = field(default_factory=dict)
    split: SplitRecord | None = None
    source: str = "from the store"

    @property
    def version(self) -> int:
        """The number of the version."""
        return self.events[-1].version

    @property
    def early(self) -> EarlyModel | None:
        """What it lacks, if it was made before all sites were ready."""
        return EarlyStart(self.events).model_at(self.version)

    @property
    def has_ended(self) -> bool:
        """Whether its run makes no further versions."""
        is_delivered = any(EARLY in event.facts for event in self.events if event.version == self.version)
        return (is_delivered and not self.early) or first(self.events[-1:], FinishedEvent).status != "unfinished"

    def adapter(self) -> "Adapter":
        """The model, as it would be read from its file."""
        from quorate.compute.tensors import unpack  # noqa: PLC0415
        from quorate.learning.inference.adapter_file import Adapter  # noqa: PLC0415

        facts, data = self._adapter_file()
        return Adapter(facts, unpack(data))

    def write(self, parent: Path) -> tuple[Path, AdapterFacts]:
        """Write the folder `RUN@VERSION`, without a report. Returns it and the facts of its adapter. Raises OSError."""
        folder = parent / f"{self.run}@{self.version}"
        facts, adapter = self._adapter_file()
        with suppress(ConfigError):
            if run_folder.read_report(folder / run_folder.REPORT).adapter_sha256 != facts.sha256:
                (folder / run_folder.REPORT).unlink()  # of an earlier run of this name
        journal = b"".join(canonical(event) + b"\n" for event in self.events)
        contents = {JOURNAL: journal} | self.more  # first, because `quorate delete` knows the folder by it
        contents |= {run_folder.SPLIT: canonical(self.split)} if self.split else {}
        for name, data in (contents | {run_folder.ADAPTER: adapter}).items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            files.write_whole(folder / name, data)
        return folder, facts

    def _adapter_file(self) -> tuple[AdapterFacts, bytes]:
        only, *others = self.tensors
        version = run_folder.Version(self.version, self.tensors, self.groups if others else {})
        experiment, group = first(self.events, StartedEvent).experiment, None if others or only == ALL else only
        return run_folder.adapter_file(self.run, experiment, self.events, version, group)


def last_event(after: Event, version: int, status: str, private: dict[str, str]) -> Event:
    """The end of a snapshot's journal. private: the hash of each client's private state at this version."""
    facts = {"status": status, "reason": "", "private": private, "snapshot": True}
    return Event(event="finished", at=after.at, wall=after.wall, version=version, facts=facts)


def is_snapshot(events: list[Event]) -> bool:
    """Whether a journal is that of a snapshot, which holds all there is of its version."""
    return any(end.snapshot for _, end in of_type(events[-1:], FinishedEvent))


def split_version(named: str) -> tuple[str, int | None]:
    """The run and the version in `RUN@VERSION`; the whole text and None for any other."""
    run, at, version = named.rpartition("@")
    return (run, int(version)) if run and at and version.isdecimal() and len(version) < 10 else (named, None)


def not_stored(run: str, version: int, stored: Collection[int]) -> ConfigError:
    """The error for a version that is not among the stored ones."""
    listed = [str(number) for number in sorted(stored)]
    if len(listed) > MOST_LISTED:
        listed[3 : -MOST_LISTED + 4] = ["..."]
    return ConfigError(
        f"version {version} of run {run} is not stored", hint=f"there are: {', '.join(listed) or 'none'}"
    )


@dataclass(frozen=True)
class StoredRun:
    """A run in the object store, which another process may own. Everything raises BlobError."""

    commits: Commits

    @classmethod
    def find(cls, run: str) -> "StoredRun | None":
        """The run of this name in the store of the settings, if it has a version. Raises SettingsError."""
        if not keys.is_run_name(run):
            return None
        stored = cls(Commits(run, connect_blobs(settings.read(), warn_once)))
        return stored if stored._committed() else None

    def versions(self) -> list[int]:
        """The versions whose models are all there, oldest first."""
        run, committed = self.commits.run, self._committed()
        models = set(self.commits.blobs.keys(keys.uploads(run, "models")))
        likely = sorted({*map(keys.model_version, models), *committed[-1:]} & set(committed))
        commits = (self.commits.read(keys.version(run, version)) for version in likely)
        models |= (self.commits.cleared() or Cleared()).models.keys()
        return [c.version for c in commits if all(blob.key in models for blob in c.models[c.version].values())]

    def newest(self, client: str | None = None) -> Snapshot:
        """The version that the run's name stands for. If the run goes on and deletes it meanwhile, then the next."""
        tried = None
        while (last := self._current()) != tried:
            if snapshot := self.snapshot(last, client):
                return snapshot
            tried = last
        raise not_stored(self.commits.run, last, self.versions())

    def snapshot(self, version: int, client: str | None = None) -> Snapshot | None:
        """A version, or None if it is not stored. client: whose personal model to take along."""
        commits = self.commits
        try:
            commit = commits.read(keys.version(commits.run, version))
            tensors = {group: commits.get_model(blob) for group, blob in commit.models[version].items()}
        except BlobMissing:
            return None
        events, final = [e for e in JournalReader().journal(commits) if e.event != "finished"], commits.final()
        events += self._early_scores(events, version)
        method = first(events, StartedEvent).experiment["method"]["name"]
        clients = (name for description in commit.descriptions for name in description.clients)
        groups = {name: variant_to_use(name, commit.assignment, tensors, method) for name in clients}
        client = client and owner_id(client, groups)
        more = dict(self._personal_files(commit, events, client))
        own = {name: blob for name, blob in commit.private.items() if name == client}
        private = {n: b.sha256 for n, b in own.items() if b.key.startswith(OWN) or personal_models.file_name(b) in more}
        events.append(last_event(events[-1], version, final.status if final else "unfinished", private))
        split = Setting.model_validate_json(commits.blobs.get((commits.last() or commit).setting)).split
        return Snapshot(commits.run, events, tensors, groups, more, split)

    def _current(self) -> int:
        """The last version. But after a restart it is the early model, until the final one is delivered.

        If the early model was never delivered, the first version that is trained anew replaces it.
        """
        commits, last = self.commits, self._committed()[-1]
        restart = commits.read(keys.version(commits.run, last)).restart
        if restart is None or restart.version < 2 or commits.early_events(last):
            return last
        early = restart.version - 1
        if final := commits.final():
            return last if final.status == "finished" else early
        return early if last == restart.version or commits.early_events(early) else last

    def _early_scores(self, events: list[Event], version: int) -> list[Event]:
        """The scores with which a version was delivered, of the owners whose answers the journal lacks."""
        answered = {e.client for e in events if (e.event, e.version) == ("evaluated", version)}
        scores = (e for e in self.commits.early_events(version) if (e.event, e.version) == ("evaluated", version))
        return [event for event in scores if event.client not in answered]

    def _personal_files(self, commit: Commit, events: list[Event], client: str | None) -> Iterator[tuple[str, bytes]]:
        for blobs in (commit.private, personal_models.references(events, commit.version)):
            if client in blobs and not blobs[client].key.startswith(OWN):
                with suppress(BlobMissing):  # whoever asks for it is told that it is gone
                    yield personal_models.file_name(blobs[client]), self.commits.blobs.get(blobs[client])

    def _committed(self) -> list[int]:
        return [keys.commit_version(key) for key in self.commits.blobs.keys(keys.versions(self.commits.run))]
