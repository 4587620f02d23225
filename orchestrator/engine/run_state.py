"""The state of a run. Decisions and arrivals change it; a commit stores it, and loading that commit restores it.

The same calls in the same order give the same state, in a first run and in a replay. No I/O, no clock.

The time per update hardly grows with the number of clients, except with the selectors `adafl` and `oort`.
"""

from collections.abc import Collection
from dataclasses import dataclass, field
from math import inf
from typing import Any

from quorate.infra.clock import TimerQueue
from quorate.learning.method import State
from quorate.learning.privacy.share import REPLACES
from quorate.orchestrator.engine import groups, validation
from quorate.orchestrator.engine.ledger import Ledger
from quorate.orchestrator.engine.round_rule import Progress
from quorate.orchestrator.engine.task_state import TaskState
from quorate.orchestrator.experiment.label_rules import exposed_labels
from quorate.orchestrator.experiment.straggler_policy import StragglerPolicy
from quorate.orchestrator.storage.cleanup import Garbage
from quorate.schemas.decisions import Asked, Closed
from quorate.schemas.errors import AggregationError
from quorate.schemas.messages import ALL, BlobRef, ClientResult, Description
from quorate.schemas.privacy import MAX_SUMMANDS
from quorate.schemas.run_records import Accepted, Candidate, Commit, OpenTask, Pace, Restart, Round, Validation


@dataclass
class RunState(TaskState):
    """Everything that decisions depend on. The loop creates it once, and every part of the engine holds it.

    least: fewest clients whose updates the aggregator can work with.
    once_per_version: a client has at most one update in each version. trains: the method makes versions after 0.
    joint_start: every masked sum has the same members. Version 1 waits for all clients, as long as it has retries.
    Each later version needs exactly those of version 1. demanded: the plan's `members`, which version 1 needs too.
    is_masked: the run has secure aggregation. policy: that of the plan; until the loop sets it, what `spec` implies.
    begins_with_moments: as the method says. Version 1 then waits for all live clients, and later ones take no moments.
    restart: as in a commit. After it, "version 1" means the version after `first_version`.
    resumed_at: when this loop has replayed the stream. The time before that is not held against a site that joins.
    commit: the last one; its descriptions also name the sites that have joined since.
    model: the tensors of the open version. model_blobs: where the models lie that tasks may start from, by version and
    group. latest: the last counted update of each client, for aggregators and methods that need it.
    stopped: why the run ends at the current version, before its last one; else empty.
    own_models: those that sites have sent, by client (`_comparisons`). changes, first_changes, paces: as in a commit.
    """

    accepted: dict[tuple[str, str], Accepted] = field(default_factory=dict)
    seen: set[tuple[str, int, str]] = field(default_factory=set)
    ledger: Ledger = field(default_factory=Ledger)
    private: dict[str, BlobRef] = field(default_factory=dict)
    own_models: dict[str, BlobRef] = field(default_factory=dict)
    changes: dict[str, float] = field(default_factory=dict, kw_only=True)
    first_changes: tuple[float, ...] = field(default=(), kw_only=True)
    paces: dict[str, Pace] = field(default_factory=dict, kw_only=True)
    validation: Validation = field(default_factory=Validation)
    stopped: str = ""
    least: int = 1
    trains: bool = True
    once_per_version: bool = False
    joint_start: bool = False
    demanded: frozenset[str] = field(default=frozenset(), kw_only=True)
    is_masked: bool = field(default=False, kw_only=True)
    policy: StragglerPolicy = field(init=False, compare=False)
    begins_with_moments: bool = field(default=False, kw_only=True)
    restart: Restart | None = field(default=None, kw_only=True)
    resumed_at: float = field(default=-inf, compare=False, kw_only=True)
    commit: Commit = field(init=False, repr=False, compare=False)
    model: State = field(default_factory=lambda: State({}), repr=False, compare=False)
    model_blobs: dict[int, dict[str, BlobRef]] = field(default_factory=dict, compare=False)
    latest: dict[str, Accepted] = field(default_factory=dict, compare=False)
    garbage: Garbage = field(default_factory=Garbage, compare=False)

    def __post_init__(self) -> None:
        super().__post_init__()
        self.policy = StragglerPolicy(self.spec)

    def load(self, commit: Commit, model: State) -> None:
        """Replace this state by that of a commit. model: its tensors."""
        bases = tuple(range(max(0, commit.version - self.spec.max_staleness), commit.version + 1))
        fresh = Round(bases=bases, since=commit.at, opened_at=commit.at)
        models = commit.models.get(commit.version, {ALL: None})
        self.commit, self.cursor, self.model = commit, commit.cursor, model
        self.model_blobs, self.latest, self.garbage = dict(commit.models), dict(commit.table), Garbage()
        self.version, self.seq, self.validation, self.stopped = commit.version, commit.seq, commit.validation, ""
        self.private, self.refused, self.pause, self.excuses = dict(commit.private), dict(commit.refused), None, {}
        self.own_models, self.changes, self.paces = dict(commit.own_models), dict(commit.changes), dict(commit.paces)
        self.first_changes = commit.first_changes
        self.offline, self.has_newcomers, self.restart = frozenset(commit.offline), False, commit.restart
        self.closing = {refining.group: refining for refining in commit.refining}
        self.roster = groups.Roster.of(commit.descriptions, commit.assignment, models)
        self.rounds = {group: commit.rounds.get(group, fresh) for group in models}
        self.open, self.held = TimerQueue(self.expires_at), TimerQueue(self.admissible_at)
        self.open.update({task.task_id: task for task in commit.open})
        for held in commit.held:
            self.hold(held)
        self.expired, self.finished = {task.task_id: task for task in commit.expired}, dict(commit.finished)
        self.accepted, self.seen = {(a.task_id, a.client): a for a in commit.accepted}, set(commit.seen)
        self.ledger = Ledger(
            self.ledger.max_updates, dict(commit.ledger), dict(commit.staleness), dict(commit.revealed)
        )
        self.ledger.failures = dict(commit.failures)

    def dump(self) -> dict[str, Any]:
        """The fields of a commit that hold tasks and clients, right after a version has opened."""
        uses_failures = self.spec.waits_for_slow_sites or self.spec.tolerance
        failures = self.ledger.failures if uses_failures else {}
        return {
            "version": self.version, "seq": self.seq, "open": tuple(self.open.values()), "rounds": self.rounds,
            "expired": tuple(self.expired.values()), "held": tuple(self.held.values()), "finished": self.finished,
            "seen": tuple(sorted(self.seen)), "ledger": self.ledger.entries, "private": self.private,
            "staleness": self.ledger.staleness, "revealed": self.ledger.revealed, "refused": self.refused,
            "accepted": tuple(self.accepted.values()), "refining": tuple(self.closing.values()),
            "validation": self.judged(), "own_models": self.own_models, "changes": self.changes,
            "first_changes": self.first_changes,
            "offline": tuple(sorted(self.offline)), "failures": failures, "restart": self.restart, "paces": self.paces,
        }  # fmt: skip

    # --- questions

    @property
    def expected(self) -> frozenset[str]:
        """The sites whose places the run keeps. Unless it goes on at once, its rounds wait for those that encode."""
        names = ("silent", "encoding") if self.policy.goes_on_at_once else ("silent",)
        return self.sites_that_are(*names)

    @property
    def first_version(self) -> int:
        """The version from which the training has started: 0, unless it has started anew."""
        return self.restart.version if self.restart else 0

    @property
    def last_version(self) -> int:
        """The version with which the run ends, unless it stops earlier."""
        return self.first_version + self.spec.versions

    @property
    def is_first_round(self) -> bool:
        """Whether no version has been made since the training has started."""
        return self.version == self.first_version

    @property
    def pending_restart(self) -> Restart | None:
        """The restart, as long as the ready sites train their early model."""
        return None if self.first_version else self.restart

    @property
    def awaits_second_sum(self) -> bool:
        """Whether this is a masked run of release 0.36 or 0.37 that was going to sum its constants again."""
        return bool(self.restart and (self.restart.uses_half or (self.restart.first_sum and self.is_first_round)))

    def updates_of(self, client: str) -> int:
        """How many updates of a client were accepted since the training has started."""
        return self.ledger.participations(client) - (self.restart.updates.get(client, 0) if self.restart else 0)

    def has_last_version(self) -> bool:
        """Whether the current version ends the run."""
        return self.version >= self.last_version or bool(self.stopped) or not self.trains

    def images_of(self, task: OpenTask) -> int:
        """Those of its site. Without `min_updates` only the last evaluation has any: more time changes no model."""
        is_last = task.kind == "evaluate" and task.base == self.version and self.has_last_version()
        if not (task.site and (self.spec.waits_for_slow_sites or is_last)):
            return 0
        own = (d.clients | d.held_out for d in self.commit.descriptions if d.site == task.site)
        return sum(split.images for splits in own for split in splits.values())

    def free_clients(self, group: str = ALL) -> list[str]:
        """Clients of the group that may be asked, sorted.

        They have no open task, were not asked since the round was opened or retried (so a client whose updates are
        rejected is not asked forever), and have not counted for this base.
        """
        current, clients = self.rounds[group], self.willing_clients(group)
        counted = (client for client, base, of in self.seen if (base, of) == (current.base, group))
        taken = {*self.training_clients(), *current.tried, *counted}
        if self.once_per_version:
            taken |= self.accepted_clients()
        if self.ledger.max_updates:
            taken.update(filter(self.ledger.is_exhausted, clients))
        return [client for client in clients if client not in taken]

    def willing_clients(self, group: str = ALL) -> list[str]:
        """Clients of the group that train, without those that refuse, have missed the start, or await the restart."""
        clients = self.roster.members.get(group, [])
        left_out = {*self.refused, *(self.pending_restart.sites if self.pending_restart else ())}
        if not left_out and not self.joint_start:
            return clients
        return [c for c in clients if self.roster.sites[c] not in left_out and not self.has_missed_start(c)]

    def fewest_clients(self, group: str = ALL) -> int:
        """Of how many clients the round needs updates, even if fewer could be asked."""
        if self.joint_start and self.is_first_round and self.rounds[group].retries < self.spec.retries:
            given_up = self.offline - self.expected
            least = max(self.least, sum(self.roster.sites[c] not in given_up for c in self.willing_clients(group)))
        else:
            least = max(self.least, self.round_numbers(group).floor) if self.refused else self.least
        least = max(least, len(self.members()))
        return max(least, len(self.accepted_clients()) + 1) if self._would_expose_labels() else least

    def members(self) -> set[str]:
        """The clients that every further sum needs; none if the members may change, or are not settled yet."""
        counted = (client for client, entry in self.ledger.entries.items() if entry.weight)
        return set(self.demanded or counted) if self.joint_start else set()

    def lacking_members(self) -> set[str]:
        """Those of them that have no update in the open round."""
        return self.members() - self.accepted_clients() if self.joint_start else set()

    def may_start_without(self, absent: Collection[str]) -> bool:
        """Whether the members of the sums are not settled yet, and the other sites reach the floor."""
        others = [client for client in self.willing_clients() if self.roster.sites[client] not in absent]
        return self.joint_start and not self.members() and len(others) >= self.spec.floor

    def has_more_to_ask(self, group: str) -> bool:
        """If a sum needs everybody, the clients beyond `rounds.in_flight` are asked as soon as slots are free."""
        asks_all = self.joint_start and len(self.willing_clients(group)) <= MAX_SUMMANDS
        return super().has_more_to_ask(group) or (asks_all and bool(self.free_clients(group)))

    def _would_expose_labels(self) -> bool:
        """Whether too few of the accepted clients record some label that the run learns (see `label_rules`)."""
        sites = self.commit.descriptions if self.is_masked else ()
        if not any(site.recorded for site in sites):
            return False
        return not exposed_labels(sites, self.least, self.accepted_clients()) <= exposed_labels(sites, self.least)

    def has_missed_start(self, client: str) -> bool:
        """Whether a client may not train, because it has no update in version 1."""
        entry = self.ledger.entries.get(client)
        return self.joint_start and not self.is_first_round and not (entry and entry.weight)

    def known_sites(self) -> set[str | None]:
        """Sites that have described their data, or are asked to."""
        return {d.site for d in self.commit.descriptions} | {task.site for task in self.open.values()}

    def accepted_clients(self) -> set[str]:
        """Clients with an update that waits for its version."""
        return {client for _, client in self.accepted}

    def stand_ins(self, counted: Collection[Accepted]) -> list[Accepted]:
        """With `keep_latest`, the last counted updates of the clients that are still working on their next one.

        A client whose site is offline or whose task has expired is left out, so that it does not hold the others back.
        If sites are offline within seconds, their updates stay as long as those of a slow site would.
        """
        if not self.spec.keep_latest:
            return []
        working = {*self.training_clients(), *self.accepted_clients()} - {a.client for a in counted}
        latest = [self.latest[client] for client in sorted(working) if client in self.latest]
        oldest = self.version - self.spec.max_staleness if self.policy.goes_on_at_once else inf
        return [a for a in latest if self.roster.sites[a.client] not in self.offline or a.base >= oldest]

    def progress(self, group: str = ALL) -> Progress:
        """The numbers that the round rule asks for."""
        current, accepted = self.rounds[group], [a for a in self.accepted.values() if a.group == group]
        offline = [task for task in self.training_tasks() if task.site in self.offline] if self.offline else []
        return Progress(
            accepted_at=tuple(sorted([a.at for a in accepted])),
            asked=current.asked,
            in_flight=self.clients_in_flight(group),
            opened_at=current.opened_at,
            next_expiry=self.open.next_due(),
            clients_needed=max(0, self.fewest_clients(group) - len({a.client for a in accepted})),
            offline=sum(len(task.clients) for task in offline if task.group == group),
            overdue=self._overdue_clients(group) if self.spec.grace_factor else 0,
            fresh_at=min((a.at for a in accepted if a.base == current.base), default=inf),
        )

    def _overdue_clients(self, group: str) -> int:
        """How many clients of online sites are in flight since an earlier round."""
        online = (task for task in self.training_tasks() if task.group == group and task.site not in self.offline)
        return sum(len(task.clients) for task in online if 0 < self.lag(task) <= self.spec.max_staleness)

    def judged(self) -> Validation:
        """The search for the best version, with all versions judged whose evaluation has ended."""
        return validation.judge(self.validation, {t.base for t in self.open.values() if t.kind == "evaluate"})

    def missing_clients(self, group: str = ALL) -> tuple[str, ...]:
        """Clients that were asked in the open round of the group and have no accepted update."""
        here = {a.client for a in self.accepted.values() if a.group == group and not self.lag(a)}
        return tuple(sorted({c for task in self._tasks_of_round(group) for c in task.clients} - here))

    def waiting_times(self, closed: Closed, at: float) -> dict[str, float]:
        """How many seconds the run has waited for each client that a closed round does without."""
        tasks = self._tasks_of_round(closed.group)
        return {c: at - task.asked_at for task in tasks for c in task.clients if c in closed.without}

    def _tasks_of_round(self, group: str) -> list[OpenTask]:
        tasks = (*self.open.values(), *self.expired.values())
        return [task for task in tasks if task.kind == "train" and task.group == group and not self.lag(task)]

    def model_origins(self) -> set[tuple[int, str]]:
        """The (version, group) of each model that a task has started from or may still start from, and of each that an
        update started from which may still count."""
        expired = {(task.base, task.group) for task in self.expired.values()}
        known = expired | {(a.base, a.group) for a in self.accepted.values()}
        admissible = {(base, group) for group, r in self.rounds.items() for base in r.bases}
        begun = {(task.base, task.group) for task in self.open.values() if task.kind != "describe"}
        return begun | known & admissible | {(r.base, group) for group, r in self.rounds.items()}

    # --- decisions

    def add_tasks(self, decision: Asked, at: float, *, instant: bool) -> None:
        """Add the tasks of a decision. instant: those of the pool run when they are sent, so they begin now."""
        busy = {task.group for task in self.training_tasks()}
        for task in decision.tasks:
            begins = instant and task.site is None
            self.open[task.task_id] = task.model_copy(update={"started_at": at}) if begins else task
        if decision.tasks and decision.tasks[0].kind != "train":
            return  # evaluations are not numbered: they must not change what is drawn for training
        current, clients = self.rounds[decision.group], tuple(c for task in decision.tasks for c in task.clients)
        self.has_newcomers = False
        self.seq += len(decision.tasks)
        self.ledger.count(clients, asked=1)
        more = {
            "batches": current.batches + 1,
            "asked": current.asked + len(clients),
            "tried": (*current.tried, *clients),
        }
        waited = decision.group not in busy and len(self.rounds) > 1  # others may have held every slot until now
        waited |= current.since > current.opened_at  # or the run was on hold
        if clients and not current.tried and (waited or not instant):  # or the loop was storing a large model
            more["opened_at"] = at
        self.rounds[decision.group] = current.model_copy(update=more)

    def nominate(self) -> None:
        """Keep the current version until its evaluation shows whether it is the best."""
        models, assignment = self.model_blobs[self.version], dict(self.model.assignment)
        candidate = Candidate(version=self.version, models=models, assignment=assignment)
        self.validation = validation.begin(self.validation, candidate)

    def adopt(self, commit: Commit) -> None:
        """Go on from the commit that was just made of this state."""
        self.commit, self.validation = commit, commit.validation
        self.journal.events.clear()  # they are in the commit now, whatever happens next

    def was_asked(self, decision: Asked) -> bool:
        """Whether this decision was applied before: the stream may hold it twice."""
        training = not decision.tasks or decision.tasks[0].kind == "train"
        return training and decision.batch < self.rounds[decision.group].batches

    def expire(self, task_id: str) -> OpenTask | None:
        """Stop waiting for a task, and return it; None if it has been answered."""
        task = self.open.pop(task_id, None)
        if task is not None:
            self.expired[task_id] = task
            if task.kind == "train":
                self.ledger.count(task.clients, lost=1)
        return task

    def retry(self, at: float, group: str = ALL) -> None:
        """Give the round of a group a new deadline, and let clients that were asked be asked again."""
        current = self.rounds[group]
        self.rounds[group] = current.model_copy(update={"retries": current.retries + 1, "opened_at": at, "tried": ()})

    def take_counted(self, decision: Closed) -> list[Accepted]:
        """Remove and return the updates that a closing counts, in client order. The group's others are late now.

        Raises AggregationError if one of them is missing.
        """
        counted, keys = self.counted_updates(decision), set(decision.counted)
        self.accepted = {key: a for key, a in self.accepted.items() if key not in keys}
        for a in self.accepted.values():
            if a.group == decision.group and not self.lag(a):
                self.ledger.count((a.client,), accepted=-1, late=1)
        return counted

    def counted_updates(self, decision: Closed) -> list[Accepted]:
        """The updates that a closing counts, in client order. Raises AggregationError if one of them is missing."""
        keys = set(decision.counted)
        found = [a for key, a in self.accepted.items() if key in keys]
        if len(found) != len(keys):
            raise AggregationError(f"{len(keys) - len(found)} counted updates of version {self.version + 1} are gone")
        return sorted(found, key=lambda a: (a.client, a.base))

    def open_round(self, version: int, at: float, group: str = ALL) -> None:
        """Open the next round of a group."""
        self.version = version
        self.rounds[group] = groups.opened(self.rounds[group], version, at, self.spec.max_staleness + 1)
        oldest = min(self.rounds[g].bases[0] for g in self.groups_in_turn() or self.rounds)
        self.expired = {k: task for k, task in self.expired.items() if task.base >= oldest}
        self._forget_old()

    def _forget_old(self) -> None:
        """Keep only what is needed, however much staleness is allowed.

        These are the clients that have counted for a base that is still asked for or may be answered again, and the
        answered tasks of bases that somebody is working on.
        """
        bases = {group: r.base for group, r in self.rounds.items()}
        tasks = (*self.open.values(), *self.expired.values())
        again = {(client, task.base, task.group) for task in tasks for client in task.clients}
        self.seen = {s for s in self.seen if s in again or s[1] == bases.get(s[2])}
        recent = min([*bases.values(), *(task.base for task in self.training_tasks())])
        self.finished = {task_id: base for task_id, base in self.finished.items() if base >= recent}

    def regroup(
        self, roster: groups.Roster, existing: Collection[str], changed: Collection[str], at: float
    ) -> list[Accepted]:
        """Adopt the groups that a merge has made; return the accepted updates of groups that no longer exist.

        existing: all groups. changed: those whose model the merge of another group has changed.
        """
        version, depth, before = self.version, self.spec.max_staleness + 1, self.rounds
        new = {g: groups.opened(None, version, at, depth) for g in existing if g not in before}
        kept = {g: groups.rebased(r, version, depth) if g in changed else r for g, r in before.items() if g in existing}
        gone = [a for a in self.accepted.values() if a.group not in existing]
        for a in gone:
            self.ledger.count((a.client,), rejected=1, **({"late": -1} if self.lag(a) else {"accepted": -1}))
        self.accepted = {key: a for key, a in self.accepted.items() if a.group in existing}
        self.rounds, self.roster = kept | new, roster
        return gone

    def revoke_accepted(self, clients: Collection[str] | None = None) -> list[Accepted]:
        """Remove and return the updates of these clients, or of all, that a closing has left over."""
        revoked = [a for a in self.accepted.values() if clients is None or a.client in clients]
        for a in revoked:
            del self.accepted[a.task_id, a.client]
            self.ledger.count((a.client,), rejected=1, late=-1)
            if self.joint_start:
                self.private.pop(a.client, None)
        return revoked

    def start_anew(self, setting: BlobRef) -> None:
        """Forget the training so far, because the version that has just opened has the model of version 0.

        Its tasks must have been given up. Answers to them are ignored from now on.
        """
        updates = {client: self.ledger.participations(client) for client in self.ledger.entries}
        self.restart = Restart(version=self.version, updates=updates)
        self.commit = self.commit.model_copy(update={"setting": setting})
        self.private, self.latest, self.changes, self.ledger.failures = {}, {}, {}, {}
        self.expired = {name: task for name, task in self.expired.items() if task.kind != "train"}
        self.validation, self.first_changes = Validation(last=self.version - 1), ()

    def invite(self, site: str, at: float) -> None:
        """Let a site take part again. One that has not described its data is asked to."""
        self.refused.pop(site, None)
        if site not in self.known_sites():
            name = f"v{self.version}-invite-{site}"
            self.open[name] = OpenTask(task_id=name, kind="describe", base=0, clients=(), site=site, asked_at=at)

    def set_offline(self, sites: Collection[str], at: float, assumed: Collection[str] = ()) -> None:
        """Note and record which sites are offline. A site that is back is not blamed for the tasks that it has lost."""
        for site in sorted(self.offline.symmetric_difference(sites)):
            doubt = {"is_assumed": True} if site in assumed else {}
            self.journal.record("offline" if site in sites else "online", at, self.version, site=site, **doubt)
        back = self.offline.difference(sites)
        self.ledger.failures = {c: n for c, n in self.ledger.failures.items() if self.roster.sites.get(c) not in back}
        self.offline = frozenset(sites)

    def add_site(self, found: Description) -> None:
        """Let the clients of a site that joined after version 0 take part."""
        self.commit = self.commit.model_copy(update={"descriptions": (*self.commit.descriptions, found)})
        self.roster = groups.Roster.of(self.commit.descriptions, self.model.assignment, self.rounds)
        self.has_newcomers = self.spec.waits_for_slow_sites and not self.pending_restart

    # --- arrivals

    def finish_task(self, task: OpenTask) -> None:
        """Free the slot of a task that was answered. A second manifest of it is a duplicate."""
        was_lost = self.expired.pop(task.task_id, None) is not None
        self.open.pop(task.task_id, None)
        self.finished[task.task_id] = task.base
        if was_lost and task.kind == "train":
            self.ledger.count(task.clients, lost=-1)

    def add_validation(self, task: OpenTask, result: ClientResult, score: str) -> None:
        """Count a client's evaluation in the search for the best version."""
        if (accuracy := result.metrics.get("validation")) is not None:
            self.validation = validation.add(self.validation, task.base, task.site or "", accuracy)
        if score != "accuracy" and (counts := result.validation_predictions):
            self.validation = validation.add_predictions(self.validation, task.base, task.site or "", counts, score)

    def accept(self, task: OpenTask, result: ClientResult, at: float) -> Accepted:
        """Count an admitted update in the open round, and advance the client's private state."""
        assert result.update is not None, "admission refuses a result without an update"
        loss = result.metrics.get("loss", -1.0)
        accepted = Accepted(
            task_id=task.task_id, client=result.client, base=task.base, group=task.group, update=result.update,
            weight=result.weight, at=at, private=result.private, seconds=at - task.asked_at,
            loss=loss if loss >= 0 else None, replaces=bool(result.metrics.get(REPLACES)),
        )  # fmt: skip
        self.accepted[task.task_id, result.client] = accepted
        self.seen.add((result.client, task.base, task.group))
        if result.private is not None and self.private.get(result.client) == task.private.get(result.client):
            self.private[result.client] = result.private  # a late answer to an older state must not undo it
        self.ledger.count((result.client,), **({"late": 1} if self.lag(task) else {"accepted": 1}))
        self.ledger.failures.pop(result.client, None)
        return accepted
