"""The tasks of a run: which are open, expired and answered, how many slots are free, and how far each task lags.

The base of the run's state (engine.run_state). No I/O, no clock; knows neither updates nor ledger.

A task takes a slot of `in_flight` until it is answered or expires. With `min_updates`, that of an offline site takes
none. The clients of one task share its deadline, and their results equal those of separate tasks to within 1e-5.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from math import inf
from typing import Any

from quorate.infra.clock import TimerQueue
from quorate.infra.state_store.stream import START
from quorate.orchestrator.engine import groups
from quorate.orchestrator.engine.round_rule import share
from quorate.orchestrator.engine.site_signs import Signs, Status
from quorate.orchestrator.storage.journal import Journal
from quorate.schemas.activity import Activity
from quorate.schemas.decisions import Postponed, Resent
from quorate.schemas.events import Trouble
from quorate.schemas.experiment import Rounds
from quorate.schemas.messages import (
    ALL,
    DISK_FULL,
    KEY_EXPIRED,
    QUOTA_USED,
    STILL_ENCODING,
    VISITORS,
    Manifest,
    TaskFailure,
    overdue,
)
from quorate.schemas.run_records import Accepted, Held, OpenTask, Refining, Round, home

ATTEMPTS = 3
"""How often a task is sent before it is given up."""

WORKER_GONE = "worker gone"
"""Why a task that has lost its heartbeats is sent again."""

KEY_GONE = f"grant: {KEY_EXPIRED}"
"""Why a task is sent again whose URLs have died with temporary keys. Such an attempt is not held against its owner."""
OUTLASTED = "a task has outlasted the temporary S3 keys of its URLs, and was sent again: use keys that last longer"


@dataclass(frozen=True)
class Pause:
    """The sites that the next version waits for, since when, and until when at most."""

    sites: frozenset[str]
    since: float
    until: float


@dataclass
class TaskState:
    """Tasks and the rounds they belong to. Times in seconds of the run's clock.

    held: manifests that have arrived and are not admitted yet, by task.
    closing: the groups whose rounds are closed and whose merged models workers refine, the first closed first. Their
    updates are held meanwhile.
    excuses: why open tasks were postponed. refused: why sites do not take part. offline: see `site_monitor`.
    spare_attempts: by task, how often it may still fail. Asking for more time to encode uses up an attempt too.
    has_newcomers: a site has just joined, and is asked in the open round.
    activities: by task, what its worker has last said that it does, and since when. Only a living loop knows them.
    failed: by task, the attempts whose workers have said that they failed.
    needless: by task, the attempts that were made for a worker that had only stalled. Only a living loop knows them.
    renewed: by task, the attempts that were made for expired keys. No commit stores them either.
    cursor: the last entry of the stream that was taken in. journal: the events since the last commit.
    signs, statuses: by site, or None for the pool, as of the last turn (`site_status`). Only a living loop has them.
    """

    spec: Rounds
    version: int = 0
    rounds: dict[str, Round] = field(default_factory=lambda: {ALL: Round()})
    roster: groups.Roster = field(default_factory=groups.Roster)
    seq: int = 0
    cursor: str = field(default=START, compare=False)
    open: TimerQueue[OpenTask] = field(init=False)
    expired: dict[str, OpenTask] = field(default_factory=dict)
    held: TimerQueue[Held] = field(init=False)
    finished: dict[str, int] = field(default_factory=dict)
    closing: dict[str, Refining] = field(default_factory=dict)
    pause: Pause | None = None
    excuses: dict[str, str] = field(default_factory=dict, compare=False)
    refused: dict[str, str] = field(default_factory=dict)
    spare_attempts: dict[str, int] = field(default_factory=dict, compare=False, kw_only=True)
    offline: frozenset[str] = field(default=frozenset(), kw_only=True)
    has_newcomers: bool = field(default=False, kw_only=True)
    activities: dict[str, tuple[Activity, float]] = field(default_factory=dict, compare=False, kw_only=True)
    failed: dict[str, set[int]] = field(default_factory=dict, compare=False, kw_only=True)
    needless: dict[str, set[int]] = field(default_factory=dict, compare=False, kw_only=True)
    renewed: dict[str, set[int]] = field(default_factory=dict, compare=False, kw_only=True)
    signs: dict[str | None, Signs] = field(default_factory=lambda: defaultdict(Signs), compare=False, kw_only=True)
    statuses: dict[str | None, Status] = field(default_factory=dict, compare=False, kw_only=True)
    journal: Journal = field(default_factory=lambda: Journal(lambda _: None), repr=False, compare=False, kw_only=True)

    def __post_init__(self) -> None:
        self.open, self.held = TimerQueue(self.expires_at), TimerQueue(self.admissible_at)

    @property
    def first_version(self) -> int:
        """The version from which the training has started."""
        return 0

    # --- groups and slots

    def training_tasks(self) -> list[OpenTask]:
        """Open tasks that train."""
        return [task for task in self.open.data.values() if task.kind == "train"]

    def training_clients(self, group: str | None = None) -> list[str]:
        """Clients that have an open task to train in a group; in any group if none is given."""
        return [c for task in self.training_tasks() if group in (None, task.group) for c in task.clients]

    def is_training_at(self, sites: Collection[str], group: str) -> bool:
        """Whether one of these sites has an open task to train in the group."""
        return any(task.site in sites and task.group == group for task in self.training_tasks())

    def group_of(self, client: str) -> str:
        """The group of a client, or of a held-out one, which is only evaluated."""
        if client not in self.roster.home and VISITORS in self.rounds:
            return VISITORS
        return home(client, self.roster.home, self.rounds)

    def groups_in_turn(self) -> list[str]:
        """Groups that have clients who train, the one whose round has been open longest first.

        On a virtual clock without simulated latency all rounds open at the same time: then the version decides.
        """
        if len(self.rounds) == 1:
            return list(self.rounds)
        with_clients = set(self.roster.members or self.rounds)
        return sorted(with_clients & set(self.rounds), key=lambda g: (self.rounds[g].opened_at, self.rounds[g].base, g))

    def groups_online(self) -> list[str]:
        """The groups in turn, without those whose clients are all offline, unless no other is left."""
        in_turn, roster = self.groups_in_turn(), self.roster
        if not self.offline:
            return in_turn
        online = {roster.home[client] for client, site in roster.sites.items() if site not in self.offline}
        return [group for group in in_turn if group in online] or in_turn

    def round_numbers(self, group: str = ALL) -> Rounds:
        """The group's share of the experiment's numbers of clients; all of them if it is the only group."""
        if len(self.rounds) == 1:
            return self.spec
        size, total = len(self.roster.members.get(group, ())), len(self.roster.sites)
        return self.spec if size == total else share(self.spec, size, total)

    def budget(self, group: str = ALL) -> int:
        """How many clients of the group may be asked now."""
        if self.spec.refill == "at_close" and not self.has_more_to_ask(group):
            return 0
        own = self._taken_slots(group)
        return max(0, min(self.round_numbers(group).in_flight - own, self.free_slots()))

    def has_more_to_ask(self, group: str) -> bool:
        """Whether the round has just opened or been retried, or a site has just joined."""
        current = self.rounds[group]
        return current.batches <= current.retries or self.has_newcomers

    def free_slots(self) -> int:
        """How many more clients may be in flight, over all groups."""
        return self.spec.in_flight - self._taken_slots()

    def _taken_slots(self, group: str | None = None) -> int:
        """With `min_updates`, offline sites take none, or a site with several clients could block all."""
        exempt = self.offline if self.spec.waits_for_slow_sites else ()
        return sum(len(t.clients) for t in self.training_tasks() if group in (None, t.group) and t.site not in exempt)

    def clients_in_flight(self, group: str = ALL) -> int:
        """Clients of the group whose answer would still be admitted."""
        own = [task for task in self.training_tasks() if task.group == group]
        fresh = {base for base in {task.base for task in own} if self._lag(group, base) <= self.spec.max_staleness}
        return len([c for task in own if task.base in fresh for c in task.clients])

    # --- deadlines

    def expires_at(self, task: OpenTask) -> float:
        """When the loop stops waiting for a task: its deadline counts from its start, else from when it was asked."""
        if task.kind == "describe":  # a site may come at any time
            return inf
        if task.started_at is not None:
            return task.started_at + self._time_limit(task)
        due = task.asked_at + self.spec.queued_s(self.images_of(task))
        return max(due, self.pause.until) if self.pause and task.site in self.pause.sites else due

    def expiry_reason(self, task: OpenTask) -> str:
        """Why a task has expired, for the journal."""
        if task.started_at is None:
            return f"deadline: no worker has begun it within {self.spec.queued_s(self.images_of(task)):g} s"
        return overdue(self._time_limit(task))

    def _time_limit(self, task: OpenTask) -> float:
        """The seconds that a started task has. A simulated client is working while its answer is held back."""
        is_working = task.site or self.spec.task_s or task.task_id in self.held
        return self.spec.working_s(self.images_of(task)) if is_working else self.spec.deadline_s

    def working_sites(self, tasks: Iterable[OpenTask], now: float) -> set[str | None]:
        """Those that have begun one of these tasks; None is the pool.

        With `task_s`, a round outlasts its deadline. So the moment between two tasks of a worker counts as work too.
        """
        between = (site for site, signs in self.signs.items() if now < signs.answered_at + self.spec.deadline_s)
        return {task.site for task in tasks if task.started_at is not None}.union(between if self.spec.task_s else ())

    def images_of(self, task: OpenTask) -> int:
        """The images for which a task gets more time. Before version 0 none do."""
        return 0

    def note_activities(self, heard: Mapping[str, Activity], now: float) -> None:
        """Note what workers say that they do, by task. A task advances when that changes."""
        known = {name: said for name, said in self.activities.items() if name in self.open}
        changed = {name: (new, now) for name, new in heard.items() if name not in known or known[name][0] != new}
        self.activities = known | changed

    def advanced_at(self, task: OpenTask) -> float:
        """When a task has last advanced; minus infinity if its worker does not say."""
        return self.activities[task.task_id][1] if task.task_id in self.activities else -inf

    def activity_of(self, task: OpenTask) -> Activity | None:
        """What the worker of a task does, if there is one that says so."""
        is_known = task.started_at is not None and task.task_id in self.activities
        return self.activities[task.task_id][0] if is_known else None

    def hold(self, held: Held) -> None:
        """Keep an answer until it may be admitted."""
        task_id = held.manifest.task_id
        self.held[task_id] = held
        if self.spec.waits_for_slow_sites:
            self._update(task_id)  # its time limit has changed

    def admissible_at(self, held: Held) -> float:
        """When a manifest may be admitted.

        If the model of its round is being refined, it waits for the next version, because only then is its lag known.
        """
        task = self.find(held.manifest) if self.closing else None
        waits = task is not None and task.kind == "train" and task.group in self.closing
        return inf if waits else held.due

    def begin_refinement(self, refining: Refining) -> None:
        """Hold the updates of a group whose round is closed, until its model is refined."""
        self.closing[refining.group] = refining
        self.held = TimerQueue(self.admissible_at, self.held)

    def end_refinement(self, group: str, at: float) -> None:
        """Admit the held updates as if they arrived now."""
        del self.closing[group]
        late = {name: h.model_copy(update={"due": max(h.due, at)}) for name, h in self.held.items()}
        self.held = TimerQueue(self.admissible_at, late)

    # --- sites that are away or refuse

    def sites_that_are(self, *names: str) -> frozenset[str]:
        """The sites with one of these statuses."""
        return frozenset(site for site, found in self.statuses.items() if site and found.name in names)

    def seems_off(self, site: str) -> bool:
        """Whether a site shows no sign of life, and does not wait for its owner. It need not be offline yet."""
        return site in self.offline or (self.signs[site].lacks_worker and not self.signs[site].trouble)

    def invitation_of(self, site: str) -> OpenTask | None:
        """The open task that asks a site what it holds."""
        return next((task for task in self.open.values() if (task.site, task.kind) == (site, "describe")), None)

    @property
    def troubles(self) -> dict[str, Trouble]:
        """What the owners of sites must do."""
        return {site: signs.trouble for site, signs in self.signs.items() if site and signs.trouble}

    def begin_pause(self, sites: Collection[str], at: float, limit_s: float, reason: str = "") -> None:
        """Let the tasks of these sites wait for them. A pause that has begun already keeps its start."""
        was = self.pause or Pause(frozenset(), at, at + limit_s)
        self.pause = Pause(was.sites.union(sites), was.since, was.since + limit_s)
        self.open = TimerQueue(self.expires_at, self.open)
        self.journal.record("paused", at, self.version, sites=sorted(sites), reason=reason)

    def end_pause(self, resumed_at: float | None = None) -> None:
        """Let all tasks expire as usual. resumed_at: None if the pause was in vain."""
        if self.pause and resumed_at is not None:
            self.journal.record("resumed", resumed_at, self.version, seconds=resumed_at - self.pause.since)
        self.pause = None
        self.open = TimerQueue(self.expires_at, self.open)

    def awaited_sites(self, now: float) -> frozenset[str]:
        """The sites of the pause, until it is over."""
        return self.pause.sites if self.pause and now < self.pause.until else frozenset()

    def postpone(self, decision: Postponed, at: float) -> None:
        """Begin a new attempt of a task, which is sent after a delay."""
        self._update(
            decision.task_id, attempt=decision.attempt, asked_at=at + decision.delay_s, started_at=None, sent=False
        )
        self.excuses = {name: why for name, why in self.excuses.items() if name in self.open}
        self.excuses[decision.task_id] = decision.reason
        is_encoding, spare = decision.reason.startswith(STILL_ENCODING), self.spare_attempts.get(decision.task_id, 0)
        self.spare_attempts = {name: left for name, left in self.spare_attempts.items() if name in self.open}
        self.spare_attempts[decision.task_id] = ATTEMPTS if is_encoding else spare - 1

    def refuse(self, site: str, reason: str, at: float) -> None:
        """Note and record, once, that a site does not take part."""
        if site not in self.refused:
            self.refused[site] = reason[:500]
            self.journal.record("refused", at, self.version, site=site, reason=reason[:500])

    def note_trouble(self, answer: Manifest | TaskFailure) -> None:
        """Note a failed attempt, and whether a site's answer asks for its owner. Any other ends the site's trouble."""
        task = self.find(answer)
        if task and isinstance(answer, TaskFailure):
            self.failed = self._with_attempts(self.failed, task, [answer.attempt])
        if task is None or task.site is None:
            return
        self.signs[task.site].trouble = None
        if isinstance(answer, TaskFailure) and answer.pending and answer.refused:
            self.signs[task.site].trouble = Trouble(kind="approval")
        elif isinstance(answer, TaskFailure) and answer.message.endswith((DISK_FULL, QUOTA_USED)):
            self.signs[task.site].trouble = Trouble(kind="disk")

    # --- staleness

    def lag(self, of: OpenTask | Accepted) -> int:
        """Merges of the group since the base, at most one more than is admitted."""
        return self._lag(of.group, of.base)

    def _lag(self, group: str, base: int) -> int:
        found = groups.lag(self.rounds, group, base)
        return self.spec.max_staleness + 1 if found is None else found

    def has_moved(self, task: OpenTask, client: str) -> bool:
        """Whether the client has left the group it was asked in."""
        return (task.group not in self.rounds or self.group_of(client) != task.group) and client in task.clients

    def stale_tasks(self) -> list[OpenTask]:
        """Open training tasks whose answer would no longer be admitted."""
        tasks = self.training_tasks()
        late = [task for task in tasks if self.lag(task) > self.spec.max_staleness]
        moved = [task for task in tasks if task not in late and all(self.has_moved(task, c) for c in task.clients)]
        return late + moved

    # --- sent, started and answered

    def unanswered(self) -> list[OpenTask]:
        """Open tasks whose manifest has not arrived."""
        return [task for task in self.open.values() if task.task_id not in self.held]

    def unsent(self, now: float = inf) -> list[OpenTask]:
        """Unanswered tasks that may not have been sent, without those that are postponed beyond now."""
        return [task for task in self.unanswered() if not task.sent and (task.attempt == 1 or task.asked_at <= now)]

    def mark_started(self, task_id: str, at: float) -> None:
        """Note that a worker has begun a task, if it is open: its own deadline counts from then."""
        self._update(task_id, started_at=at)
        if self.excuses.get(task_id) == WORKER_GONE:
            del self.excuses[task_id]

    def mark_revived(self, task: OpenTask, attempt: int) -> None:
        """Note that the worker of an earlier attempt is back, so that the later ones were needless."""
        self.needless = self._with_attempts(self.needless, task, range(attempt + 1, task.attempt + 1))

    def attempts_used(self, task: OpenTask) -> int:
        """How many attempts count towards ATTEMPTS. A long task may outlast any number of stalls."""
        return task.attempt - len({*self.needless.get(task.task_id, ()), *self.renewed.get(task.task_id, ())})

    def _with_attempts(self, known: dict[str, set[int]], task: OpenTask, new: Iterable[int]) -> dict[str, set[int]]:
        kept = {name: attempts for name, attempts in known.items() if name in self.open}
        kept.setdefault(task.task_id, set()).update(new)
        return kept

    def mark_sent(self, task_ids: Iterable[str]) -> None:
        """Note that the bus has these tasks."""
        for task_id in task_ids:
            self._update(task_id, sent=True)

    def mark_all_unsent(self) -> None:
        """Note that the broker was emptied, so that every open task is sent again."""
        for task_id in list(self.open):
            self._update(task_id, sent=False)

    def renew_invitations(self, at: float) -> None:
        """Give the sites that are asked for a description their whole time again. The run may have ended long ago."""
        for task in [task for task in self.open.values() if task.kind == "describe"]:
            self._update(task.task_id, asked_at=max(at, task.asked_at), started_at=None)

    def mark_resent(self, decision: Resent, at: float) -> None:
        """Begin a new attempt of a task. It counts as asked now with new keys, `task_s`, or a wait for its site."""
        self._update(decision.task_id, attempt=decision.attempt, started_at=None, sent=False)
        task = self.open.get(decision.task_id)
        if task and decision.reason == KEY_GONE:
            self.renewed = self._with_attempts(self.renewed, task, [task.attempt])
            self.journal.record("warned", at, self.version, reason=OUTLASTED)
            self._update(decision.task_id, asked_at=at)
        elif task and (task.kind == "describe" or self.spec.task_s or task.site in self.awaited_sites(at)):
            self._update(decision.task_id, asked_at=at)

    def _update(self, task_id: str, **changes: Any) -> None:
        if task_id in self.open:
            self.open[task_id] = self.open[task_id].model_copy(update=changes)

    def knows(self, task_id: str) -> bool:
        """Whether the task was asked before."""
        return task_id in self.open or task_id in self.expired or task_id in self.finished

    def find(self, manifest: Manifest | TaskFailure) -> OpenTask | None:
        """The open or expired task that a manifest answers; None if it is unknown, too old, or was answered before."""
        return self.open.get(manifest.task_id) or self.expired.get(manifest.task_id)

    def sites_asked_to(self, kind: str) -> set[str]:
        """The sites with an open task of this kind."""
        return {task.site for task in self.open.values() if task.site and task.kind == kind}

    def awaits_description(self, task_id: str) -> bool:
        """Whether this is an open task that asks a site what it holds."""
        return task_id in self.open and self.open[task_id].kind == "describe"
