"""Deletes the objects of a run that nothing refers to any more: after each commit, and at the end of the run."""

from collections.abc import Iterable
from dataclasses import dataclass, field

import structlog

from quorate.infra.object_store.blobs import BlobStore
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import KEEP_EVERY, Commits
from quorate.schemas.errors import BlobError
from quorate.schemas.messages import OWN, BlobRef
from quorate.schemas.run_records import Cleared, Commit

log = structlog.get_logger()


def temporary(commit: Commit) -> set[str]:
    """The keys of the models, updates and private states of a commit, without the models that are kept for good."""
    models = [ref for of in commit.models.values() for ref in of.values()] + commit.validation.blobs
    blobs = [ref for ref in models if keys.model_version(ref.key) % KEEP_EVERY]
    blobs += [*commit.private.values(), *(a.update for a in (*commit.accepted, *commit.table.values()))]
    return {blob.key for blob in (*blobs, *_server_tensors(commit))}


def _server_tensors(commit: Commit) -> list[BlobRef]:
    """The present ones, and those with which the training will start anew."""
    return [*commit.server_blobs, *([commit.restart.server] if commit.restart and commit.restart.server else [])]


def referenced(commit: Commit) -> set[str]:
    """The keys of what a later version, or a task that may still be answered, can refer to."""
    tasks = (*commit.open, *commit.expired)
    uploads = {key for task in tasks for key in keys.task_uploads(commit.run, task)}
    read = {blob.key for task in tasks for blob in (*task.private.values(), *task.inputs.values())}
    return temporary(commit) | uploads | read


def awaited(commit: Commit) -> set[str]:
    """The keys of uploads that a later version may use: updates that have arrived, and private states."""
    tasks = {task.task_id for task in (*commit.open, *commit.expired)}  # the results of others are too late
    held = [r for h in commit.held if h.manifest.task_id in tasks for r in h.manifest.results]
    blobs = [a.update for a in (*commit.accepted, *commit.table.values())]
    blobs += [blob for r in held for blob in (r.update, r.private) if blob]
    blobs += [blob for task in commit.open for blob in task.private.values()]
    return {blob.key for blob in blobs if not blob.key.startswith(OWN)}


def discard(blobs: BlobStore, keys: Iterable[str]) -> None:
    """Delete objects that are no longer needed. If the store fails, the sweep at the end of the run deletes them."""
    try:
        blobs.delete(*keys)
    except BlobError as e:
        log.warning("objects were not deleted, the sweep at the end will try again", error=e.message)


@dataclass
class Garbage:
    """The keys of objects that go with the first commit that does not refer to them."""

    marked: set[str] = field(default_factory=set)

    def mark(self, keys: Iterable[str]) -> None:
        """Note objects that may be deleted when nothing refers to them."""
        self.marked.update(keys)

    def collect(self, blobs: BlobStore, commit: Commit) -> None:
        """Delete what neither a later version nor a task that may still be answered can refer to."""
        needed = referenced(commit)
        discard(blobs, sorted(key for key in self.marked - needed if not key.startswith(OWN)))
        self.marked = self.marked & needed | temporary(commit)


def lasting_models(commits: Commits, last: Commit | None) -> list[BlobRef]:
    """The models that outlast the run, as its commits name them. last: the last commit, None if there is none."""
    versions = {keys.commit_version(key): key for key in commits.blobs.keys(keys.versions(commits.run))}
    found = [blob for number, key in versions.items() if number % KEEP_EVERY == 0
             for blob in commits.read(key).models.get(number, {}).values()]  # fmt: skip
    if last is not None:
        found += [*(blob for models in last.models.values() for blob in models.values()), *last.validation.blobs]
    if (final := commits.final()) and final.best:
        found += final.best.models.values()
    return list(dict.fromkeys(found))


def sweep(commits: Commits, last: Commit | None) -> None:
    """Delete what nothing refers to after the end of the run. Unless it is cleared, it can still get more versions.

    last: the last commit, None if there is none.
    """
    cleared = commits.cleared()
    kept = {(cleared or Cleared()).in_place_of(blob).key for blob in lasting_models(commits, last)}
    kept |= _journals(commits, last.version if last else -1)
    if last is not None:
        kept.add(last.setting.key)
    if last is not None and not cleared:
        kept |= {blob.key for blob in (*last.private.values(), *_server_tensors(last))} | awaited(last)
    if (final := commits.final()) and final.setting:
        kept.add(final.setting.key)
    kinds = ["updates", "private", "models", "start", "tasks", "setting", "journal"]
    if cleared:
        kinds += ["own_model", "earlier"] if cleared.models else ["own_model"]
    for kind in kinds:
        commits.blobs.delete(*(key for key in commits.blobs.keys(keys.uploads(commits.run, kind)) if key not in kept))


def _journals(commits: Commits, last: int) -> set[str]:
    """The keys of the journals that are in use. A commit that failed may have left others behind."""
    found: dict[int, list[str]] = {}
    for key in commits.blobs.keys(keys.uploads(commits.run, "journal")):
        number = key.rpartition("/")[2].partition("-")[0]
        found.setdefault(int(number) if number.isdecimal() else last + 1, []).append(key)
    final = commits.final()
    kept = {final.journal.key} if final else set()
    for version, named in found.items():
        if version <= last:
            alone = len(named) == 1
            kept.add(named[0] if alone else commits.journal_of(keys.version(commits.run, version)).key)
    return kept
