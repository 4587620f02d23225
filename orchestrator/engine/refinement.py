"""Refines merged models: for some versions a worker trains the merged model further, and the result is committed.

Meanwhile the round is closed, and updates that arrive for it are held for the next one. Other groups go on if the
method `ensembles`, and workers may refine their models at the same time. Whatever happens to a task, a version is
committed: with the refined model, or else with the merged one. But if no task has succeeded, the run fails at its last
version, which is then neither scored nor delivered.
"""

from dataclasses import dataclass, field, replace
from typing import Any

from quorate.compute.tensors import Tensors, pack, unpack
from quorate.infra.object_store.blobs import BlobStore
from quorate.learning.method import State
from quorate.orchestrator.engine.aggregation import Aggregation
from quorate.orchestrator.engine.events import record_answered
from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.engine.task_state import ATTEMPTS
from quorate.orchestrator.engine.update_checks import form_mismatch, largest
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import Commits, put_once
from quorate.schemas.base import canonical, digest
from quorate.schemas.decisions import Closed, Refined
from quorate.schemas.errors import AggregationError, BlobCorrupt, BlobMissing, CodecError
from quorate.schemas.messages import BlobRef, Manifest, Rejected
from quorate.schemas.run_records import Accepted, OpenTask, Refining

MODEL = "model"
"""The name of the merged model among the inputs of the task, and of the refined one among its outputs."""

GIVEN_UP = "given up"
NO_WORKER = "no worker of the pool has done it in time (start `quorate worker --pool`, or `quorate up --workers 1`)"


@dataclass(eq=False)
class Refinement:
    """The refinement tasks of one run, at most one per group. instant: tasks run as soon as they are sent.

    merged: the models of closed rounds by group, and the version in which each was merged.
    has_warned: of a task that has failed. has_succeeded: a task has succeeded.
    """

    plan: Plan
    blobs: BlobStore
    state: RunState
    aggregation: Aggregation
    instant: bool
    merged: dict[str, tuple[int, State]] = field(default_factory=dict)
    has_warned: bool = False
    has_succeeded: bool = False

    def begin(self, closed: Closed, at: float) -> None:
        """Merge, and open the task, without sending it. The same closing gives the same task. Raises BlobError."""
        state, group = self.state, closed.group
        counted = state.counted_updates(closed)
        replaced = self.aggregation.replaced(counted)
        merged = self._merge(closed).tensors[group]
        task = OpenTask(
            task_id=f"v{closed.version}-merge-{digest(canonical(closed.counted))[:12]}", kind="merge",
            base=state.rounds[group].base, group=group, clients=(), asked_at=at,
            started_at=at if self.instant else None,
            inputs=self._inputs(merged, [a for a in counted if a not in replaced]),
        )  # fmt: skip
        state.open[task.task_id] = task
        state.begin_refinement(
            Refining(
                group=group, counted=closed.counted, without=closed.without, task_id=task.task_id,
                merged=task.inputs[MODEL],
            )
        )  # fmt: skip

    def receive(self, task: OpenTask, manifest: Manifest, at: float) -> None:
        """Handle the answer to an open task."""
        self.state.finish_task(task)
        record_answered(self.state, task, manifest, at)
        output = manifest.outputs.get(MODEL)
        if output is None or not keys.is_output(output, self.state.commit.run, task):
            self._note(task, reason="nothing under a key that was granted")
        else:
            self._note(task, output=output)

    def fail(self, task: OpenTask, message: str) -> None:
        """Give up an open task, because a worker says it cannot be done."""
        self.state.open.pop(task.task_id, None)
        self._note(task, reason=message)

    def decision(self) -> Refined | None:
        """What to decide, if a task is answered or given up; None until then."""
        answered = (refining for refining in self.state.closing.values() if refining.task_id not in self.state.open)
        if (refining := next(answered, None)) is None:
            return None
        found: Tensors | Rejected = Rejected(reason=refining.reason or GIVEN_UP)
        if refining.output:
            found = self._read(refining.group, refining.output)
        refused = ": ".join(filter(None, (found.reason, found.detail))) if isinstance(found, Rejected) else ""
        return Refined(
            version=self.state.version, group=refining.group, task_id=refining.task_id,
            model=None if isinstance(found, Rejected) else refining.output, refused=refused[:500],
        )  # fmt: skip

    def finish(self, decision: Refined, at: float) -> tuple[Closed, State]:
        """The closed round and the model to commit. The objects of the task are then no longer needed."""
        state, group, model = self.state, decision.group, decision.model
        refining = state.closing[group]
        closed = Closed(version=state.version, group=group, counted=refining.counted, without=refining.without)
        result, refined = self._merge(closed), self._read(group, model) if model else None
        if refined is not None and not isinstance(refined, Rejected):
            result = replace(result, tensors={**result.tensors, group: refined})
        state.open.pop(refining.task_id, None)
        state.expired.pop(refining.task_id, None)
        state.end_refinement(group, at)
        outputs = [keys.start(state.commit.run, refining.task_id, n) for n in range(1, ATTEMPTS + 1)]
        state.garbage.mark([*outputs, refining.merged.key])
        facts = {"group": group, "model": model is not None, "reason": decision.refused}
        self.state.journal.record("refined", at, closed.version + 1, **facts)
        if model is None and not self.has_warned:
            self.has_warned, reason = True, f"a {self._task_name} has failed: {self._explained(decision.refused)}"
            state.journal.record("warned", at, closed.version + 1, reason=reason)
        del self.merged[group]
        return closed, result

    def require_success(self, commits: Commits) -> None:
        """Raise AggregationError if there were tasks, and all have failed."""
        if not self.has_succeeded and (tasks := self._ended(commits)):
            self.has_succeeded = any(task["model"] for task in tasks)
            if not self.has_succeeded:
                raise AggregationError(f"every {self._task_name} has failed: {self._explained(tasks[-1]['reason'])}")

    def warn_of_failures(self, commits: Commits, at: float) -> None:
        """At the end of a run, say how many tasks have failed."""
        tasks = self._ended(commits)
        if failed := sum(not task["model"] for task in tasks):
            reason = f"the {self._task_name} has failed in {failed:,} of {len(tasks):,} versions"
            self.state.journal.record("warned", at, self.state.version, reason=reason)

    def _ended(self, commits: Commits) -> list[dict[str, Any]]:
        """What the journal says of each task."""
        if not any(map(self.plan.method.refines, range(1, self.state.version + 1))):
            return []
        return [event.facts for event in commits.journal() if event.event == "refined"]

    @property
    def _task_name(self) -> str:
        return "distillation" if self.plan.method.traits.needs_public else "refinement"

    @staticmethod
    def _explained(reason: str) -> str:
        return NO_WORKER if reason == GIVEN_UP else reason

    def _merge(self, closed: Closed) -> State:
        """The merged models of a closing. They are merged again if another group has made a version meanwhile."""
        version, merged = self.merged.get(closed.group, (-1, None))
        if merged is None or version != self.state.version:
            merged = self.aggregation.merge(self.state.counted_updates(closed))
            self.merged[closed.group] = self.state.version, merged
        return merged

    def _note(self, task: OpenTask, **changes: object) -> None:
        refining = self.state.closing[task.group]
        self.state.closing[task.group] = refining.model_copy(update=changes)

    def _inputs(self, merged: Tensors, counted: list[Accepted]) -> dict[str, BlobRef]:
        """The merged model, and the counted updates with the models that they began from.

        For a method that `ensembles` also, under `others/<group>/`, the last updates of clients in other groups.
        """
        data = pack(merged)
        stored = put_once(self.blobs, keys.merged_model(self.state.commit.run, digest(data)), data)
        inputs = {MODEL: stored, **self._updates(counted)}
        if self.plan.method.traits.ensembles:
            group, latest = counted[0].group, self.state.latest.values()
            for other in sorted({a.group for a in latest} - {group}):
                inputs |= self._updates([a for a in latest if a.group == other], f"others/{other}/")
        return inputs

    def _updates(self, updates: list[Accepted], prefix: str = "") -> dict[str, BlobRef]:
        bases = {f"{prefix}base/{a.base}": self.state.model_blobs[a.base][a.group] for a in updates}
        return bases | {f"{prefix}update/{a.base}/{a.client}": a.update for a in updates}

    def _read(self, group: str, output: BlobRef) -> Tensors | Rejected:
        """The refined model, or why it cannot replace the merged one."""
        model = self.state.model.tensors[group]
        if output.size > largest(model):
            return Rejected(reason="too large", detail=f"{output.size} bytes, at most {largest(model)}")
        try:
            found = unpack(self.blobs.get(output))
        except (BlobMissing, BlobCorrupt, CodecError) as e:
            return Rejected(reason="unreadable", detail=e.message)
        return form_mismatch(found, model) or found
