"""The commits of a run, one per version: the only checkpoints of its state. Each is written once.

A commit can have entries for thousands of clients. So most are stored as a delta: what has changed since the last full
commit. Callers see full commits only.
"""

import json
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import structlog
from pydantic import ValidationError

from quorate.infra.object_store.blobs import BlobStore
from quorate.orchestrator.storage import keys
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import BlobCorrupt, BlobError, BlobExists, BlobMissing
from quorate.schemas.messages import BlobRef
from quorate.schemas.run_records import STORED_FINAL, Cleared, Commit, Event, Final, read_event

if TYPE_CHECKING:  # importing torch takes seconds, and whoever only looks at a run needs no tensors
    from quorate.compute.tensors import Tensors

LARGEST = 256 * 1024 * 1024
"""Bytes of the largest commit that is read back."""
LARGEST_EXPERIMENT = 16 * 1024 * 1024
"""Bytes of the largest experiment that is read back."""
KEEP_EVERY = 10
"""The models of every tenth version are kept for good."""
BY_CLIENT = ("assignment", "changes", "ledger", "own_models", "paces", "placed", "private", "table")
"""The fields of a commit that have an entry per client."""
UNSORTED = ("asked", "accepted", "late")
"""The events of every update. Sorting their facts takes long, and no report depends on that order."""

log = structlog.get_logger()


@dataclass
class DeltaEncoder:
    """Stores a commit as a delta until all deltas since the last full commit are together as large as that one.

    So all commits take at most twice as much space as the deltas alone, however many clients there are.

    full: the last full commit. left: how many bytes of deltas may follow it.
    """

    full: Commit | None = None
    left: int = 0

    def encode(self, commit: Commit) -> Commit:
        """The commit as it is to be stored: full or a delta."""
        return commit if self.full is None or self.left <= 0 else make_delta(commit, self.full)

    def record(self, stored: Commit, size: int) -> None:
        """Take note of a commit that has been stored, and of its size in bytes."""
        if stored.since is None:
            self.full, self.left = stored, size
        else:
            self.left -= size


def make_delta(commit: Commit, full: Commit) -> Commit:
    """The commit without what the full one contains. It stays as it is if a client was deleted: no delta says that."""
    changed = {}
    for name in BY_CLIENT:
        was, now = getattr(full, name), getattr(commit, name)
        if not was.keys() <= now.keys():
            return commit
        changed[name] = {c: entry for c, entry in now.items() if (old := was.get(c)) is not entry and old != entry}
    if full.descriptions != commit.descriptions:
        return commit
    return commit.model_copy(update={**changed, "descriptions": (), "since": full.version})


def apply_delta(delta: Commit, full: Commit) -> Commit:
    """The full commit that a delta stands for."""
    both = {name: getattr(full, name) | getattr(delta, name) for name in BY_CLIENT}
    return delta.model_copy(update={**both, "descriptions": full.descriptions, "since": None})


@dataclass(frozen=True)
class Commits:
    """The commits of one run in an object store."""

    run: str
    blobs: BlobStore
    encoder: DeltaEncoder = field(default_factory=DeltaEncoder, compare=False)

    def last(self) -> Commit | None:
        """The commit of the highest version, or None before version 0."""
        found = list(self.blobs.keys(keys.versions(self.run)))
        return self.read(found[-1]) if found else None

    def all(self) -> list[Commit]:
        """Every commit, in order."""
        return [self.read(key) for key in self.blobs.keys(keys.versions(self.run))]

    def read(self, key: str) -> Commit:
        """The full commit under that key. Raises BlobError."""
        stored = self._stored(key)
        if stored.since is None:
            return stored
        full = self.encoder.full
        if full is None or full.version != stored.since:
            full = self._stored(keys.version(self.run, stored.since))
        if full.since is not None:
            raise BlobCorrupt(f"{key} is not a commit: it is a delta to another delta")
        return apply_delta(stored, full)

    def write(self, commit: Commit) -> Commit:
        """Commit this version, once. Raises BlobExists if another loop has committed it."""
        key, stored = keys.version(self.run, commit.version), self.encoder.encode(commit)
        data = stored.model_dump_json().encode()
        try:
            self.blobs.put(key, data, if_absent=True)
        except BlobExists:  # perhaps by this very request, if the client library has repeated it
            if self.read(key) != commit:
                raise
        else:
            self.encoder.record(stored, len(data))
        return commit

    def is_last_the_best(self) -> bool:
        """Whether the run has finished with folds in place of validation images. They must not choose a version."""
        final, last = self.final(), self.last()
        return bool(final and last and final.status == "finished" and last.has_folds)

    def final(self) -> Final | None:
        """How the run ended, or None if it has not ended."""
        try:
            return STORED_FINAL.validate_json(self.blobs.read(keys.final(self.run), limit=LARGEST))
        except BlobMissing:
            return None
        except ValidationError as e:
            raise BlobError(f"{keys.final(self.run)} cannot be read: {str(e).splitlines()[0]}") from None

    def cleared(self) -> Cleared | None:
        """What has replaced the run's models, or None if it has not given up its sums."""
        try:
            return Cleared.model_validate_json(self.blobs.read(keys.cleared(self.run), limit=LARGEST))
        except BlobMissing:
            return None
        except ValidationError as e:
            raise BlobCorrupt(f"{keys.cleared(self.run)} cannot be read: {str(e).splitlines()[0]}") from None

    def finish(self, final: Final) -> None:
        """Record, once, how the run ended."""
        put_once(self.blobs, keys.final(self.run), canonical(final))

    def put_model(self, version: int, tensors: "Tensors") -> BlobRef:
        """Store the tensors of a group at a version."""
        from quorate.compute.tensors import pack  # noqa: PLC0415

        data = pack(tensors)
        return put_once(self.blobs, keys.model(self.run, version, digest(data)), data)

    def get_model(self, blob: BlobRef) -> "Tensors":
        """The tensors of a group, or what a cleared run has left of them. Raises BlobError."""
        from quorate.compute.tensors import unpack  # noqa: PLC0415

        try:
            return unpack(self.blobs.get(blob))
        except BlobMissing:
            if not (cleared := self.cleared()):
                raise
            return unpack(self.blobs.get(cleared.in_place_of(blob)))

    def get_server(self, commit: Commit) -> "Tensors":
        """The server's tensors at a version. Raises BlobError."""
        return {name: tensor for blob in commit.server_blobs for name, tensor in self.get_model(blob).items()}

    def put_earlier_model(self, data: bytes) -> BlobRef:
        """Store the model of `start_from` under its digest."""
        return put_once(self.blobs, keys.earlier_model(self.run, digest(data)), data)

    def put_setting(self, setting: bytes) -> BlobRef:
        """Store a setting under its digest."""
        return put_once(self.blobs, keys.setting(self.run, digest(setting)), setting)

    def put_journal(self, version: int, events: Iterable[Event]) -> BlobRef:
        """Store the events that belong to a commit."""
        data = _lines(events)
        return put_once(self.blobs, keys.journal(self.run, version, digest(data)), data)

    def put_early_events(self, version: int, events: Iterable[Event]) -> None:
        """Store the scores of the last version for those who use it before the run ends. They are no checkpoint."""
        put_once(self.blobs, keys.early_events(self.run, version), _lines(events))

    def early_events(self, version: int) -> list[Event]:
        """What `put_early_events` has stored, if anything. Raises BlobError, ValidationError."""
        try:
            return _parsed(self.blobs.read(keys.early_events(self.run, version), limit=LARGEST))
        except BlobMissing:
            return []

    def journal(self) -> list[Event]:
        """The events of all commits and of the end of the run, in order."""
        blobs = [self.journal_of(key) for key in self.blobs.keys(keys.versions(self.run))]
        final = self.final()
        return [e for blob in [*blobs, *([final.journal] if final else [])] for e in self.events(blob)]

    def events(self, blob: BlobRef) -> list[Event]:
        """The events of one commit. Raises BlobError, ValidationError."""
        return _parsed(self.blobs.get(blob))

    def beginning(self) -> list[Event]:
        """The events that led to version 0, or none before it."""
        first = next(iter(self.blobs.keys(keys.versions(self.run))), None)
        return self.events(self.read(first).journal) if first else []

    def _stored(self, key: str) -> Commit:
        """A commit as it is stored: full or a delta."""
        try:
            data = self.blobs.read(key, limit=LARGEST)
            stored = Commit.model_validate(json.loads(data, object_hook=_with_sorted_keys))
        except (ValidationError, ValueError, RecursionError) as e:
            raise BlobCorrupt(f"{key} is not a commit: {str(e)[:200]}") from None
        if stored.since is None:
            self.encoder.record(stored, len(data))
        return stored

    def journal_of(self, key: str) -> BlobRef:
        """The journal of a commit. Nothing else is parsed, because there can be thousands of commits."""
        try:
            return BlobRef.model_validate(json.loads(self.blobs.read(key, limit=LARGEST))["journal"])
        except (ValidationError, ValueError, KeyError, TypeError, RecursionError) as e:
            raise BlobCorrupt(f"{key} is not a commit: {str(e)[:200]}") from None


class JournalReader:
    """Reads the journal of a run again and again, and fetches only the commits that are new."""

    def __init__(self) -> None:
        self._read: dict[str, BlobRef] = {}
        self._events: list[Event] = []

    def journal(self, commits: Commits) -> list[Event]:
        """As `Commits.journal`, but with the early scores of a run that has not ended.

        It starts over for another run, also for a new one of the same name.
        """
        found, last = list(commits.blobs.keys(keys.versions(commits.run))), next(reversed(self._read), None)
        if last and (last not in found or commits.journal_of(last) != self._read[last]):
            self._read, self._events = {}, []
        for key in found[len(self._read) :]:
            blob = commits.journal_of(key)
            self._events += commits.events(blob)
            self._read[key] = blob
        # Read first, because the end of the run deletes them.
        early = commits.early_events(keys.commit_version(found[-1])) if found else []
        final = commits.final()
        return self._events + (commits.events(final.journal) if final else early)


def _with_sorted_keys(values: dict[str, object]) -> dict[str, object]:
    """Commits are sorted when they are read, which happens far less often than writing."""
    return dict(sorted(values.items()))


def _lines(events: Iterable[Event]) -> bytes:
    return b"".join((e.model_dump_json().encode() if e.event in UNSORTED else canonical(e)) + b"\n" for e in events)


def _parsed(lines: bytes) -> list[Event]:
    return [read_event(line) for line in lines.splitlines()]


def put_once(blobs: BlobStore, key: str, data: bytes) -> BlobRef:
    """Store an object whose content belongs to its key, unless it is there already."""
    try:
        return blobs.put(key, data, if_absent=True)
    except BlobExists:  # with the same content: the key contains its digest, or the request was repeated
        return BlobRef(key=key, sha256=digest(data), size=len(data))
