"""The folder through which `submit`, `watch`, `finish`, `cancel` and `runs` talk to the service. It holds no secret.

service.lock, service.json    locked while the service runs; what it says of itself
spare.log                     the output of a loop before it has a run
runs/<run>/submission.json    what was submitted last
runs/<run>/cancelled          the id of a submission that is to stop
runs/<run>/finishing          the id of one that is to score its last version and end
runs/<run>/loop.lock          locked while a loop runs, and names its process; loop.log has its output
runs/<run>/events.jsonl       the events of all its loops; progress.json sums them up
runs/<run>/problem            why the last loop has stopped, until the next one starts
runs/<run>/ending.json        how a submission has ended
"""

import os
import secrets
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any

from pydantic import BeforeValidator, Field, ValidationError

from quorate.infra.disk import files
from quorate.infra.disk.file_locks import has_owner, locked
from quorate.infra.disk.file_status import exists
from quorate.infra.local.frozen_processes import is_frozen
from quorate.orchestrator.storage.commits import LARGEST_EXPERIMENT
from quorate.orchestrator.storage.keys import valid_run_name
from quorate.orchestrator.storage.run_listing import runs_with
from quorate.schemas.advice import Command, Flag
from quorate.schemas.base import Frozen, canonical
from quorate.schemas.errors import ConfigError
from quorate.schemas.events import still_waiting
from quorate.schemas.experiment import Experiment, StoredExperiment
from quorate.schemas.migrations import experiments
from quorate.schemas.run_records import Event
from quorate.schemas.scores.headline import Headline, Measure
from quorate.schemas.waiting import Trouble, WaitingEvent

FOLDER = Path(".quorate/service")


class Need(Frozen):
    """Workers or images that a service has only at times, as in Compose. command: what brings them back."""

    what: str
    command: str

    def __str__(self) -> str:
        return f"{self.what}; it goes on after: {self.command}"


class Submission(Frozen):
    """A request to run. experiment: null continues the stored run. at: Unix seconds. need: it waits without that."""

    experiment: Annotated[dict[str, Any] | None, BeforeValidator(experiments.submitted)] = None
    id: str = Field(default_factory=lambda: secrets.token_hex(8))
    at: float = Field(default_factory=time.time)
    need: Need | None = Field(default=None, exclude_if=lambda need: need is None)


class Service(Frozen):
    """A running service. bus: the scheme of its QUORATE_BUS. max_runs: how many loops it runs at a time.

    offers: what it has now for the runs that need `sites`, the `pool`, or a folder, by its path at the workers.
    """

    bus: str
    max_runs: int
    offers: dict[str, Need] = Field(default={}, exclude_if=lambda offers: not offers)

    def need_of(self, experiment: Experiment) -> Need | None:
        """Which of the offers a run of the experiment depends on."""
        if experiment.data is None:
            return self.offers.get("sites")
        paths = [Path(os.path.normpath(v)) for v in experiment.data.params.values() if isinstance(v, str | Path)]
        folders = (need for folder, need in self.offers.items() if any(path.is_relative_to(folder) for path in paths))
        return next(folders, self.offers.get("pool"))

    def lacks(self, submission: Submission) -> Need | None:
        """What a submission needs and this service does not have."""
        need = submission.need
        return need if need and need.what not in (offer.what for offer in self.offers.values()) else None


class Progress(Frozen):
    """How far a run is. last: Unix seconds of its last version. waiting: the event that says for whom it waits.

    headline, mean, worst: the newest scores, in `measure`. They are of `scored_version`, and lack `left_out`.
    troubles: of the last `waiting` event; a new version does not end them.
    is_delivered: the version is the last one and can be used, and the verdict follows.
    """

    experiment: StoredExperiment
    versions: int
    version: int = 0
    last: float | None = None
    headline: Headline = Headline()
    mean: float | None = None
    worst: float | None = None
    measure: Measure = "accuracy"
    scored_version: int | None = None
    left_out: tuple[str, ...] = ()
    waiting: Event | None = None
    troubles: dict[str, Trouble] = {}
    is_delivered: bool = Field(default=False, exclude_if=lambda is_delivered: not is_delivered)

    def waiting_now(self) -> WaitingEvent:
        """What is still true of `waiting`."""
        return still_waiting(self.waiting, self.version, time.time()) if self.waiting else WaitingEvent()


class Ending(Frozen):
    """The end of a submission. With an error it has no result in `runs/`."""

    submission: str
    error: str = ""
    exit_code: int = 1


@dataclass(frozen=True)
class Job:
    """The files of one submitted run. Methods that read raise ConfigError if a submission is damaged."""

    folder: Path

    @property
    def name(self) -> str:
        """The name of the run."""
        return self.folder.name

    @property
    def events(self) -> Path:
        """The file of its events."""
        return self.folder / "events.jsonl"

    @property
    def log(self) -> Path:
        """The file with the output of its loops."""
        return self.folder / "loop.log"

    def exists(self) -> bool:
        """Whether the run was submitted."""
        return exists(self.folder / "submission.json")

    def submit(self, submission: Submission, *, is_first: bool) -> None:
        """Hand a submission over. Raises FileExistsError if it is not the first one after all."""
        self.folder.mkdir(parents=True, exist_ok=True)
        if not is_first and self.ending():
            self.events.unlink(missing_ok=True)

        def move(temporary: str, path: str | Path) -> None:
            with open(temporary, "rb+") as file:
                os.fsync(file.fileno())  # it must survive a power cut
            (files.move_once if is_first else os.replace)(temporary, path)

        files.write_whole(self.folder / "submission.json", canonical(submission), move)
        with suppress(OSError):  # the service then finds it a little later
            os.utime(self.folder.parent)

    def submission(self) -> Submission:
        """What was submitted last."""
        path = self.folder / "submission.json"
        if found := _read(path, Submission):
            return found
        raise ConfigError(f"{path} cannot be read", hint="remove it, and submit again with " + Flag("name", self.name))

    def progress(self) -> Progress | None:
        """How far the run is; None before its first event."""
        return _read(self.folder / "progress.json", Progress)

    def set_progress(self, progress: Progress) -> None:
        """Say how far the run is."""
        files.write_whole(self.folder / "progress.json", canonical(progress))

    def ending(self) -> Ending | None:
        """How the last submission has ended, or None."""
        found = _read(self.folder / "ending.json", Ending)
        return found if found and found.submission == self.submission().id else None

    def ended_at(self) -> float:
        """When a submission has last ended, in Unix seconds. Raises OSError if none has."""
        return (self.folder / "ending.json").stat().st_mtime

    def end(self, ending: Ending) -> None:
        """Say how a submission has ended."""
        files.write_whole(self.folder / "ending.json", canonical(ending))

    def is_open(self) -> bool:
        """Whether the run was submitted and has not ended."""
        return self.exists() and self.ending() is None

    def cancel(self) -> None:
        """Ask the last submission to stop."""
        files.write_whole(self.folder / "cancelled", self.submission().id.encode())

    def is_cancelled(self) -> bool:
        """Whether the last submission is to stop."""
        return _text(self.folder / "cancelled") == self.submission().id

    def finish(self) -> None:
        """Ask the last submission to score its last version and end."""
        files.write_whole(self.folder / "finishing", self.submission().id.encode())

    def is_finishing(self) -> bool:
        """Whether the last submission was asked to finish."""
        return _text(self.folder / "finishing") == self.submission().id

    def problem(self) -> str:
        """Why the last loop has stopped, until the next one starts; else empty."""
        return _text(self.folder / "problem")

    def set_problem(self, problem: str) -> None:
        """Say why the last loop has stopped."""
        files.write_whole(self.folder / "problem", problem.encode())

    def has_loop(self) -> bool:
        """Whether a loop of the service works on the run."""
        return _is_locked(self.folder / "loop.lock")

    def frozen_loop(self) -> int | None:
        """The process of its loop, if that is frozen."""
        pid = _text(self.folder / "loop.lock") if self.has_loop() else ""
        return int(pid) if pid.isdecimal() and is_frozen(int(pid)) else None

    @contextmanager
    def as_loop(self) -> Iterator[None]:
        """Be the loop of the run while the block runs. Waits for an earlier one that is just ending."""
        with (self.folder / "loop.lock").open("ab", buffering=0) as lock:
            while not locked(lock):
                time.sleep(0.1)
            with suppress(OSError):  # on a full disk the lock is still valid
                lock.truncate(0)
                lock.write(b"%d" % os.getpid())
            yield


@dataclass(frozen=True)
class Spool:
    """All submitted runs below a folder."""

    folder: Path = FOLDER

    def job(self, name: str) -> Job:
        """The files of a run, which need not exist. Raises ConfigError if no run can have this name."""
        return Job(self.folder / "runs" / valid_run_name(name))

    def jobs(self) -> list[Job]:
        """All submitted runs, by name."""
        return [self.job(name) for name in runs_with("submission.json", self.folder / "runs")]

    def changed_at(self) -> int:
        """A number that changes with each submission, and is quicker to get than `jobs`."""
        try:
            return (self.folder / "runs").stat().st_mtime_ns
        except OSError:
            return 0

    def service(self) -> Service | None:
        """The service of this folder, or None if it does not run."""
        return _read(self.folder / "service.json", Service) if _is_locked(self.folder / "service.lock") else None

    @contextmanager
    def as_service(self, service: Service) -> Iterator[None]:
        """Be the service of this folder while the block runs. Raises ConfigError if there is another one."""
        self.folder.mkdir(parents=True, exist_ok=True)
        with (self.folder / "service.lock").open("ab") as lock:
            if not locked(lock):
                raise ConfigError("a service runs in this folder already", hint=Command("submit") + " hands it a run")
            files.write_whole(self.folder / "service.json", canonical(service))
            yield


def _is_locked(path: Path) -> bool:
    try:
        with files.open_regular(path) as lock:
            return has_owner(lock, path)
    except FileNotFoundError:
        return False


def _text(path: Path) -> str:
    """The text of a file; empty if there is none. Raises OSError."""
    try:
        return files.read_whole(path, LARGEST_EXPERIMENT).decode(errors="replace")
    except FileNotFoundError:
        return ""


def _read[Record: Frozen](path: Path, record: type[Record]) -> Record | None:
    """The record in a file; None if it is missing or damaged, as after a power cut. Raises OSError."""
    try:
        return record.model_validate_json(_text(path))
    except ValidationError:
        return None
