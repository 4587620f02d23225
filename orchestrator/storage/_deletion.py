"""Finds and deletes all that this machine and its store hold of one run. Never imports torch.

What shows that a run exists and has ended goes last. So an interrupted deletion can be repeated, and the rest of an
ended run is never resumed.
"""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from quorate.infra.disk.file_status import exists, matching
from quorate.infra.disk.files import files_in, is_folder, remove_empty_folders
from quorate.infra.object_store.blobs import BlobStore, FileBlobs
from quorate.infra.runtime import Runtime
from quorate.orchestrator.storage import keys, run_folder
from quorate.orchestrator.storage.journal import FILE as JOURNAL
from quorate.orchestrator.storage.lease import Lease, LeasedBlobs
from quorate.schemas.advice import Command
from quorate.schemas.errors import BlobError, ConfigError, LeaseLost, ListingIncomplete, StoreError
from quorate.schemas.migrations import leftovers
from quorate.schemas.scores._trust import examples_file
from quorate.workers.governance import _run_files
from quorate.workers.governance.kept_results import KeptResults


@dataclass(frozen=True)
class Files:
    """A part of a run on this disk. what: in words. place: its folder, or its one file. files: in the order to go."""

    what: str
    place: Path
    files: list[Path]

    @classmethod
    def at(cls, what: str, place: Path, last: str = "") -> "Files":
        """Everything at a place. last: the name of the file that goes last."""
        words = "only this link, not what it leads to" if place.is_symlink() else what
        return cls(words, place, sorted(files_in(place), key=lambda file: file == place / last))

    def delete(self) -> None:
        """Raises OSError."""
        for file in self.files:
            file.unlink(missing_ok=True)
        remove_empty_folders(self.place)


def result_folders(run: str) -> Iterator[Files]:
    """The copies of single versions in `runs/`, and the result. A folder that Quorate did not write is neither."""
    for folder in matching(run_folder.FOLDER, f"{run}@*"):
        if re.fullmatch(r"\d+", folder.name.partition("@")[2]) and exists(folder / JOURNAL, follow_symlinks=False):
            yield Files.at("a copy of one version", folder, last=JOURNAL)
    for folder in matching(run_folder.FOLDER, f".{run}-{'[0-9a-f]' * 12}"):  # see `whole_folder`
        yield Files.at("a result whose writing was interrupted", folder)
    if has_result(run):
        yield Files.at("the model, the report and the journal", run_folder.FOLDER / run, last=run_folder.REPORT)


def has_result(run: str) -> bool:
    """Whether `runs/` has the folder of this run."""
    return exists(run_folder.FOLDER / run / run_folder.REPORT, follow_symlinks=False)


def site_files(private: Path, run: str, *, keep_result: bool) -> list[Files]:
    """The parts of a run in a site's private folder. If there are any, a stored list of images goes with them."""
    parts = list(_site_parts(private, run, keep_result=keep_result))
    if any(part.files for part in parts):
        parts.insert(0, Files.at("a list of images that no run needs", private / leftovers.IMAGE_HISTORY))
    return parts


def _site_parts(private: Path, run: str, *, keep_result: bool) -> Iterator[Files]:
    yield Files("this site's private state", private / run, _run_files.private_state(private, run))
    if not keep_result:
        yield Files.at("which image was in which part", _run_files.split_record(private, run))
        yield Files.at("folds that the run did not use", _run_files.split_record(private, run).with_suffix(".draft"))
        yield Files.at("the list of near copies", examples_file(private, run))
        place = KeptResults(private).folder / run
        yield Files("this site's models and scores", place, _run_files.kept_models(private, run))


def stored_keys(blobs: BlobStore, run: str) -> list[str]:
    """The keys of a run's objects. Raises BlobError, and ConfigError if they lie behind a link."""
    if isinstance(blobs, FileBlobs) and exists(folder := blobs.root / keys.root(run)) and not is_folder(folder):
        raise ConfigError(f"{folder} is not a folder of the store, but a link or a file", hint="remove it yourself")
    return [*blobs.keys(keys.root(run)), *leftovers.of_run(run, blobs.keys(leftovers.MEMBERS))]


def unfinished_runs(blobs: BlobStore) -> list[str]:
    """The runs in the store that have not ended. Raises BlobError."""
    stored = set[str]()
    with suppress(ListingIncomplete):  # another user's run must not prevent a deletion
        stored.update(blobs.keys("runs/"))
    names = sorted({key.split("/")[1] for key in stored})
    return [name for name in names if keys.experiment(name) in stored and keys.final(name) not in stored]


def running(run: str) -> ConfigError:
    """The error for a run that a loop owns."""
    return ConfigError(f"run {run} is running", hint="let it end, or stop it with: " + Command("cancel", run))


@contextmanager
def owning(runtime: Runtime, run: str) -> Iterator[BlobStore]:
    """The store, while no loop can take the run. Raises ConfigError if one has it."""
    lease = Lease(run, f"quorate-delete-{os.urandom(4).hex()}", runtime.state)
    try:
        lease.acquire()
    except LeaseLost:
        raise running(run) from None
    try:
        yield LeasedBlobs(runtime.blobs, lease)
    finally:
        with suppress(StoreError):  # then the lease ends by itself
            lease.release()


def delete_stored(runtime: Runtime, blobs: BlobStore, run: str) -> None:
    """Delete a run's tasks, objects, stream and state. blobs: from `owning`. Raises BlobError, StoreError, OSError."""
    marks = (keys.final(run), keys.experiment(run))
    runtime.sent.withdraw(run, "deleted")
    runtime.stream.delete(run)
    for key in leftovers.of_run(run, blobs.keys(leftovers.MEMBERS)):
        blobs.delete(key)
    _delete_objects(blobs, run, marks)
    if isinstance(runtime.blobs, FileBlobs):  # interrupted writes have left hidden files, which have no key
        for file in files_in(runtime.blobs.root / keys.root(run)):
            if file.name.startswith("."):
                file.unlink(missing_ok=True)
    runtime.state.forget(run)
    for mark in marks:
        runtime.blobs.delete(mark)  # not through the lease, which would store a state again
    if isinstance(runtime.blobs, FileBlobs):
        remove_empty_folders(runtime.blobs.root / keys.root(run))


def _delete_objects(blobs: BlobStore, run: str, kept: tuple[str, ...]) -> None:
    """Delete until a listing shows nothing more, because a late worker may still upload."""
    for _ in range(5):
        if not (left := [key for key in blobs.keys(keys.root(run)) if key not in kept]):
            return
        blobs.delete(*left)
    raise BlobError(f"the store keeps listing objects of {run}, such as {left[0]}", hint="repeat the command later")
