"""The versions of a run: loads one from its commit, and makes and commits the next one.

Decides neither when a round closes nor what it counts (engine.round_rule, engine.loop).
"""

import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from quorate.learning.method import State
from quorate.orchestrator.engine import increments
from quorate.orchestrator.engine.admission import Admission
from quorate.orchestrator.engine.aggregation import Aggregation
from quorate.orchestrator.engine.events import record_lost
from quorate.orchestrator.engine.groups import Roster
from quorate.orchestrator.engine.protected_rounds import ProtectedRounds
from quorate.orchestrator.engine.round_rule import quorum_at
from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.engine.sum_watch import SumWatch
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.cleanup import temporary
from quorate.orchestrator.storage.commits import KEEP_EVERY, Commits
from quorate.schemas import releases
from quorate.schemas.base import canonical
from quorate.schemas.decisions import ON_HOLD, Closed
from quorate.schemas.experiment import Setting
from quorate.schemas.messages import BlobRef
from quorate.schemas.run_records import Accepted, Commit

ServerBlobs = tuple[BlobRef | None, BlobRef | None]
"""`Commit.server` and `Commit.constants`."""


@dataclass(eq=False)
class Versions:
    """From one commit to the next. last_setting: for the last evaluation, if the run has stopped early."""

    plan: Plan
    commits: Commits
    state: RunState
    admission: Admission
    aggregation: Aggregation
    protected: ProtectedRounds | None = field(default=None, kw_only=True)

    def __post_init__(self) -> None:
        self.spec = self.plan.experiment.rounds
        self.last_setting: BlobRef | None = None
        self.sums = SumWatch(self.plan, self.commits, self.state)

    def load(self, commit: Commit) -> None:
        """Load the state of a commit. Raises BlobError."""
        self.state.load(commit, self._read_model(commit))
        self.plan.selector.load(commit.selector)
        self.state.garbage.mark(temporary(commit))
        self.introduce_clients()
        self.admission.forget()
        self.sums.load()
        self.last_setting = None
        self.state.journal.events.clear()
        asked = {client: task.task_id for task in commit.open if task.kind == "train" for client in task.clients}
        accepted = [(a.client, a.task_id, a.base) for a in commit.accepted]
        anew = {"first_version": first} if (first := self.state.first_version) else {}
        self.state.journal.record("loaded", commit.at, commit.version, open=asked, accepted=accepted, **anew)

    def introduce_clients(self) -> None:
        """Tell the selector and the aggregator who trains, and with how many images."""
        sizes = {c: s.train for d in self.state.commit.descriptions for c, s in d.clients.items() if s.train}
        self.plan.selector.meet(sizes)
        self.plan.aggregator.meet(sizes)

    def commit(self, closed: Closed, at: float, refined: State | None = None) -> None:
        """Make the next version from the counted updates, open its round, and commit it.

        refined: the next model, if it is known already. Raises BlobExists, BlobMissing if another loop was faster.
        """
        state, before = self.state, self.state.model
        waited = self._waited(closed, at)
        self.sums.note([client for _, client in closed.counted], at)
        counted = state.take_counted(closed)
        began = time.perf_counter()
        state.model = refined or self.aggregation.merge(counted)
        stand_ins = {} if self.plan.experiment.has_running_sum else self._renew_latest(counted)
        merged = time.perf_counter()
        with ThreadPoolExecutor(1) as aside:  # the loop only waits for the store meanwhile
            measured = aside.submit(self.aggregation.change, before, counted) if self.spec.tolerance else None
            stored, server = self._store_models(before, closed), self._store_server(before, closed)
        change = self._note_change(measured.result() if measured else None, counted)
        self._inform_selector(before, counted, closed, at)
        old = {group: ref.sha256 for group, ref in state.model_blobs[closed.version].items()}
        changed = {group for group, ref in stored.items() if group == closed.group or ref.sha256 != old.get(group)}
        self._record_closing(counted, closed, at, {"changed": sorted(changed), **waited, **change, **stand_ins})
        self._open_round(closed, stored, changed, at)
        if state.joint_start and state.version == state.first_version + 1:
            increments.end_joint_start(state, at)
        if state.begins_with_moments and state.version == state.first_version + 1:
            increments.void_updates(state, state.roster.sites, increments.HEAD_IS_FITTED, at)
        if self.plan.method.traits.incremental and not state.joint_start and state.version == state.last_version:
            increments.warn_of_unheard(state, at)
        self._expire_stale_tasks(at)
        if self.protected:
            self.protected.void_unusable(at)
        self._keep_models(stored)
        state.adopt(self.commits.write(self._snapshot(server, counted, closed, at)))
        spent = {"fold_s": merged - began, "commit_s": time.perf_counter() - merged}
        self.state.journal.record("committed", at, state.version, **spent)

    def start_anew(self, closed: Closed, at: float) -> None:
        """Commit a version with the model of version 0, from which all sites train. Raises as `commit` does."""
        state, before, restart = self.state, self.state.model, self.state.pending_restart
        assert restart is not None, "only a run that has started early starts anew"
        facts = {"changed": [closed.group], "seconds": at - state.rounds[closed.group].since, "starts_anew": True}
        counted = state.take_counted(closed)
        first = self.commits.read(keys.version(self.commits.run, 0))
        state.model = self._read_model(first.model_copy(update={"server": restart.server}))
        stored, server = self._store_models(before, closed), self._store_server(before, closed)
        self._record_closing(counted, closed, at, facts)
        self._open_round(closed, stored, {closed.group}, at)
        increments.void_updates(state, state.roster.sites, increments.STARTED_ANEW, at)
        for task in state.expired.values():
            state.garbage.mark(keys.task_uploads(self.commits.run, task))
        state.start_anew(self._put_setting(first_version=state.version))
        self._keep_models(stored)
        state.adopt(self.commits.write(self._snapshot(server, counted, closed, at)))
        state.journal.record("committed", at, state.version)

    def stop(self, reason: str, at: float) -> None:
        """Make the current version the last one, and store a setting that tells workers of any release so.

        An empty reason takes that back.
        """
        state = self.state
        state.stopped = reason
        if reason:
            state.end_pause()
            state.journal.record("stopped", at, state.version, reason=reason)
        else:  # the hold is no part of the next round
            state.rounds = {group: r.model_copy(update={"since": at}) for group, r in state.rounds.items()}
        self.store_last_setting()

    def store_last_setting(self) -> None:
        """Store the setting for the last evaluation of a run that has stopped, as its present sites can read it."""
        state, self.last_setting = self.state, None
        if not state.stopped:
            return
        experiment = self.setting().experiment
        rounds = experiment.rounds.model_copy(update={"versions": state.version - state.first_version})
        lacks = self._lacking_sites() if state.stopped == ON_HOLD else ()
        self.last_setting = self._put_setting(experiment=experiment.model_copy(update={"rounds": rounds}), lacks=lacks)

    def _lacking_sites(self) -> tuple[str, ...]:
        """The sites that an early model has not learned from; none if a worker is too old to be told."""
        state = self.state
        waiting = set(state.pending_restart.sites if state.pending_restart else ()) - state.refused.keys()
        is_known = all(releases.LACKING_SITES.is_known_to(found.release) for found in state.commit.descriptions)
        return tuple(sorted(state.sites_asked_to("describe") | waiting)) if is_known else ()

    def setting(self) -> Setting:
        """What the sites have agreed on. Raises BlobError."""
        return Setting.model_validate_json(self.commits.blobs.get(self.state.commit.setting))

    def _put_setting(self, **changes: object) -> BlobRef:
        return self.commits.put_setting(canonical(self.setting().model_copy(update=changes)))

    def _read_model(self, commit: Commit) -> State:
        tensors = {group: self.commits.get_model(blob) for group, blob in commit.models[commit.version].items()}
        return State(tensors=tensors, server=self.commits.get_server(commit), assignment=commit.assignment)

    def _renew_latest(self, counted: list[Accepted]) -> dict[str, list[str]]:
        """Keep the clients' last updates, if the run needs them. Returns who had a stand-in, for the journal.

        A stand-in may be as old as two of the slowest tasks. Older ones are of clients that are seldom asked.
        """
        state, stand_ins = self.state, [a.client for a in self.state.stand_ins(counted)]
        if self.plan.aggregator.recalls or self.plan.method.traits.ensembles or self.spec.keep_latest:
            state.latest |= {a.client: a for a in counted}
        if self.spec.keep_latest:
            oldest = state.version + 1 - 2 * self.spec.max_staleness
            state.latest = {client: a for client, a in state.latest.items() if a.base >= oldest}
        return {"stand_ins": stand_ins} if stand_ins else {}

    def _note_change(self, change: float | None, counted: list[Accepted]) -> dict[str, float]:
        """Keep how far a merge has moved the model, if the run ends by that. Returns the fact for the journal."""
        if change is None:
            return {}
        state, is_solver = self.state, self.plan.method.traits.incremental
        if self.plan.experiment.method_profile.is_solver and self.plan.experiment.switches.ends_solver_sooner:
            state.first_changes = (*state.first_changes, change)[:2]
        in_average = state.stand_ins(counted) if self.plan.moving_averages else []
        if not (is_solver and state.is_first_round):  # nobody has scored the candidates of version 1
            state.changes |= {a.client: change for a in (*counted, *in_average)}
        return {"change": change}

    def _waited(self, closed: Closed, at: float) -> dict[str, float]:
        """How long the round was open, and how long until its quorum. A retry does not start it again."""
        numbers, opened = self.state.round_numbers(closed.group), self.state.rounds[closed.group].since
        quorum = quorum_at(numbers, self.state.progress(closed.group))
        waited = {} if quorum is None else {"quorum_s": quorum - opened, "grace_s": at - quorum}
        return {"seconds": at - opened, **waited}

    def _inform_selector(self, before: State, counted: list[Accepted], closed: Closed, at: float) -> None:
        """Tell the selector what was counted, how far the model moved, who is missing, and how often each was asked."""
        was, now = (state.tensors.get(closed.group, {}) for state in (before, self.state.model))
        if (observe := self.plan.selector.observe) and was and set(was) == set(now):
            observe({a.client: self.admission.tensors(a) for a in counted}, {k: now[k] - was[k] for k in was})
        asked = {client: entry.asked for client, entry in self.state.ledger.entries.items()}
        self.plan.selector.learn(counted, self.state.waiting_times(closed, at), asked)

    def _store_models(self, before: State, closed: Closed) -> dict[str, BlobRef]:
        """Store the model of each group. An unchanged one is not stored again, except in the versions that are kept for
        good: each of those has its own."""
        version, now = closed.version + 1, self.state.model_blobs[closed.version]
        tensors = self.state.model.tensors
        untouched = {g for g, t in tensors.items() if g != closed.group and t is before.tensors.get(g)}
        return {
            group: now[group] if group in untouched and version % KEEP_EVERY else self.commits.put_model(version, model)
            for group, model in tensors.items()
        }

    def _record_closing(self, counted: list[Accepted], closed: Closed, at: float, facts: dict[str, object]) -> None:
        state, weights = self.state, dict[str, float]()
        replaced = self.aggregation.replaced(counted)
        for a in (a for a in counted if a not in replaced):
            weights[a.client] = weights.get(a.client, 0.0) + a.weight * self.spec.staleness.of(state.lag(a))
        lags = Counter(state.lag(a) for a in counted)
        state.ledger.add_weights(weights, lags)
        for a in state.accepted.values():  # it came while the round was being closed, so it counts in the next
            if a.group == closed.group:
                late = {"task": a.task_id, "base": a.base, "group": a.group, "lag": state.lag(a) + 1, "bytes": 0}
                self.state.journal.record("late", at, closed.version + 1, a.client, **late)
        if self.protected and counted:
            facts = facts | self.protected.facts()
        if replaced:
            facts = {**facts, "replaced": [(a.client, a.base) for a in replaced]}
        self.state.journal.record(
            "closed", at, closed.version + 1, group=closed.group, counted=len(counted), late=len(counted) - lags[0],
            updates=[(a.client, a.base) for a in counted], without=closed.without, weights=weights, lags=lags, **facts,
        )  # fmt: skip

    def _open_round(self, closed: Closed, stored: dict[str, BlobRef], changed: set[str], at: float) -> None:
        state, expired, roster = self.state, dict(self.state.expired), self.state.roster
        if set(stored) != set(state.rounds) or state.model.assignment != state.commit.assignment:
            roster = Roster.of(state.commit.descriptions, state.model.assignment, stored)
        state.open_round(closed.version + 1, at, closed.group)
        for task_id in sorted(set(expired) - set(state.expired)):
            state.garbage.mark(keys.task_uploads(self.commits.run, expired[task_id]))
        for a in state.regroup(roster, stored, changed - {closed.group}, at):
            facts = {"task": a.task_id, "base": a.base, "group": a.group, "bytes": 0, "reason": "moved"}
            self.state.journal.record("rejected", at, state.version, a.client, **facts, detail=f"{a.group} is gone")

    def _expire_stale_tasks(self, at: float) -> None:
        state = self.state
        for task in state.stale_tasks():
            is_late = state.lag(task) > self.spec.max_staleness and task.group in state.rounds
            state.expire(task.task_id)
            record_lost(state, task, at, "too stale" if is_late else "moved")

    def _keep_models(self, stored: dict[str, BlobRef]) -> None:
        """Keep the models that tasks may start from, and the early model of a run that has started anew."""
        state = self.state
        known = {**state.model_blobs, state.version: stored}
        needed = state.model_origins() | {(state.version, group) for group in stored}
        needed |= {(state.first_version - 1, group) for group in stored}
        if self.plan.method.traits.ensembles or self.spec.keep_latest:
            needed |= {(a.base, a.group) for a in state.latest.values()}
        kept = {n: {g: ref for g, ref in blobs.items() if (n, g) in needed} for n, blobs in known.items()}
        state.model_blobs = {n: blobs for n, blobs in kept.items() if blobs}

    def _store_server(self, before: State, closed: Closed) -> ServerBlobs:
        """Store the server's tensors, and apart from them its constants. Those are large, and seldom change."""
        state, version, once = self.state, closed.version + 1, self.plan.method.traits.once
        changing = {name: t for name, t in state.model.server.items() if name not in once}
        constants = {name: t for name, t in state.model.server.items() if name in once}
        server = self.commits.put_model(version, changing) if changing else None
        if state.commit.constants and all(state.model.server.get(name) is before.server.get(name) for name in once):
            return server, state.commit.constants
        return server, self.commits.put_model(version, constants) if constants else None

    def _snapshot(self, blobs: ServerBlobs, counted: list[Accepted], closed: Closed, at: float) -> Commit:
        state, last, (server, constants) = self.state, self.state.commit, blobs
        return Commit(
            **state.dump(),
            run=last.run, at=at, began=last.began, setting=last.setting, descriptions=last.descriptions,
            assignment=dict(state.model.assignment), models=state.model_blobs, server=server, constants=constants,
            counted=tuple(counted), table=state.latest, without=closed.without,
            selector=self.plan.selector.dump(), cursor=state.cursor,
            journal=self.commits.put_journal(state.version, self.state.journal.events),
        )  # fmt: skip
