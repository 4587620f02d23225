"""The handle of a run that the coordinator's service leads. Never imports torch."""

import math
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.api.result import Result
from quorate.infra import settings
from quorate.infra.site_access import coordinator_settings, keyed_settings
from quorate.infra.terminal.formatting import stderr
from quorate.orchestrator.monitoring.actions import Action
from quorate.orchestrator.service import spool
from quorate.orchestrator.service.follower import POLL_S, Follower, ending_of
from quorate.orchestrator.service.overview import actions_here, obstacle
from quorate.orchestrator.storage import run_folder
from quorate.orchestrator.storage.journal import read_short_names
from quorate.schemas.advice import Command
from quorate.schemas.errors import (
    AggregationError,
    Cancelled,
    CannotResume,
    ConfigError,
    LabelsExchanged,
    PluginCrashed,
    QuorumError,
    RunFailed,
)
from quorate.schemas.from_events.short_names import shortened
from quorate.schemas.report import Report

if TYPE_CHECKING:
    from quorate.orchestrator.launching.progress import Progress

REPEAT_S = 1.0
"""How often a callback hears of a run that has not got further."""


def finished_result(report: Report, folder: Path) -> Result:
    """Return the result of a run that has ended. Raises RunFailed (Cancelled) unless it has finished."""
    if report.status != "finished":
        kinds = {
            kind.code: kind for kind in (QuorumError, AggregationError, CannotResume, LabelsExchanged, PluginCrashed)
        }
        error = Cancelled if report.status == "cancelled" else kinds.get(report.code, RunFailed)
        reason = shortened(report.reason, read_short_names(folder))
        raise error(reason or f"run {report.run} was {report.status}", hint=f"see quorate.load({report.run!r})")
    return Result(folder, plugins=None)


class SubmittedRun:
    """A run that the coordinator's service leads, to watch or to wait for.

    The run goes on if this program ends. In the coordinator's folder, `SubmittedRun(name)` finds it again.
    warnings: those that `quorate.submit` has printed.
    """

    def __init__(self, name: str, warnings: Iterable[str] = ()) -> None:
        """Raises ConfigError if no such run was submitted in the current folder."""
        self.name = str(name)
        self.warnings = list(warnings)
        self._spool = spool.Spool(spool.FOLDER.absolute())
        self._job = self._spool.job(self.name)
        self._folder = (run_folder.FOLDER / self.name).absolute()
        if not self._job.exists():
            hint = Command("runs") + " lists all runs"
            raise ConfigError(f"no run {self.name!r} was submitted in this folder", hint=hint)

    def __repr__(self) -> str:
        progress = self._job.progress()
        version = f"version {progress.version} of {progress.versions}" if progress else "not begun"
        state = "ended" if self.has_ended else "; ".join(filter(None, (version, self.waiting)))
        return f"<quorate.SubmittedRun {self.name}: {state}>"

    @property
    def has_ended(self) -> bool:
        """Whether the run has finished, failed or was cancelled, so that `wait` does not block."""
        return ending_of(self._spool, self._job) is not None

    @property
    def waiting(self) -> str:
        """For whom or what the run waits, in the words of `quorate watch`; empty if it does not."""
        if self.has_ended:
            return ""
        if found := obstacle(self._spool, self._job):
            return f"waiting for {found}"
        progress = self._job.progress()
        waiting = progress.waiting_now() if progress else None
        return waiting.line() if waiting and waiting.who else ""

    @property
    def progress(self) -> "Progress | None":
        """How far the run is; None until the service has begun it."""
        from quorate.orchestrator.launching.progress import Progress  # noqa: PLC0415

        found = self._job.progress()
        if found is None:
            return None
        accuracy = found.mean if found.measure == "accuracy" else None
        auc = found.mean if found.measure == "AUC" else None
        return Progress(self.name, found.version, found.versions, accuracy, auc)

    def wait(self, timeout_s: float | None = None, callback: "Callable[[Progress], object] | None" = None) -> Result:
        """Wait silently until the run has ended, and return its result.

        callback: as in `quorate.run`. But the run goes on after its exception, as after a timeout or Ctrl-C.
        Raises TimeoutError after `timeout_s` seconds, RunFailed (Cancelled), and ConfigError if the run cannot begin.
        """
        until = math.inf if timeout_s is None else time.monotonic() + timeout_s
        told, told_at = None, -math.inf
        while True:
            ending = ending_of(self._spool, self._job)  # first, so that the callback hears of the last version
            now = time.monotonic()
            if callback and (progress := self.progress) and (progress != told or now >= told_at + REPEAT_S):
                told, told_at = progress, now
                callback(progress)
            if ending:
                return self._result(ending)
            if now >= until:
                raise TimeoutError("; ".join(filter(None, (f"run {self.name} has not ended yet", self.waiting))))
            time.sleep(min(POLL_S, until - now))

    def watch(self, verbose: bool = False) -> Result:
        """As `wait`, but print the progress on stderr, as `quorate watch` does. verbose: every version and problem."""
        with settings.using(coordinator_settings()):
            ending = Follower(self._spool, self._job, stderr(), verbose=verbose, actions=self._actions).follow()
        return self._result(ending)

    def cancel(self) -> None:
        """Ask the run to stop, as `quorate cancel` does. Its last version stays. Does nothing if it has ended."""
        if self._job.is_open():
            self._job.cancel()

    def _actions(self) -> list[Action]:
        return actions_here(self._spool, keyed_settings() or settings.read())

    def _result(self, ending: spool.Ending) -> Result:
        if not ending.error:
            return finished_result(run_folder.read_report(self._folder / run_folder.REPORT), self._folder)
        if self._job.is_cancelled():
            raise Cancelled(ending.error)
        raise (ConfigError if ending.exit_code == ConfigError.exit_code else RunFailed)(ending.error)
