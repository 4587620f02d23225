"""The state of a run: everything that its decisions depend on. Only `apply` changes it.

The same facts in the same order give the same state, in a first run and in a replay. Times are seconds of the run's
clock. The time per update hardly grows with the number of clients, except with the selectors `adafl` and `oort`.
"""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from enum import Enum, auto
from math import inf
from typing import TYPE_CHECKING, Any

from quorate.infra.timer_queue import TimerQueue
from quorate.orchestrator.engine.core import groups, validation
from quorate.orchestrator.engine.core.facts import JournalEntry, Observed, Setback
from quorate.orchestrator.engine.core.ledger import Ledger
from quorate.orchestrator.engine.core.rules import Rules
from quorate.orchestrator.engine.core.site import Signs, Site, Status, StatusName
from quorate.schemas.activity import Activity
from quorate.schemas.causes import Reason, Stop
from quorate.schemas.messages import ALL, VISITORS, BlobRef, Description, Manifest, TaskFailure
from quorate.schemas.rounds import Rounds
from quorate.schemas.run_records import (
    Accepted,
    Commit,
    Held,
    OpenTask,
    Pace,
    Refining,
    Restart,
    Round,
    Validation,
    home,
)

if TYPE_CHECKING:
    from quorate.orchestrator.engine.core.start import Start

ATTEMPTS = 3
"""How often a task is sent before it is given up."""

_PATIENT_STOPS = (
    Stop.SETTLED, Stop.ON_HOLD, Stop.MEMBER_GONE, Stop.NO_IMPROVEMENT, Stop.BUDGETS_SPENT, Stop.TOO_FEW_WITH_BUDGET,
)  # fmt: skip
"""After these, a run still waits for absent sites."""


class Phase(Enum):
    """Where a loop is. After a crash it begins with START if there is no commit yet, and else with REPLAY."""

    START = auto()  # it makes version 0
    REPLAY = auto()  # it applies what the stream holds after the last commit, and sends nothing
    RESUME = auto()  # it decides what has become due since the last loop
    ROUNDS = auto()


@dataclass(frozen=True)
class Pause:
    """The sites that the next version waits for, since when, and until when at most."""

    sites: frozenset[str]
    since: float
    until: float


@dataclass(frozen=True)
class TaskNotes:
    """What this loop has learned of an open task. No commit stores it."""

    excuse: Reason | None = None  # why it was postponed
    spare_attempts: int = 0  # how often it may still fail after that
    activity: Activity | None = None  # what its worker has last said that it does
    advanced_at: float = -inf  # when that has last changed
    failed: frozenset[int] = frozenset()  # the attempts whose workers have said that they failed
    needless: frozenset[int] = frozenset()  # those that were made for a worker that had only stalled
    renewed: frozenset[int] = frozenset()  # those that were made for expired keys, or for more time to encode

    @property
    def cause(self) -> str | None:
        """Why the task was postponed; None if it was not."""
        return self.excuse.code if self.excuse else None


_UNKNOWN_SITE = Site()
_NO_NOTES = TaskNotes()


@dataclass
class RunState:
    """The fields that `Commit` has too are explained there. The key None among the sites stands for the pool."""

    rules: Rules = field(compare=False, repr=False)
    phase: Phase = field(default=Phase.ROUNDS, compare=False)
    start: Start | None = field(default=None, compare=False)  # until there is a commit
    commit: Commit = field(init=False, compare=False, repr=False)  # the last one, with the sites that joined since
    cursor: str = field(default="0", compare=False)  # the last entry of the stream that was read
    observation: Observed | None = field(default=None, compare=False)  # None if the loop has acted since

    # Versions and rounds.
    version: int = 0
    rounds: dict[str, Round] = field(default_factory=lambda: {ALL: Round()})
    roster: groups.Roster = field(default_factory=groups.Roster)
    model_blobs: dict[int, dict[str, BlobRef]] = field(default_factory=dict, compare=False)  # `Commit.models`
    closing: dict[str, Refining] = field(default_factory=dict)  # by group, while a worker refines its model
    changes: dict[str, float] = field(default_factory=dict)
    first_changes: tuple[float, ...] = ()
    validation: Validation = field(default_factory=Validation)
    planned_evaluation: object = field(default=None, compare=False)  # see `EvaluationPlanned`
    restart: Restart | None = None
    stop: Reason | None = None  # why the current version is the last one
    must_finish: bool = field(default=False, compare=False)  # an operator has run `quorate finish`
    deleted_behaviour: str = field(default="", compare=False)  # what a stored run would need for another version

    # Tasks, by their ids.
    seq: int = 0
    open: TimerQueue[OpenTask] = field(init=False)  # due when they expire
    held: TimerQueue[Held] = field(init=False)  # answers that have arrived, due when they may be admitted
    expired: dict[str, OpenTask] = field(default_factory=dict)
    finished: dict[str, int] = field(default_factory=dict)
    task_notes: dict[str, TaskNotes] = field(default_factory=dict, compare=False)
    undecided: dict[str, Setback | Manifest | TaskFailure] = field(default_factory=dict, compare=False)
    outbox: tuple[str, ...] = field(default=(), compare=False)  # what to send next
    problems: list[JournalEntry] = field(default_factory=list, compare=False)  # since the last commit

    # Clients and their updates.
    accepted: dict[tuple[str, str], Accepted] = field(default_factory=dict)  # by task and client
    seen: set[tuple[str, int, str]] = field(default_factory=set)
    latest: dict[str, Accepted] = field(default_factory=dict, compare=False)  # `Commit.table`
    ledger: Ledger = field(default_factory=Ledger)
    private: dict[str, BlobRef] = field(default_factory=dict)
    own_models: dict[str, BlobRef] = field(default_factory=dict)
    paces: dict[str, Pace] = field(default_factory=dict)
    placed: dict[str, int] = field(default_factory=dict)

    # Sites.
    sites: dict[str | None, Site] = field(default_factory=dict, compare=False)  # in the order of their refusals
    removed: frozenset[str] = field(default=frozenset(), compare=False)  # see `Removed`
    pause: Pause | None = None
    has_newcomers: bool = False  # a site has just joined, and is asked in the open round
    invites_again: bool = field(default=False, compare=False)  # see `Loaded`
    resumed_at: float = field(default=-inf, compare=False)  # the time before it is not held against a late site

    def __post_init__(self) -> None:
        self.open = TimerQueue(self.expires_at)
        self.held = TimerQueue(self.admissible_at)

    def dump(self) -> dict[str, Any]:
        """Return the fields of a commit that hold tasks and clients, right after a version has opened."""
        return {
            "version": self.version,
            "seq": self.seq,
            "rounds": self.rounds,
            "placed": self.placed,
            "open": tuple(self.open.values()),
            "expired": tuple(self.expired.values()),
            "held": tuple(self.held.values()),
            "finished": self.finished,
            "accepted": tuple(self.accepted.values()),
            "refining": tuple(self.closing.values()),
            "seen": tuple(sorted(self.seen)),
            "ledger": self.ledger.entries,
            "staleness": self.ledger.staleness,
            "revealed": self.ledger.revealed,
            "failures": self.ledger.failures,
            "private": self.private,
            "own_models": self.own_models,
            "paces": self.paces,
            "changes": self.changes,
            "first_changes": self.first_changes,
            "validation": self.judged(),
            "refused": self.refusals(),
            "offline": tuple(sorted(self.offline_sites())),
            "restart": self.restart,
        }

    # --- versions

    @property
    def spec(self) -> Rounds:
        """The section `rounds` of the experiment."""
        return self.rules.experiment.rounds

    @property
    def first_version(self) -> int:
        """The version from which the training has started: 0, unless it has started anew."""
        return self.restart.version if self.restart else 0

    @property
    def last_version(self) -> int:
        """The version with which the run ends, unless it stops earlier."""
        return self.first_version + self.spec.versions

    @property
    def versions_left(self) -> int:
        """How many more versions the experiment allows."""
        return self.last_version - self.version

    @property
    def is_first_round(self) -> bool:
        """Whether no version has been made since the training has started."""
        return self.version == self.first_version

    @property
    def is_on_hold(self) -> bool:
        """Whether the run has stopped only until an expected site comes."""
        return self.stop is not None and self.stop.code == Stop.ON_HOLD

    @property
    def is_cut_short(self) -> bool:
        """Whether an operator or a mode has ended the run. It then pauses for nobody, and keeps nobody's place."""
        return self.stop is not None and self.stop.code not in _PATIENT_STOPS

    def is_ending(self) -> bool:
        """Whether the run has its last version, and is not just on hold."""
        return self.has_last_version() and not self.is_on_hold

    def has_last_version(self) -> bool:
        """Whether the current version ends the run."""
        return self.version >= self.last_version or self.stop is not None or not self.rules.trains

    def judged(self) -> Validation:
        """Return the search for the best version, with all versions judged whose evaluation has ended."""
        return validation.judge(self.validation, {task.base for task in self.tasks_that("evaluate")})

    # --- sites

    def status(self, site: str | None) -> Status:
        """Return the status of a site."""
        return self.sites.get(site, _UNKNOWN_SITE).status

    def signs(self, site: str | None) -> Signs:
        """Return what the loop has observed of a site."""
        return self.sites.get(site, _UNKNOWN_SITE).signs

    def sites_that_are(self, *names: StatusName) -> frozenset[str]:
        """Return the sites with one of these statuses."""
        return frozenset(name for name, site in self.sites.items() if name and site.status.name in names)

    def offline_sites(self) -> frozenset[str]:
        """Return the sites that the run has declared offline."""
        return frozenset(name for name, site in self.sites.items() if name and site.status.is_offline)

    def refusals(self) -> dict[str, str]:
        """Return why sites take no part, the latest refusal last."""
        statuses = ((name, site.status) for name, site in self.sites.items())
        return {name: status.refusal for name, status in statuses if name and status.refusal is not None}

    def expected_sites(self) -> frozenset[str]:
        """Return the sites whose places the run keeps. Unless it goes on at once, rounds wait for those that encode."""
        if self.rules.policy.goes_on_at_once:
            return self.sites_that_are("silent", "encoding")
        return self.sites_that_are("silent")

    def pool_gone_at(self) -> float:
        """Return when the run stops counting on a silent pool.

        It has no claim, so a worker that is being replaced, or is busy with another run, looks like none at all.
        """
        return self.signs(None).silent_since + self.spec.unattended_s

    def joined_sites(self) -> set[str | None]:
        """Return the sites that have described their data, and take part."""
        return {description.site for description in self.descriptions}

    def paused_for(self, now: float) -> frozenset[str]:
        """Return the sites of the pause, until it is over."""
        return self.pause.sites if self.pause and now < self.pause.until else frozenset()

    @property
    def descriptions(self) -> tuple[Description, ...]:
        """What the sites hold that take part."""
        return self.start.descriptions if self.start else self.commit.descriptions

    # --- tasks

    def tasks_that(self, kind: str) -> list[OpenTask]:
        """Return the open tasks of one kind, such as `train`."""
        return [task for task in self.open.data.values() if task.kind == kind]

    def sites_asked_to(self, kind: str) -> set[str]:
        """Return the sites with an open task of this kind."""
        return {task.site for task in self.tasks_that(kind) if task.site}

    def invitation_of(self, site: str) -> OpenTask | None:
        """Return the open task that asks a site what it holds."""
        return next((task for task in self.tasks_that("describe") if task.site == site), None)

    def awaits_description(self, task_id: str) -> bool:
        """Whether this is an open task that asks a site what it holds."""
        return task_id in self.open and self.open[task_id].kind == "describe"

    def knows(self, task_id: str) -> bool:
        """Whether the task was asked before."""
        return task_id in self.open or task_id in self.expired or task_id in self.finished

    def find(self, answer: Manifest | TaskFailure) -> OpenTask | None:
        """Return the open or expired task of an answer; None if it is unknown, too old, or was answered before."""
        return self.open.get(answer.task_id) or self.expired.get(answer.task_id)

    def unanswered(self) -> list[OpenTask]:
        """Return the open tasks whose manifest has not arrived."""
        return [task for task in self.open.data.values() if task.task_id not in self.held.data]

    def unsent(self, now: float = inf) -> list[OpenTask]:
        """Return the unanswered tasks that may not have been sent, without those that are postponed beyond now."""
        return [task for task in self.unanswered() if not task.sent and (task.attempt == 1 or task.asked_at <= now)]

    def notes(self, task: OpenTask) -> TaskNotes:
        """Return what the loop has learned of a task."""
        return self.task_notes.get(task.task_id, _NO_NOTES)

    def activity_of(self, task: OpenTask) -> Activity | None:
        """Return what the worker of a task does, if there is one that says so."""
        return self.notes(task).activity if task.started_at is not None else None

    def attempts_used(self, task: OpenTask) -> int:
        """Return how many attempts count towards ATTEMPTS. A long task may outlast any number of stalls."""
        notes = self.notes(task)
        return task.attempt - len(notes.needless | notes.renewed)

    def working_sites(self, tasks: Iterable[OpenTask], now: float) -> set[str | None]:
        """Return the sites that have begun one of these tasks.

        With `task_s`, a round outlasts its deadline. So the moment between two tasks of a worker counts as work too.
        """
        working = {task.site for task in tasks if task.started_at is not None}
        if self.spec.task_s:
            working.update(site for site in self.sites if now < self.signs(site).answered_at + self.spec.deadline_s)
        return working

    def is_training_at(self, sites: Collection[str], group: str) -> bool:
        """Whether one of these sites has an open task to train in the group."""
        return any(task.site in sites and task.group == group for task in self.tasks_that("train"))

    # --- deadlines

    def expires_at(self, task: OpenTask) -> float:
        """Return when the loop gives a task up: its deadline counts from its start, else from when it was asked."""
        if task.kind == "describe":  # a site may come at any time
            return inf
        if task.started_at is not None:
            return task.started_at + self.time_limit_s(task)
        due = task.asked_at + self.spec.queued_s(self.images_of(task))
        return max(due, self.pause.until) if self.pause and task.site in self.pause.sites else due

    def time_limit_s(self, task: OpenTask) -> float:
        """Return the seconds that a started task has. A simulated dropout is silent, and so has only a deadline."""
        return self.spec.deadline_s if self.rules.simulation.drops(task) else self.spec.working_s(self.images_of(task))

    def images_of(self, task: OpenTask) -> int:
        """Return the images for which a task gets more time: those of its site, or of its simulated owners."""
        descriptions = (description for description in self.descriptions if description.site == task.site)
        owners = None if task.site else task.clients
        return 0 if self.start else sum(images_in(description, owners) for description in descriptions)

    def admissible_at(self, held: Held) -> float:
        """Return when a manifest may be admitted.

        If the model of its round is being refined, it waits for the next version, because only then is its lag known.
        """
        task = self.find(held.manifest) if self.closing else None
        must_wait = task is not None and task.kind == "train" and task.group in self.closing
        return inf if must_wait else held.due

    # --- clients

    def group_of(self, client: str) -> str:
        """Return the group of a client, or of a held-out one, which is only evaluated."""
        if client not in self.roster.home and VISITORS in self.rounds:
            return VISITORS
        return home(client, self.roster.home, self.rounds)

    def has_moved(self, task: OpenTask, client: str) -> bool:
        """Whether the client has left the group it was asked in."""
        return (task.group not in self.rounds or self.group_of(client) != task.group) and client in task.clients

    def lag(self, of: OpenTask | Accepted) -> int:
        """Return the merges of the group since the base, at most one more than is admitted."""
        merges = groups.lag(self.rounds, of.group, of.base)
        return self.spec.max_staleness + 1 if merges is None else merges

    def is_outdated(self, task: OpenTask) -> bool:
        """Whether a task lags too far. A simulated dropout never goes offline, so this is what frees its slot."""
        lag = self.lag(task)
        return lag > self.spec.max_staleness or (lag > self.spec.kept_versions and self.rules.simulation.drops(task))

    def training_clients(self) -> list[str]:
        """Return the clients that have an open task to train."""
        return [client for task in self.tasks_that("train") for client in task.clients]

    def accepted_clients(self) -> set[str]:
        """Return the clients with an update that waits for its version."""
        return {client for _, client in self.accepted}

    def updates_of(self, client: str) -> int:
        """Return how many updates of a client were accepted since the training has started."""
        before = self.restart.updates.get(client, 0) if self.restart else 0
        return self.ledger.participations(client) - before


ASSUMED_IMAGES = 100_000


def images_in(description: Description, owners: Iterable[str] | None = None) -> int:
    """Return for how many images these owners, or all, are given time: ASSUMED_IMAGES if they do not tell."""
    known = ChainMap(description.clients, description.held_out)
    splits = [known[owner] for owner in (known if owners is None else owners) if owner in known]
    return ASSUMED_IMAGES if any(split.uncounted for split in splits) else sum(split.images for split in splits)
