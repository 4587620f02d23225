"""Admits updates: holds manifests until their simulated latency is over, checks the results, keeps decoded updates.

Reads the object store; sends nothing and decides nothing about rounds.
"""

from collections.abc import Collection
from math import inf

from quorate.compute.tensors import Tensors, size
from quorate.learning.pipeline import open_update
from quorate.orchestrator.engine import increments
from quorate.orchestrator.engine._comparisons import unusable_own_model
from quorate.orchestrator.engine.events import record_answered, record_lost
from quorate.orchestrator.engine.protected_rounds import ProtectedRounds
from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.engine.short_tasks import note_pace
from quorate.orchestrator.engine.stacks import Stacks
from quorate.orchestrator.engine.update_checks import (
    _impossible_doubt,
    above_max_norm,
    admit,
    implausible,
    largest,
    mismatch_with_task,
    unusable_personal_model,
)
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.preflight import unreadable_hint
from quorate.orchestrator.simulation.simulator import Simulator
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import Commits
from quorate.schemas.errors import RunFailed
from quorate.schemas.messages import OVERDUE, ClientResult, Manifest, Rejected
from quorate.schemas.run_records import Accepted, Held, OpenTask

BUDGET = 512 * 1024 * 1024
"""Bytes of decoded updates that stay in memory until they are aggregated; the rest are read again."""

MAX_UNEXPECTED_RESULTS = 8
"""Most results of one manifest that are recorded although the task did not ask their clients."""


class Admission:
    """Receives manifests and admits the updates in them.

    kept: decoded updates by key, `used` bytes in all.
    """

    def __init__(
        self,
        plan: Plan,
        commits: Commits,
        state: RunState,
        simulator: Simulator,
        protected: ProtectedRounds | None = None,
    ) -> None:
        self.plan, self.commits, self.state, self.simulator = plan, commits, state, simulator
        self.protected, self.codec = protected, protected.codec if protected else plan.codec
        self.kept: dict[str, Tensors] = {}
        self.used = 0
        self.stacks = Stacks(commits.blobs, self.codec)
        self._forms: dict[bool, tuple[Tensors, int]] = {}

    def receive(self, manifest: Manifest, at: float) -> None:
        """Receive a manifest: ignore it, drop it (a simulated dropout), or hold it until it is due."""
        state, task = self.state, self.state.find(manifest)
        is_held = manifest.task_id in state.held
        queries = sum(max(0, int(result.metrics.get("queries", 0))) for result in manifest.results)
        if queries and not is_held and manifest.task_id not in state.finished:  # even if the answer does not count
            state.journal.record("queried", at, state.version, task=manifest.task_id, queries=queries)
        if task is None or is_held or manifest.run != self.commits.run:
            reason = "duplicate" if manifest.task_id in state.finished or is_held else "unknown or too old"
            self.state.journal.record("ignored", at, state.version, task=manifest.task_id, reason=reason)
            if not is_held and manifest.run == self.commits.run:
                sent, clients = (manifest.task_id, manifest.attempt), [result.client for result in manifest.results]
                state.garbage.mark(keys.upload(manifest.run, kind, *sent, c) for c in clients for kind in keys.UPLOADS)
                state.garbage.mark([keys.upload(manifest.run, "updates", *sent, keys.STACK)] if clients[1:] else [])
            return
        state.signs[task.site].answered_at = at
        if task.task_id in state.open and task.started_at is None:
            state.mark_started(task.task_id, task.asked_at)  # a worker has begun it, so its deadline counts
        due = self.simulator.due(task, at)
        if due < inf and not self.simulator.drops(task):
            state.hold(Held(due=due, manifest=manifest))

    def release(self, now: float, named: Collection[str] = ()) -> None:
        """Admit the manifests that are due, in the order of their due times, and those of the named tasks early."""
        held = self.state.held
        early = (name for name in named if name in held and self.state.admissible_at(held[name]) < inf)
        due = [held.pop(name) for name in {*held.due(now), *early}]
        for one in sorted(due, key=lambda h: (h.due, h.manifest.task_id)):
            self._admit(one)

    def tensors(self, accepted: Accepted) -> Tensors:
        """The decoded update, from memory or read again."""
        if keys.is_stack(accepted.update):
            return self.stacks.tensors(accepted)
        if accepted.update.key in self.kept:
            return self.kept[accepted.update.key]
        return open_update(self.commits.blobs.get(accepted.update), self.codec)[0]

    def forget(self) -> None:
        """Free the memory of all decoded updates."""
        self.kept.clear()
        self.stacks.forget()
        self._forms.clear()
        self.used = 0

    def fail_task(self, task: OpenTask, at: float, reason: str, *, unreadable: bool = False) -> None:
        """Give up a task that a worker says cannot be done.

        unreadable: because of the data. Raises RunFailed if that ends the run.
        """
        self._finish(task)
        for client in task.clients:
            self._record_loss(task, client, at, reason)
        if unreadable:
            self._check_start(task, task.clients[0], reason)

    def _finish(self, task: OpenTask) -> None:
        """Mark a task as answered. Its uploads are deleted after the first commit that does not refer to them."""
        self.state.finish_task(task)
        self.state.garbage.mark(keys.task_uploads(self.commits.run, task))

    def _admit(self, held: Held) -> None:
        manifest, task, at = held.manifest, self.state.find(held.manifest), held.due
        if task is None:
            reason = "unknown or too old"
            self.state.journal.record("ignored", at, self.state.version, task=manifest.task_id, reason=reason)
            return
        self._finish(task)
        record_answered(self.state, task, manifest, at)
        results = {result.client: result for result in reversed(manifest.results)}  # the first of a client counts
        unexpected = sorted(set(results) - set(task.clients))[:MAX_UNEXPECTED_RESULTS]
        for client in (*task.clients, *unexpected):
            self._take_result(task, client, results.get(client), at)
        self._forms.clear()
        self._note_pace(task, manifest, results.get(task.clients[0]) if task.portion else None)
        broken = [r for client in task.clients if (r := results.get(client)) and r.failed and r.unreadable]
        if broken:
            self._check_start(task, broken[0].client, broken[0].failed)

    def _note_pace(self, task: OpenTask, manifest: Manifest, result: ClientResult | None) -> None:
        """A worker's own time leaves out the wait in its queue. A simulated latency takes its place."""
        if result and (accepted := self.state.accepted.get((task.task_id, result.client))):
            is_simulated = self.simulator.sets_times
            seconds = accepted.seconds if is_simulated else manifest.seconds
            keeps_earlier = self.plan.experiment.switches.tolerates_slow_tasks
            note_pace(self.state, task, result, seconds, is_simulated=is_simulated, keeps_earlier=keeps_earlier)

    def _take_result(self, task: OpenTask, client: str, result: ClientResult | None, at: float) -> None:
        """Record the result of one client. That of a client that was not asked can only be rejected."""
        if result is None:
            self._record_loss(task, client, at, "no result in the manifest")
        elif result.failed and client in task.clients:
            self._record_loss(task, client, at, result.failed)
        elif task.kind == "train":
            self._take_update(task, result, at)
        elif client in task.clients:
            self._take_evaluation(task, result, at)

    def _take_evaluation(self, task: OpenTask, result: ClientResult, at: float) -> None:
        run, by_test = self.commits.run, self.plan.experiment.may_lack_validation
        problem = unusable_personal_model(result, task, run) or unusable_own_model(result, task, run)
        problem = problem or _impossible_doubt(result, task, self.state.commit.descriptions, by_test=by_test)
        if problem := implausible(result) or problem:
            self._record_loss(task, result.client, at, problem)
            return
        self.state.journal.record("evaluated", at, task.base, result.client, **_scores(result))
        self.state.add_validation(task, result, self.plan.experiment.evaluate.score)
        if result.own_model:
            self.state.own_models[result.client] = result.own_model

    def _take_update(self, task: OpenTask, result: ClientResult, at: float) -> None:
        state, model = self.state, self.state.model.tensors.get(task.group, {})
        form, limit = self._expected(model, is_first=result.client not in task.private)
        checked = self._check(task, result, form)
        if not self.protected and not isinstance(checked, Rejected):
            problem = self.plan.method.implausible(checked, model)
            checked = Rejected(reason="implausible", detail=problem) if problem else checked
        facts: dict[str, object] = {"task": task.task_id, "base": task.base, "group": task.group}
        facts["bytes"] = min(self._update_bytes(task, result), limit)
        if isinstance(checked, Rejected):
            if result.client in task.clients:
                state.ledger.count((result.client,), rejected=1)
            facts |= {"reason": checked.reason, "detail": checked.detail}
            self.state.journal.record("rejected", at, state.version, result.client, **facts)
            return
        accepted, lag = state.accept(task, result, at), state.lag(task)
        if not task.stacked and self.used + size(checked) <= BUDGET:
            self.kept[accepted.update.key] = checked
            self.used += size(checked)
        facts |= {"weight": result.weight, "lag": lag, "metrics": result.metrics}
        if task.portion and result.steps:
            facts |= {"steps": result.steps, "share": task.portion.share}
        self.state.journal.record("late" if lag else "accepted", at, state.version, result.client, **facts)

    def _check(self, task: OpenTask, result: ClientResult, form: Tensors) -> Tensors | Rejected:
        """The decoded update, or why it does not count."""
        state, spec = self.state, self.plan.experiment.rounds
        if state.has_last_version():
            return Rejected(reason="run over", detail="the last version is committed")
        if (result.client, task.base, task.group) in state.seen:
            return Rejected(reason="counted", detail=f"{result.client} has counted for version {task.base}")
        if state.has_moved(task, result.client):
            return Rejected(reason="moved", detail=f"{result.client} is not in {task.group} any more")
        has_moments = state.begins_with_moments and task.base == state.first_version
        if has_moments and not state.is_first_round:
            return increments.HEAD_IS_FITTED
        if state.lag(task) > spec.max_staleness:
            return Rejected(reason="too stale", detail=f"lags more than {spec.max_staleness} versions")
        return self._read(task, result, form)

    def _read(self, task: OpenTask, result: ClientResult, form: Tensors) -> Tensors | Rejected:
        """The decoded update of a client that has answered in time, or why it does not count."""
        state, spec = self.state, self.plan.experiment.rounds
        if self.plan.method.traits.incremental and (rejected := increments.rejection(state, task, result)):
            return rejected
        run, blobs, codec = self.commits.run, self.commits.blobs, self.codec
        if self.protected:
            return self.protected.admit(result, task, form)
        max_norm = None if state.begins_with_moments and task.base == state.first_version else spec.max_norm
        if task.stacked:
            row = self._read_row(task, result, form)
            return row if isinstance(row, Rejected) else above_max_norm(row, max_norm) or row
        return admit(result, task, run, form=form, blobs=blobs, codec=codec, max_norm=max_norm)

    def _read_row(self, task: OpenTask, result: ClientResult, form: Tensors) -> Tensors | Rejected:
        if (refused := mismatch_with_task(result, task, self.commits.run)) or result.update is None:
            return refused or Rejected(reason="no update")
        return self.stacks.admit(result.update, result.client, task, form)

    def _expected(self, model: Tensors, *, is_first: bool) -> tuple[Tensors, int]:
        """The form of an update and its largest size. They are worked out once for all clients of a manifest."""
        if is_first not in self._forms:
            form = increments.update_form(self.plan.method, model, is_first=is_first)
            self._forms[is_first] = form, largest(self.protected.widened(form) if self.protected else form)
        return self._forms[is_first]

    def _update_bytes(self, task: OpenTask, result: ClientResult) -> int:
        """An update's size or share of a stack; 0 if its client may not write there."""
        blob, is_asked = result.update, result.client in task.clients
        if blob is None or not is_asked or not keys.is_upload(blob, self.commits.run, "updates", task, result.client):
            return 0
        return blob.size // len(task.clients) if task.stacked else blob.size

    def _record_loss(self, task: OpenTask, client: str, at: float, reason: str) -> None:
        if task.kind == "train":
            self.state.ledger.count((client,), lost=1)
            if reason.startswith(OVERDUE):
                self.state.ledger.give_up((client,))
        record_lost(self.state, task, at, reason, [client])

    def _check_start(self, task: OpenTask, client: str, reason: str) -> None:
        """End a run that cannot read its own data, or it would be mistaken for a run of all clients. Raises RunFailed.

        Everyone evaluates version 0, so every image is read for it. A site does not stop the others, and what breaks
        later costs only the updates of its client.
        """
        if task.base == 0 and task.site is None:
            raise RunFailed(f"run {self.commits.run}: {client}: {reason}", hint=unreadable_hint(self.plan.experiment))


def _scores(result: ClientResult) -> dict[str, object]:
    """The facts of an evaluation: its metrics, and what else the worker reports."""
    names = ("predictions", "zero_shot_predictions", "validation_predictions", "personal_predictions", "baselines")
    parts = {name: getattr(result, name) for name in (*names, "doubt", "margins")} | {"personal_model": result.private}
    compared = {"comparisons", "class_changes", "thresholds", "noisy_counts", "visitors", "recalls", "pooled_recalls"}
    metrics = {name: value for name, value in result.metrics.items() if name not in {*parts, *compared}}
    dumped = {name: part.model_dump(mode="json") for name, part in parts.items() if part}
    return metrics | dumped | result.model_dump(mode="json", include=compared)
