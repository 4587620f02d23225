"""Shows a submitted run from what its loops leave in the spool. It only reads. Never imports torch."""

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress

from pydantic import ValidationError
from rich.console import Console

from quorate.infra.terminal.formatting import one_line, print_lines
from quorate.orchestrator.monitoring.actions import Action
from quorate.orchestrator.monitoring.broadcast import Broadcast
from quorate.orchestrator.monitoring.progress_display import ProgressDisplay
from quorate.orchestrator.service.overview import NO_ROOM, obstacle
from quorate.orchestrator.service.spool import Ending, Job, Progress, Spool
from quorate.schemas.run_records import Event, read_event
from quorate.schemas.waiting import COORDINATOR

POLL_S = 0.2
LOOK_S = 2.0
"""How often a follower finds out who has to act."""


def ending_of(spool: Spool, job: Job) -> Ending | None:
    """How a job has ended; None if it goes on. One that was cancelled has ended also without a service to say so."""
    ending = job.ending()
    if ending is None and job.is_cancelled() and spool.service() is None:
        return Ending(submission="", error=f"run {job.name} was cancelled")
    return ending


class Follower:
    """Follows one job. offset: how many bytes of its events were shown. actions: says who has to act."""

    def __init__(
        self, spool: Spool, job: Job, console: Console, *, verbose: bool, actions: Callable[[], list[Action]] = list
    ) -> None:
        self.spool, self.job, self.console, self.verbose = spool, job, console, verbose
        self.offset, self.obstacle = 0, ""
        self.waiting: Event | None = None
        self.actions, self.next_look = actions, 0.0
        self.shown: set[tuple[str, str]] = set()

    def follow(self) -> Ending:
        """Show the run until it has ended. Raises ConfigError, KeyboardInterrupt."""
        with ExitStack() as stack:
            display, broadcast = None, Broadcast()
            while True:
                ending = ending_of(self.spool, self.job)  # first, so that the last events are shown too
                if progress := self.job.progress():
                    if display is None:
                        display = ProgressDisplay(
                            progress.experiment, self.job.name, self.console, progress.versions, verbose=self.verbose
                        )
                        broadcast = Broadcast(stack.enter_context(display).watch)
                    display.experiment, display.versions = progress.experiment, progress.versions
                    for event in self._news(progress):
                        broadcast.watch(event)
                if ending:
                    return ending
                self._show_actions(progress)
                self._show_obstacle(broadcast)
                time.sleep(POLL_S)

    def _news(self, progress: Progress) -> Iterator[Event]:
        """The events since the last call, and for whom the run waits now."""
        with suppress(FileNotFoundError), self.job.events.open("rb") as file:
            file.seek(self.offset)
            for line in file:
                if not line.endswith(b"\n"):
                    break
                self.offset += len(line)
                with suppress(ValidationError):  # a loop was killed within this line
                    yield read_event(line)
        if progress.waiting and progress.waiting != self.waiting:
            self.waiting = progress.waiting
            yield progress.waiting.model_copy(update={"facts": progress.waiting_now().model_dump()})

    def _show_actions(self, progress: Progress | None) -> None:
        """Print what is new to do for this run. The display has a line for each refusal already."""
        if time.monotonic() < self.next_look:
            return
        parties = {COORDINATOR, *((progress and progress.experiment.sites) or ())}
        own = (action for action in self.actions() if action.who in parties and action.run in ("", self.job.name))
        found = [action for action in own if action.kind not in ("refusal", "failure")]  # the run says these itself
        for action in found:
            if (action.kind, action.who) not in self.shown:
                print_lines(self.console, str(action), wrap=self.console.is_terminal)
        self.shown, self.next_look = {(action.kind, action.who) for action in found}, time.monotonic() + LOOK_S

    def _show_obstacle(self, broadcast: Broadcast) -> None:
        has_no_room = ("disk", COORDINATOR) in self.shown
        found = NO_ROOM if has_no_room else one_line(obstacle(self.spool, self.job))
        if found and found != self.obstacle:
            print_lines(self.console, f"run {self.job.name} waits for {found}", wrap=self.console.is_terminal)
        if found:
            facts = {"who": [found], "more": 0, "left_s": 0.0, "paused": True}
            broadcast.watch(Event(event="waiting", at=0.0, wall=time.time(), version=0, facts=facts))
        self.obstacle = found
