"""Finds out which tasks have started, which have lost their worker, and which were lost on the way to one.

It looks at the heartbeats that workers leave in the store, and at what still waits in the queues. A client whose worker
is alive but does not answer is given up at its deadline instead (`core.decide.tasks`).
"""

from collections.abc import Container, Iterable, Iterator, Mapping

from quorate.infra.queues.bus import Bus
from quorate.infra.state_store.state import StateStore, site_beat
from quorate.infra.state_store.stream import START
from quorate.orchestrator.engine.core.facts import Heartbeats, StoreEmptied
from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.simulation.simulator import Simulator
from quorate.orchestrator.storage.lease import Lease
from quorate.schemas.activity import Activity
from quorate.schemas.causes import Cause
from quorate.schemas.messages import attempt_id
from quorate.schemas.run_records import OpenTask

SETTLE_S = 3.0
"""Seconds after the first check in which no worker counts as dead: it may still have to send its next heartbeat."""

LOST_AFTER = 6
"""A task is lost after this many checks in a row in which it had no heartbeat and could not be in a queue."""

MOST_HEARD = 100
"""So many of a task's latest attempts are listened to. One that waits for an approval may have thousands."""

Attempts = dict[str, OpenTask]
"""Tasks by the id of their current attempt."""


class LivenessMonitor:
    """Watches the open tasks of a run.

    A worker is dead when a started task has no heartbeat in two checks in a row. `OpenTask.started_at` says that the
    task has started, even if another loop noticed it.

    The worker may only have stalled. So the heartbeat of an earlier attempt counts too, unless that has failed: a
    heartbeat outlasts its attempt by seconds.

    A task that never started and that no queue can hold is lost: a broker hands a task to a connection and forgets it,
    so if the connection breaks at that moment, the task is gone. Queues are first in, first out: a queue cannot hold a
    task if it is empty, or if a later task was taken from it.
    """

    def __init__(self, run: str, state: StateStore, bus: Bus, simulator: Simulator) -> None:
        self.run = run
        self.store = state
        self.bus = bus
        self.simulator = simulator
        self.reset()

    def reset(self) -> None:
        """Forget everything, as after the store has lost all heartbeats."""
        self.first_check: float | None = None
        self.silent: set[str] = set()
        self.last_attempts: Attempts = {}
        self.last_taken: dict[str | None, float] = {}  # by site: when the newest task was asked that has left its queue
        self.checks_missing: dict[str, int] = {}
        self.failed: Mapping[str, Container[int]] = {}  # by task, as in `TaskNotes`
        self.earliest: dict[str, int] = {}  # by task: its first attempt that had a heartbeat in the last check

    def renew(self, state: RunState, lease: Lease) -> Iterator[StoreEmptied]:
        """Renew the lease, and start over if the store was emptied. Raises LeaseLost, Cancelled."""
        if not lease.renew(state.version):
            yield self.start_over(state)

    def start_over(self, state: RunState) -> StoreEmptied:
        """Have all tasks sent again, and the stream read from its start: both may have been emptied with the store.

        A stream in a file continues where it was.
        """
        self.reset()
        return StoreEmptied(state.cursor if state.rules.is_instant else START, self.bus.clock.now())

    def check_health(self, state: RunState) -> tuple[Heartbeats, list[OpenTask], list[tuple[OpenTask, Cause]]]:
        """Return what the heartbeats of the unanswered tasks say, and the two lists of `check`."""
        now = self.bus.clock.now()
        if state.rules.is_instant:  # workers in this process have no heartbeats
            return Heartbeats({}, {}, now), [], []
        unanswered = state.unanswered()
        self.failed = {task.task_id: state.notes(task).failed for task in unanswered}
        activities = self._activities([task for task in unanswered if task.started_at is not None])
        started, lost = self.check(unanswered, now, state.expired)
        revived = {}
        for task in unanswered:
            has_head_start = task.started_at is not None and now >= task.started_at + SETTLE_S  # then both go on
            if (attempt := self.earliest.get(task.task_id, task.attempt)) < task.attempt and not has_head_start:
                revived[task.task_id] = attempt
        return Heartbeats(activities, revived, now), started, lost

    def check(
        self, tasks: Iterable[OpenTask], now: float, expired: Container[str] = ()
    ) -> tuple[list[OpenTask], list[tuple[OpenTask, Cause]]]:
        """Of these unanswered tasks, those that have started since the last check, and those to send again with why.

        expired: the ids of tasks that the run has given up. They are no longer open, but may still be in their queues.
        """
        self.last_attempts = {id: task for id, task in self.last_attempts.items() if task.task_id not in expired}
        attempts = {attempt_id(task.task_id, task.attempt): task for task in tasks}
        beats = self._beats(attempts.values())
        heard = self.store.beating(self.run, beats) if beats else ()
        self.earliest = dict(attempt for beat, attempt in beats.items() if beat in heard)
        alive = {id for id, task in attempts.items() if task.task_id in self.earliest}
        started = [task for id, task in attempts.items() if id in alive and task.started_at is None]
        dead = [task for task in self._without_worker(attempts, alive, now) if not self.simulator.drops(task)]
        lost = self._lost(attempts, alive)
        return started, [(task, Cause.WORKER_GONE) for task in dead] + [(task, Cause.LOST_ON_THE_WAY) for task in lost]

    def _beats(self, tasks: Iterable[OpenTask]) -> dict[str, tuple[str, int]]:
        """The task and the attempt by each id that a heartbeat may have, the latest attempt first.

        That of a site with its own Redis user counts only for the site's tasks.
        """
        beats = {}
        for task in tasks:
            for attempt in range(task.attempt, 0, -1)[:MOST_HEARD]:
                if attempt == task.attempt or attempt not in self.failed.get(task.task_id, ()):
                    id = attempt_id(task.task_id, attempt)
                    beats[id] = beats[site_beat(task.site, id) if task.site else id] = task.task_id, attempt
        return beats

    def _activities(self, tasks: Iterable[OpenTask]) -> dict[str, Activity]:
        """What the heartbeats of these tasks say, by the id of the task."""
        beats = self._beats(tasks)
        notes = self.store.notes(self.run, beats) if beats else {}
        return {beats[beat][0]: activity for beat, note in notes.items() if (activity := Activity.in_heartbeat(note))}

    def _without_worker(self, attempts: Attempts, alive: set[str], now: float) -> list[OpenTask]:
        """Started tasks whose worker is dead."""
        silent = {id for id, task in attempts.items() if task.started_at is not None} - alive
        dead = [attempts[id] for id in sorted(silent & self.silent)]
        self.silent = silent
        self.first_check = now if self.first_check is None else self.first_check
        return dead if now >= self.first_check + SETTLE_S else []

    def _lost(self, attempts: Attempts, alive: set[str]) -> list[OpenTask]:
        """Tasks that never started and that no queue can hold."""
        waiting = {id: t for id, t in attempts.items() if t.sent and t.started_at is None and id not in alive}
        for id, task in (self.last_attempts | attempts).items():
            if task.attempt == 1 and id not in waiting and (task.sent or id in alive):  # a repeat may still be queued
                self.last_taken[task.site] = max(task.asked_at, self.last_taken.get(task.site, task.asked_at))
        self.last_attempts = attempts
        empty = {site for site in {task.site for task in waiting.values()} if not self.bus.backlog(site)}
        missing = [id for id, task in waiting.items() if task.site in empty or self._is_overtaken(task)]
        self.checks_missing = {id: self.checks_missing.get(id, 0) + 1 for id in missing}
        return [attempts[id] for id, checks in sorted(self.checks_missing.items()) if checks >= LOST_AFTER]

    def _is_overtaken(self, task: OpenTask) -> bool:
        """Whether a later task has left the queue. A task that was sent again is in the queue after later ones."""
        return task.attempt == 1 and task.asked_at < self.last_taken.get(task.site, task.asked_at)
