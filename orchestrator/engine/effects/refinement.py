"""Refines merged models: for some versions a worker trains the merged model further, and the result is committed.

Meanwhile the round is closed, and updates that arrive for it are held for the next one. Other groups go on if the
method `ensembles`, and workers may refine their models at the same time. Whatever happens to a task, a version is
committed: with the refined model, or else with the merged one. But if no task has succeeded, the run fails at its last
version, which is then neither scored nor delivered.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Any

from quorate.compute.tensors import Tensors, pack, unpack
from quorate.learning.method import State
from quorate.orchestrator.engine.core.actions import CheckRefinement
from quorate.orchestrator.engine.core.facts import RefinementAnswered, RefinementBegun
from quorate.orchestrator.engine.core.owners import counted_updates, stand_ins
from quorate.orchestrator.engine.core.state import ATTEMPTS
from quorate.orchestrator.engine.effects.aggregation import Aggregation
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.engine.effects.update_checks import form_mismatch, largest
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import put_once
from quorate.schemas.base import canonical, digest
from quorate.schemas.causes import Cause, Reason
from quorate.schemas.decisions import Closed, Refined
from quorate.schemas.errors import AggregationError, BlobCorrupt, BlobMissing, CodecError
from quorate.schemas.messages import BlobRef, Manifest, Rejected
from quorate.schemas.run_records import Accepted, OpenTask, Refining

MODEL = "model"
"""The name of the merged model among the inputs of the task, and of the refined one among its outputs."""

NO_WORKER = "no worker of the pool has done it in time (start `quorate worker --pool`, or `quorate up --workers 1`)"


@dataclass(eq=False)
class Refinement:
    """The refinement tasks of one run, at most one per group.

    merged: the models of closed rounds by group, and the version in which each was merged.
    has_warned: of a task that has failed. has_succeeded: a task has succeeded.
    """

    context: Context
    aggregation: Aggregation
    merged: dict[str, tuple[int, State]] = field(default_factory=dict)
    has_warned: bool = False
    has_succeeded: bool = False

    def __post_init__(self) -> None:
        self.plan = self.context.plan
        self.state = self.context.state
        self.blobs = self.context.runtime.blobs

    def begin(self, closed: Closed, at: float) -> RefinementBegun:
        """Merge, and return the task for a worker. The same closing gives the same task. Raises BlobError."""
        group = closed.group
        counted = counted_updates(self.state, closed)
        replaced = self.aggregation.replaced(counted)
        members = [update for update in counted if update not in replaced] + stand_ins(self.state, counted)
        merged = self._merge(closed).tensors[group]
        task = OpenTask(
            task_id=f"v{closed.version}-merge-{digest(canonical(closed.counted))[:12]}",
            kind="merge",
            base=self.state.rounds[group].base,
            group=group,
            clients=(),
            asked_at=at,
            started_at=at if self.state.rules.is_instant else None,
            inputs=self._inputs(merged, group, members),
        )
        refining = Refining(
            group=group, counted=closed.counted, without=closed.without, task_id=task.task_id, merged=task.inputs[MODEL]
        )
        return RefinementBegun(task, refining)

    def answer(self, task: OpenTask, manifest: Manifest, at: float) -> RefinementAnswered:
        """Return the answer to an open task."""
        output = manifest.outputs.get(MODEL)
        is_granted = output is not None and keys.is_output(output, self.context.run, task)
        return RefinementAnswered(task, manifest, output if is_granted else None, at)

    def check(self, command: CheckRefinement) -> Iterator[Refined]:
        """Yield the decision on a task that is answered or given up."""
        refining = self.state.closing[command.group]
        refused = self._why_unusable(refining)
        yield Refined(
            version=self.state.version,
            group=refining.group,
            task_id=refining.task_id,
            model=None if refused else refining.output,
            refused=refused.cut_to(500) if refused else None,
        )

    def _why_unusable(self, refining: Refining) -> Reason | None:
        if not refining.output:
            return Cause.FAILED.reason(refining.reason) if refining.reason else Cause.GIVEN_UP.reason()
        model = self._read(refining.group, refining.output)
        return Reason.of(model.reason, model.reason, model.detail) if isinstance(model, Rejected) else None

    def finish(self, decision: Refined, at: float) -> tuple[Closed, State]:
        """Return the closed round and the model to commit. The objects of the task are then no longer needed."""
        context = self.context
        group = decision.group
        refining = self.state.closing[group]
        closed = Closed(version=self.state.version, group=group, counted=refining.counted, without=refining.without)
        result = self._merge(closed)
        refined = self._read(group, decision.model) if decision.model else None
        if refined is not None and not isinstance(refined, Rejected):
            result = replace(result, tensors={**result.tensors, group: refined})
        outputs = [keys.start(context.run, refining.task_id, attempt) for attempt in range(1, ATTEMPTS + 1)]
        answered = [refining.output.key] if refining.output else []  # a task that had to encode takes more attempts
        context.garbage.mark([*outputs, *answered, refining.merged.key])
        facts = {"group": group, "model": decision.model is not None, "reason": ""}
        facts |= decision.refused.facts if decision.refused else {}
        context.journal.record("refined", at, closed.version + 1, **facts)
        if decision.model is None and not self.has_warned:
            self.has_warned = True
            reason = f"a {self._task_name} has failed: {self._explained(facts)}"
            context.journal.record("warned", at, closed.version + 1, reason=reason)
        del self.merged[group]
        return closed, result

    def require_success(self) -> None:
        """Raise AggregationError if there were tasks, and all have failed."""
        if not self.has_succeeded and (tasks := self._ended()):
            self.has_succeeded = any(task["model"] for task in tasks)
            if not self.has_succeeded:
                raise AggregationError(f"every {self._task_name} has failed: {self._explained(tasks[-1])}")

    def warn_of_failures(self) -> None:
        """At the end of a run, say how many tasks have failed."""
        tasks = self._ended()
        if failed := sum(not task["model"] for task in tasks):
            self.context.warn(f"the {self._task_name} has failed in {failed:,} of {len(tasks):,} versions")

    def _ended(self) -> list[dict[str, Any]]:
        """What the journal says of each task."""
        if not any(map(self.plan.method.refines, range(1, self.state.version + 1))):
            return []
        return [event.facts for event in self.context.commits.journal() if event.event == "refined"]

    @property
    def _task_name(self) -> str:
        return "distillation" if self.plan.method.traits.needs_public else "refinement"

    @staticmethod
    def _explained(refined: dict[str, Any]) -> str:
        """Why a task has failed, by the facts of its event."""
        return NO_WORKER if refined.get("cause") == Cause.GIVEN_UP else str(refined["reason"])

    def _merge(self, closed: Closed) -> State:
        """The merged models of a closing. They are merged again if another group has made a version meanwhile."""
        version, merged = self.merged.get(closed.group, (-1, None))
        if merged is None or version != self.state.version:
            merged = self.aggregation.merge(counted_updates(self.state, closed))
            self.merged[closed.group] = self.state.version, merged
        return merged

    def _inputs(self, merged: Tensors, group: str, members: list[Accepted]) -> dict[str, BlobRef]:
        """The merged model, and the updates in it with the models that they began from.

        For a method that `ensembles` also, under `others/<group>/`, the last updates of clients in other groups.
        """
        data = pack(merged)
        stored = put_once(self.blobs, keys.merged_model(self.state.commit.run, digest(data)), data)
        inputs = {MODEL: stored, **self._updates(members)}
        if self.plan.method.traits.ensembles:
            latest = self.state.latest.values()
            for other in sorted({a.group for a in latest} - {group}):
                inputs |= self._updates([a for a in latest if a.group == other], f"others/{other}/")
        return inputs

    def _updates(self, updates: list[Accepted], prefix: str = "") -> dict[str, BlobRef]:
        bases = {f"{prefix}base/{a.base}": self.state.model_blobs[a.base][a.group] for a in updates}
        return bases | {f"{prefix}update/{a.base}/{a.client}": a.update for a in updates}

    def _read(self, group: str, output: BlobRef) -> Tensors | Rejected:
        """The refined model, or why it cannot replace the merged one."""
        model = self.context.model.tensors[group]
        if output.size > largest(model):
            return Rejected(reason="too large", detail=f"{output.size} bytes, at most {largest(model)}")
        try:
            refined = unpack(self.blobs.get(output))
        except (BlobMissing, BlobCorrupt, CodecError) as e:
            return Rejected(reason="unreadable", detail=e.message)
        return form_mismatch(refined, model) or refined
