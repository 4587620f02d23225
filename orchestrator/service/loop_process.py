"""The process that runs one submitted run for the service, and leaves its progress in the spool."""

import contextlib
import faulthandler
import importlib
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from multiprocessing.connection import Connection
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO

from quorate.infra import logs, settings
from quorate.infra.libraries import loading_torch
from quorate.infra.local import warm_start
from quorate.infra.queues.hang_watch import send_pulses_to
from quorate.infra.runtime import connect_state
from quorate.infra.terminal.formatting import one_line
from quorate.orchestrator.monitoring.time_left import versions_after
from quorate.orchestrator.service.spool import Ending, Job, Progress, Submission
from quorate.orchestrator.service.supervisor import OUTAGE, PULSES
from quorate.schemas.base import canonical
from quorate.schemas.errors import BlobCorrupt, BlobMissing, ConfigError, DataError, QuorateError, SettingsError
from quorate.schemas.events import DeliveredEvent, first
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.version_scores import ScoreFeed
from quorate.schemas.run_records import Event
from quorate.schemas.validation_errors import parse
from quorate.schemas.waiting import WaitingEvent

if TYPE_CHECKING:
    from quorate.orchestrator.experiment.plan import Plan

POLL_S = 0.5

FINAL = (ConfigError, DataError, BlobCorrupt, BlobMissing)
"""Errors that no restart mends. But a run that has begun outlasts wrong settings: an operator can correct them."""

_SLOW_TO_IMPORT = (
    "orchestrator.launching.launcher", "infra.queues.celery_bus", "infra.object_store.s3_blobs",
    "orchestrator.service.submission", "cli.app", "cli.submit", "api.submitting",
)  # fmt: skip


class Feed:
    """Writes the events of a loop and its progress into the spool."""

    def __init__(self, job: Job, file: BinaryIO, plan: "Plan") -> None:
        self.job, self.file, self.evaluations = job, file, Evaluations()
        self.scores = ScoreFeed(self.evaluations)
        now = {"experiment": plan.experiment, "versions": plan.versions, "waiting": None, "troubles": {}}
        before = job.progress()
        self.progress = before.model_copy(update=now) if before else Progress.model_validate(now)
        self.written: Progress | None = None
        file.write(b"\n")  # the loop before this one may have been killed within a line

    def watch(self, event: Event) -> None:
        """Take in the next event."""
        if event.event != "waiting":
            self.file.write(canonical(event) + b"\n")
        versions = versions_after(event, self.progress.experiment.rounds.versions) or self.progress.versions
        changes = self._scores(event) | self._changes(event) | {"versions": versions}
        self.progress = self.progress.model_copy(update=changes)
        if self.progress != self.written and event.event != "away":  # the store may yet refuse the experiment
            self.job.set_progress(self.progress)
            self.written = self.progress

    def _changes(self, event: Event) -> dict[str, object]:
        if event.event == "waiting":
            return {"waiting": event, "troubles": first([event], WaitingEvent).troubles}
        if event.event in ("loaded", "committed"):
            cleared = {"waiting": None} if event.event == "loaded" else {}
            return {"version": event.version, "last": event.wall, "is_delivered": False, **cleared}
        if event.event == "delivered":
            facts = first([event], DeliveredEvent)
            scores = facts.model_dump(exclude={"expected"}) | {
                "headline": facts.headline,
                "scored_version": event.version,
            }
            return {"is_delivered": not facts.expected, **(scores if facts.mean is not None else {})}
        return {}

    def _scores(self, event: Event) -> dict[str, object]:
        found = self.scores.after(event, is_complete=bool(self.evaluations.add(event)))
        if found is None or found.version < (self.progress.scored_version or 0):
            return {}
        whose = {"measure": found.measure, "scored_version": found.version, "left_out": found.left_out}
        return {"headline": found.headline, "mean": found.mean, "worst": found.worst, **whose}


def run(job: Job) -> int:
    """Run the last submission of a job; the exit code for the supervisor. Raises KeyboardInterrupt."""
    submission = job.submission()
    try:
        _launch(job, submission)
    except (QuorateError, OSError) as e:
        sys.stderr.write(f"{one_line(getattr(e, 'message', e))}\n")
        if not isinstance(e, FINAL) or (isinstance(e, SettingsError) and job.progress()):
            return OUTAGE
        job.end(Ending(submission=submission.id, error=str(e), exit_code=e.exit_code))
    else:
        job.end(Ending(submission=submission.id))
    return 0


def _launch(job: Job, submission: Submission) -> None:
    with loading_torch():  # only here: it takes seconds, and the threads must not wait
        from quorate.orchestrator.launching import launcher  # noqa: PLC0415

    experiment = None if submission.experiment is None else parse(Experiment, submission.experiment, job.name)
    with job.events.open("ab", buffering=0) as file:
        launcher.launch(
            experiment, name=job.name, resume=job.name, standby=True, is_submitted=True,
            observer=lambda plan: Feed(job, file, plan).watch,
        )  # fmt: skip


def _end_with_service() -> None:
    """End this process when the service has, which closes our stdin. To the run that is a crash, which it survives."""
    while os.read(0, 1):
        pass
    os._exit(1)


def _pass_on(job: Job, flag: str, is_requested: Callable[[], bool]) -> None:
    """Wait for a request in the spool, and then tell the loop through a flag in its state store."""
    while True:
        with contextlib.suppress(QuorateError, OSError):
            if is_requested():
                return connect_state(settings.read()).flag(job.name, flag)
        time.sleep(POLL_S)


def main(folder: str) -> int:
    """Be the loop of the job in a folder; the exit code."""
    job = Job(Path(folder))
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    threading.Thread(target=_end_with_service, daemon=True).start()
    if pulses := os.environ.pop(PULSES, ""):
        send_pulses_to(Connection(int(pulses), readable=False))
    faulthandler.register(signal.SIGUSR1, file=2)  # the service asks where it hangs
    logs.setup("error")  # the journal has the warnings of a worker in this process
    try:
        with job.as_loop():
            for request in (("cancel", job.is_cancelled), ("finish", job.is_finishing)):
                threading.Thread(target=_pass_on, args=(job, *request), daemon=True).start()
            return run(job)
    except KeyboardInterrupt:
        return OUTAGE


def _be_spare() -> int:
    """Load what a loop needs, and then be the loop of the job whose folder arrives on stdin; the exit code.

    Until then it runs `quorate submit`, whose checks need the same libraries.
    """
    with loading_torch():
        for module in _SLOW_TO_IMPORT:
            importlib.import_module(f"quorate.{module}")
    warm_start.serve_until_input()
    if not (folder := os.fsdecode(sys.stdin.buffer.readline().removesuffix(b"\n"))):
        return 0
    with Job(Path(folder)).log.open("ab") as log:
        for standard in (1, 2):
            os.dup2(log.fileno(), standard)
    return main(folder)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]) if sys.argv[1:] else _be_spare())
