"""The versions of a run: loads one from its commit, and makes and commits the next one.

It decides neither when a round closes nor what it counts (`core.decide.rounds`).
"""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from quorate.learning.method import State
from quorate.orchestrator.engine.core import facts, owners
from quorate.orchestrator.engine.core.admission import HEAD_IS_FITTED, STAGE_IS_OVER, STARTED_ANEW, is_of_earlier_stage
from quorate.orchestrator.engine.core.facts import Fact
from quorate.orchestrator.engine.effects.admission import Admission
from quorate.orchestrator.engine.effects.aggregation import Aggregation
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.engine.effects.increments import warn_of_unheard
from quorate.orchestrator.engine.effects.protected_rounds import ProtectedRounds
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.cleanup import temporary
from quorate.orchestrator.storage.commits import KEEP_EVERY
from quorate.schemas.base import canonical
from quorate.schemas.decisions import Closed
from quorate.schemas.experiment import Setting
from quorate.schemas.messages import ALL, BlobRef
from quorate.schemas.migrations import private_solvers, sums
from quorate.schemas.privacy import WIDTH
from quorate.schemas.run_records import Accepted, Commit

ServerBlobs = tuple[BlobRef | None, BlobRef | None]
"""`Commit.server` and `Commit.constants`."""


class Versions:
    """From one commit to the next. last_setting: for the last evaluation, if the run has stopped early."""

    def __init__(
        self, context: Context, admission: Admission, aggregation: Aggregation, protected: ProtectedRounds | None = None
    ) -> None:
        self.context = context
        self.plan = context.plan
        self.commits = context.commits
        self.state = context.state
        self.admission = admission
        self.aggregation = aggregation
        self.protected = protected
        self.last_setting: BlobRef | None = None

    def load(self, commit: Commit, *, invites_again: bool = False) -> Iterator[Fact]:
        """Load the model, the plugins and the state of a commit. Raises BlobError."""
        self.context.model = self._read_model(commit)
        self.context.garbage.mark(temporary(commit))
        self.plan.selector.load(commit.selector)
        yield facts.Loaded(commit, invites_again, self._deleted_behaviour(commit))
        self.introduce_clients()

    def _deleted_behaviour(self, commit: Commit) -> str:
        """What a stored run would need for its next version, and we no longer have; else empty."""
        model = self.context.model
        solver = private_solvers.deleted_behaviour(model.tensors.get(ALL, {}))
        if solver or self.plan.mechanism.changes_nothing:
            return solver
        setting = Setting.model_validate_json(self.commits.blobs.get(commit.setting))
        is_wide = WIDTH in self.plan.mechanism.version_marks(model)
        return sums.deleted_behaviour(
            commit, setting, model.server, has_constants=self.plan.constants_once, has_wide_numbers=is_wide
        )

    def introduce_clients(self) -> None:
        """Tell the selector and the aggregator who trains, and with how many images."""
        splits = (pair for site in self.state.descriptions for pair in site.clients.items())
        sizes = {client: split.weight for client, split in splits if split.weight}
        self.plan.selector.meet(sizes)
        self.plan.aggregator.meet(sizes)

    def commit(self, closed: Closed, at: float, refined: State | None = None) -> Iterator[Fact]:
        """Make the next version from the counted updates, open its round, and commit it.

        refined: the next model, if it is known already. Raises BlobExists, BlobMissing if another loop was faster.
        """
        context = self.context
        before = context.model
        counted = owners.counted_updates(self.state, closed)
        began = time.perf_counter()
        context.model = refined or self.aggregation.merge(counted)
        merged_at = time.perf_counter()
        with ThreadPoolExecutor(1) as aside:  # the loop only waits for the store meanwhile
            change = aside.submit(self.aggregation.change, before, counted) if self.state.spec.tolerance else None
            stored = self._store_models(before, closed)
            server = self._store_server(before, closed)
        self._inform_selector(before, counted, closed, at)
        if self.protected and self.protected.revealed:
            yield facts.Revealed(self.protected.revealed)
        yield from self._open_round(self._merged(closed, at, counted, stored, change.result() if change else None))
        yield from self._drop_unusable(at)
        yield from self._write(stored, server, counted, closed, at)
        spent = {"fold_s": merged_at - began, "commit_s": time.perf_counter() - merged_at}
        context.journal.record("committed", at, self.state.version, **spent)

    def start_anew(self, closed: Closed, at: float) -> Iterator[Fact]:
        """Commit a version with the model of version 0, from which all sites train. Raises as `commit` does."""
        context = self.context
        state = self.state
        assert state.restart is not None, "only a run that has planned a restart starts anew"
        before = context.model
        first = self.commits.read(keys.version(context.run, 0))
        context.model = self._read_model(first.model_copy(update={"server": state.restart.server}))
        stored = self._store_models(before, closed)
        server = self._store_server(before, closed)
        yield from self._open_round(facts.Merged(closed, at, list(stored), {closed.group}, context.model.assignment))
        yield facts.Voided(state.roster.sites, STARTED_ANEW, at)
        for task in state.expired.values():
            context.garbage.mark(keys.task_uploads(context.run, task))
        yield facts.StartedAnew(self._put_setting(first_version=state.version))
        yield from self._write(stored, server, [], closed, at)
        context.journal.record("committed", at, state.version)

    def store_last_setting(self) -> None:
        """If the run has stopped, store a setting that tells workers that this version is the last."""
        state = self.state
        self.last_setting = None
        if not state.stop:
            return
        experiment = self.setting().experiment
        rounds = experiment.rounds.model_copy(update={"versions": state.version - state.first_version})
        lacks = self._lacking_sites() if state.is_on_hold else ()
        self.last_setting = self._put_setting(experiment=experiment.model_copy(update={"rounds": rounds}), lacks=lacks)

    def setting(self) -> Setting:
        """Return what the sites have agreed on. Raises BlobError."""
        return Setting.model_validate_json(self.commits.blobs.get(self.state.commit.setting))

    def _lacking_sites(self) -> tuple[str, ...]:
        """The sites that an early model has not learned from."""
        state = self.state
        late = state.restart.sites if state.restart and not state.first_version else ()
        waiting = {site for site in late if not state.status(site).has_refused}
        return tuple(sorted(state.sites_asked_to("describe") | waiting))

    def _put_setting(self, **changes: object) -> BlobRef:
        return self.commits.put_setting(canonical(self.setting().model_copy(update=changes)))

    def _read_model(self, commit: Commit) -> State:
        tensors = {group: self.commits.get_model(blob) for group, blob in commit.models[commit.version].items()}
        return State(tensors=tensors, server=self.commits.get_server(commit), assignment=commit.assignment)

    def _merged(
        self, closed: Closed, at: float, counted: list[Accepted], stored: dict[str, BlobRef], change: float | None
    ) -> facts.Merged:
        hashes = {group: blob.sha256 for group, blob in self.state.model_blobs[closed.version].items()}
        running_sum = self.protected.running_sum if self.protected else None
        return facts.Merged(
            closed=closed,
            at=at,
            groups=list(stored),
            changed={
                group for group, blob in stored.items() if group == closed.group or blob.sha256 != hashes.get(group)
            },
            assignment=self.context.model.assignment,
            replaced=self.aggregation.replaced(counted),
            shares=running_sum.shares if running_sum else None,
            change=change,
            details=self.protected.facts() if self.protected and counted else {},
        )

    def _open_round(self, merged: facts.Merged) -> Iterator[Fact]:
        """The uploads of the given-up tasks that can no longer count are deleted."""
        given_up = list(self.state.expired.values())
        yield merged
        for task in given_up:
            if task.task_id not in self.state.expired:
                self.context.garbage.mark(keys.task_uploads(self.context.run, task))

    def _drop_unusable(self, at: float) -> Iterator[Fact]:
        """Give up the updates and tasks that no later version can take."""
        state = self.state
        if 0 < state.version - state.first_version <= state.rules.moment_rounds:
            yield facts.Voided(state.roster.sites, HEAD_IS_FITTED, at)
        if is_of_earlier_stage(state, state.version - 1):
            yield facts.Voided(state.roster.sites, STAGE_IS_OVER, at)
        if state.rules.is_incremental and state.version == state.last_version:
            warn_of_unheard(self.context, at)
        yield facts.Outdated(at)
        if self.protected and (voided := self.protected.unusable_updates(at)):
            yield voided

    def _inform_selector(self, before: State, counted: list[Accepted], closed: Closed, at: float) -> None:
        """Tell the selector what was counted, how far the model moved, who is missing, and how often each was asked."""
        selector = self.plan.selector
        old = before.tensors.get(closed.group, {})
        new = self.context.model.tensors.get(closed.group, {})
        if selector.observe and old and set(old) == set(new):
            updates = {update.client: self.admission.tensors(update) for update in counted}
            selector.observe(updates, {name: new[name] - old[name] for name in old})
        asked = {client: row.asked for client, row in self.state.ledger.entries.items()}
        selector.learn(counted, owners.waiting_times(self.state, closed, at), asked)

    def _store_models(self, before: State, closed: Closed) -> dict[str, BlobRef]:
        """An unchanged model is not stored again, except in the versions that are kept for good."""
        version = closed.version + 1
        stored = {}
        for group, model in self.context.model.tensors.items():
            is_untouched = group != closed.group and model is before.tensors.get(group)
            if is_untouched and version % KEEP_EVERY:
                stored[group] = self.state.model_blobs[closed.version][group]
            else:
                stored[group] = self.commits.put_model(version, model)
        return stored

    def _store_server(self, before: State, closed: Closed) -> ServerBlobs:
        """Store the server's tensors, and apart from them its constants. Those are large, and seldom change."""
        version = closed.version + 1
        once = self.plan.method.traits.once
        tensors = self.context.model.server
        changing = {name: tensor for name, tensor in tensors.items() if name not in once}
        constants = {name: tensor for name, tensor in tensors.items() if name in once}
        server = self.commits.put_model(version, changing) if changing else None
        if self.state.commit.constants and all(tensors.get(name) is before.server.get(name) for name in once):
            return server, self.state.commit.constants
        return server, self.commits.put_model(version, constants) if constants else None

    def _models_to_keep(self, stored: dict[str, BlobRef]) -> dict[int, dict[str, BlobRef]]:
        """The models that tasks may start from, and the early model of a run that has started anew."""
        state = self.state
        needed = owners.model_origins(state)
        needed |= {(version, group) for version in (state.version, state.first_version - 1) for group in stored}
        if state.rules.ensembles or state.spec.keep_latest:
            needed |= {(update.base, update.group) for update in state.latest.values()}
        kept = {}
        for version, blobs in {**state.model_blobs, state.version: stored}.items():
            if of_version := {group: blob for group, blob in blobs.items() if (version, group) in needed}:
                kept[version] = of_version
        return kept

    def _write(
        self, stored: dict[str, BlobRef], server: ServerBlobs, counted: list[Accepted], closed: Closed, at: float
    ) -> Iterator[Fact]:
        state = self.state
        journal = self.context.journal
        commit = Commit(
            **state.dump(),
            run=self.context.run,
            at=at,
            began=state.commit.began,
            setting=state.commit.setting,
            descriptions=state.descriptions,
            assignment=dict(self.context.model.assignment),
            models=self._models_to_keep(stored),
            server=server[0],
            constants=server[1],
            counted=tuple(counted),
            table=state.latest,
            without=closed.without,
            selector=self.plan.selector.dump(),
            cursor=state.cursor,
            journal=self.commits.put_journal(state.version, journal.events),
        )
        written = self.commits.write(commit)
        journal.events.clear()  # they are in the commit now, whatever happens next
        yield facts.Committed(written)
