"""Tells a program how far its run is."""

import time
from collections.abc import Callable
from dataclasses import dataclass, replace

from quorate.data.encoding.encoding_progress import Step
from quorate.orchestrator.launching.signals import Interrupts
from quorate.orchestrator.monitoring.time_left import versions_after
from quorate.schemas.from_events.evaluations import Evaluations, mean
from quorate.schemas.run_records import Event
from quorate.schemas.scores.ranking import AUC

EVERY_S = 1.0


@dataclass(frozen=True)
class Progress:
    """How far a run is.

    version: the last one that is committed, of `versions`. accuracy: the mean over the owners at the last version that
    was evaluated, 0 to 1, or None before that. auc: the same for the owners' mean AUCs, with several labels.
    """

    run: str
    version: int
    versions: int
    accuracy: float | None
    auc: float | None = None


class Reporter:
    """Calls a function when the progress changes, and about once a second in between, so that it can stop the run.

    The run ends with the error that the function raises, and can be continued.
    """

    def __init__(
        self, run: str, versions: int, callback: Callable[[Progress], object] | None, interrupts: Interrupts
    ) -> None:
        self.callback, self.interrupts, self.planned = callback, interrupts, versions
        self.evaluations = Evaluations()
        self.progress, self.called = Progress(run, 0, versions, None), float("-inf")

    def watch(self, event: Event) -> None:
        """Take in the next event."""
        if self.callback is None:
            return
        progress = self.progress
        if event.event in ("committed", "loaded"):
            progress = replace(progress, version=event.version)
        if versions := versions_after(event, self.planned):
            progress = replace(progress, versions=versions)
        if evaluation := self.evaluations.add(event):
            aucs = self.evaluations.reported(evaluation.version, AUC)
            progress = replace(progress, accuracy=mean(evaluation.clients.values()), auc=mean(aucs.values()))
        self._call(progress)

    def encoded(self, step: Step) -> None:
        """Note that images were encoded, which may take long before the first version."""
        self._call(self.progress)

    def _call(self, progress: Progress) -> None:
        now = time.monotonic()
        if self.callback is None or (progress == self.progress and now < self.called + EVERY_S):
            return
        self.progress, self.called = progress, now
        try:
            self.callback(progress)
        except BaseException as e:
            self.interrupts.stop(e)
