"""Checks the results in manifests, and keeps the decoded updates. It reads the object store, and sends nothing."""

from collections.abc import Iterator
from math import inf

from quorate.compute.tensors import Tensors, size
from quorate.learning.method import with_limits
from quorate.learning.pipeline import open_update
from quorate.orchestrator.engine.core import admission, facts
from quorate.orchestrator.engine.core.actions import Admit
from quorate.orchestrator.engine.core.facts import Fact
from quorate.orchestrator.engine.effects.comparisons import unusable_own_model
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.engine.effects.increments import update_form
from quorate.orchestrator.engine.effects.protected_rounds import ProtectedRounds
from quorate.orchestrator.engine.effects.stacks import Stacks
from quorate.orchestrator.engine.effects.update_checks import (
    _impossible_doubt,
    above_max_norm,
    admit,
    implausible,
    largest,
    mismatch_with_task,
    unusable_personal_model,
)
from quorate.orchestrator.experiment.preflight import unreadable_hint
from quorate.orchestrator.storage import keys
from quorate.protection.steps.share import REPLACES
from quorate.schemas.causes import Cause
from quorate.schemas.errors import RunFailed
from quorate.schemas.messages import ClientResult, Manifest, Rejected
from quorate.schemas.run_records import Accepted, OpenTask

BUDGET = 512 * 1024 * 1024
"""Bytes of decoded updates that stay in memory until they are aggregated; the rest are read again."""

MAX_UNEXPECTED_RESULTS = 8
"""Most results of one manifest that are recorded although the task did not ask their clients."""


class Admission:
    """kept: decoded updates by key, `used` bytes in all."""

    def __init__(self, context: Context, protected: ProtectedRounds | None = None) -> None:
        self.context = context
        self.plan = context.plan
        self.state = context.state
        self.blobs = context.commits.blobs
        self.protected = protected if protected and protected.sums else None
        self.codec = self.protected.codec if self.protected else context.plan.codec
        self.kept: dict[str, Tensors] = {}
        self.used = 0
        self.stacks = Stacks(self.blobs, self.codec)
        self._forms: dict[bool, tuple[Tensors, int]] = {}

    def receive(self, manifest: Manifest, at: float) -> facts.Arrived:
        """Return the arrival of a manifest. If its task is over, the uploads that it names are deleted."""
        run = self.context.run
        if manifest.run == run and self.state.find(manifest) is None and manifest.task_id not in self.state.held:
            attempt = (manifest.task_id, manifest.attempt)
            clients = [result.client for result in manifest.results]
            unused = [keys.upload(run, kind, *attempt, client) for client in clients for kind in keys.UPLOADS]
            stack = [keys.upload(run, "updates", *attempt, keys.STACK)] if len(clients) > 1 else []
            self.context.garbage.mark([*unused, *stack])
        return facts.Arrived(manifest, at)

    def admit(self, command: Admit) -> Iterator[Fact]:
        """Yield what becomes of each result in the manifests that are due, in the order of their due times."""
        state = self.state
        named = (
            name for name in command.task_ids if name in state.held and state.admissible_at(state.held[name]) < inf
        )
        due = [state.held[task_id] for task_id in {*state.held.due(command.at), *named}]
        for held in sorted(due, key=lambda held: (held.due, held.manifest.task_id)):
            task = state.find(held.manifest)
            yield facts.Released(held.manifest.task_id)
            if task:
                yield from self._check_manifest(task, held.manifest, held.due)

    def discard(self, task: OpenTask, words: str, *, is_unreadable: bool) -> None:
        """Forget a task that its worker cannot do. Raises RunFailed if unreadable data end the run."""
        self._mark_uploads(task)
        if is_unreadable:
            self._require_readable_data(task, task.clients[0], words)

    def tensors(self, accepted: Accepted) -> Tensors:
        """Return the decoded update, from memory or read again."""
        if keys.is_stack(accepted.update):
            return self.stacks.tensors(accepted)
        if accepted.update.key in self.kept:
            return self.kept[accepted.update.key]
        return open_update(self.blobs.get(accepted.update), self.codec)[0]

    def forget(self) -> None:
        """Free the memory of all decoded updates."""
        self.kept.clear()
        self.stacks.forget()
        self._forms.clear()
        self.used = 0

    def _mark_uploads(self, task: OpenTask) -> None:
        """They are deleted after the first commit that does not refer to them."""
        self.context.garbage.mark(keys.task_uploads(self.context.run, task))

    def _check_manifest(self, task: OpenTask, manifest: Manifest, at: float) -> Iterator[Fact]:
        self._mark_uploads(task)
        results = {result.client: result for result in reversed(manifest.results)}  # the first of a client counts
        unexpected = sorted(set(results) - set(task.clients))[:MAX_UNEXPECTED_RESULTS]
        for client in (*task.clients, *unexpected):
            if fact := self._check_result(task, client, results.get(client), at):
                yield fact
        self._forms.clear()
        if task.portion and (accepted := self.state.accepted.get((task.task_id, task.clients[0]))):
            is_simulated = self.context.simulator.sets_times  # a worker's own time leaves out the wait in its queue
            seconds = accepted.seconds if is_simulated else manifest.seconds
            yield facts.Timed(task, results[accepted.client], seconds, is_simulated)
        for result in filter(None, map(results.get, task.clients)):
            if result.failed and result.unreadable:
                self._require_readable_data(task, result.client, result.failed)

    def _check_result(self, task: OpenTask, client: str, result: ClientResult | None, at: float) -> Fact | None:
        """The result of a client that was not asked can only be rejected."""
        if result is None:
            return facts.ResultLost(task, client, Cause.NO_RESULT.reason(), at)
        if result.failed and client in task.clients:
            return facts.ResultLost(task, client, Cause.FAILED.reason(result.failed), at)
        if task.kind == "train":
            return self._check_update(task, result, at)
        return self._check_scores(task, result, at) if client in task.clients else None

    def _check_scores(self, task: OpenTask, result: ClientResult, at: float) -> Fact:
        run = self.context.run
        problem = (
            implausible(result)
            or unusable_personal_model(result, task, run)
            or unusable_own_model(result, task, run)
            or _impossible_doubt(
                result, task, self.state.descriptions, by_test=self.plan.experiment.may_lack_validation
            )
        )
        if problem:
            return facts.ResultLost(task, result.client, Cause.UNUSABLE_SCORES.reason(problem), at)
        return facts.Scored(task, result, scores_in(result), at)

    def _check_update(self, task: OpenTask, result: ClientResult, at: float) -> Fact:
        model = self.context.model.tensors.get(task.group, {})
        form, limit = self._expected(model, is_first=result.client not in task.private)
        update_bytes = min(self._update_bytes(task, result), limit)
        checked = admission.rejection(self.state, task, result) or self._read(task, result, form)
        if not (self.protected or isinstance(checked, Rejected)):
            problem = self.plan.method.implausible(checked, with_limits(self.context.model, task.group))
            checked = Rejected(reason="implausible", detail=problem) if problem else checked
        if isinstance(checked, Rejected):
            return facts.UpdateRejected(task, result.client, checked, update_bytes, at)
        if result.update and not task.stacked and self.used + size(checked) <= BUDGET:
            self.kept[result.update.key] = checked
            self.used += size(checked)
        return facts.UpdateAccepted(task, result, update_bytes, at, replaces=bool(result.metrics.get(REPLACES)))

    def _read(self, task: OpenTask, result: ClientResult, form: Tensors) -> Tensors | Rejected:
        """The decoded update of a client that has answered in time, or why it does not count."""
        if self.protected:
            return self.protected.admit(result, task, form)
        max_norm = None if admission.has_moments(self.state, task) else self.state.spec.max_norm
        if task.stacked:
            row = self._read_row(task, result, form)
            return row if isinstance(row, Rejected) else above_max_norm(row, max_norm) or row
        return admit(result, task, self.context.run, form=form, blobs=self.blobs, codec=self.codec, max_norm=max_norm)

    def _read_row(self, task: OpenTask, result: ClientResult, form: Tensors) -> Tensors | Rejected:
        if (refused := mismatch_with_task(result, task, self.context.run)) or result.update is None:
            return refused or Rejected(reason="no update")
        return self.stacks.admit(result.update, result.client, task, form)

    def _expected(self, model: Tensors, *, is_first: bool) -> tuple[Tensors, int]:
        """The form of an update and its largest size. They are worked out once for all clients of a manifest."""
        if is_first not in self._forms:
            form = update_form(self.plan.method, model, is_first=is_first)
            self._forms[is_first] = form, largest(form)
        return self._forms[is_first]

    def _update_bytes(self, task: OpenTask, result: ClientResult) -> int:
        """An update's size or share of a stack; 0 if its client may not write there."""
        blob = result.update
        if blob is None or result.client not in task.clients:
            return 0
        if not keys.is_upload(blob, self.context.run, "updates", task, result.client):
            return 0
        return blob.size // len(task.clients) if task.stacked else blob.size

    def _require_readable_data(self, task: OpenTask, client: str, reason: str) -> None:
        """End a run that cannot read its own data, or it would be mistaken for a run of all clients. Raises RunFailed.

        Everyone evaluates version 0, so every image is read for it. A site does not stop the others, and what breaks
        later costs only the updates of its client.
        """
        if task.base == 0 and task.site is None:
            raise RunFailed(f"{client}: {reason}", hint=unreadable_hint(self.plan.experiment))


def scores_in(result: ClientResult) -> dict[str, object]:
    """Return the facts of an evaluation: its metrics, and what else the worker reports."""
    names = ("predictions", "zero_shot_predictions", "validation_predictions", "personal_predictions", "baselines")
    parts = {name: getattr(result, name) for name in (*names, "doubt", "margins")} | {"personal_model": result.private}
    compared = {"comparisons", "class_changes", "thresholds", "noisy_counts", "visitors", "recalls", "pooled_recalls"}
    compared |= {"exchanges"}
    metrics = {name: value for name, value in result.metrics.items() if name not in {*parts, *compared}}
    dumped = {name: part.model_dump(mode="json") for name, part in parts.items() if part}
    return metrics | dumped | result.model_dump(mode="json", include=compared)
