"""Computes the next model from counted updates: which of them enter, with which weight, and how stale ones are applied.

Arithmetic only: decides neither when a round closes nor what it counts, and stores nothing.
"""

from collections.abc import Mapping
from contextlib import AbstractContextManager
from dataclasses import replace

from quorate.compute.tensors import Tensors, is_finite, keep_freed_memory
from quorate.infra.plugins import with_defaults
from quorate.learning.method import ONCE, State
from quorate.learning.orchestrator_plugins import KEPT, Fold
from quorate.learning.training import one_thread
from quorate.orchestrator.engine.core.owners import stand_ins
from quorate.orchestrator.engine.effects.admission import Admission
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.engine.effects.protected_rounds import ProtectedRounds
from quorate.schemas.errors import AggregationError
from quorate.schemas.run_records import Accepted


class Aggregation:
    """Runs the aggregator and the method's merge. It keeps the lease while a large merge runs."""

    def __init__(self, context: Context, admission: Admission, protected: ProtectedRounds | None = None) -> None:
        self.context = context
        self.plan = context.plan
        self.state = context.state
        self.spec = context.plan.experiment.rounds
        self.admission = admission
        self.protected = protected if protected and protected.sums else None
        keep_freed_memory()

    @one_thread()
    def merge(self, counted: list[Accepted]) -> State:
        """The next model from the counted updates, which are added in the order given. Raises AggregationError."""
        protected = self.protected
        version = self.state.version + 1
        with self._keeping_lease(counted):
            merged = protected.merge(counted, self.admission.tensors) if protected else self._fold(counted)
        if not all(is_finite(t) for tensors in merged.tensors.values() for t in tensors.values()):
            raise AggregationError(f"version {version} is not finite", hint="lower rounds.server_lr")
        if nowhere := sorted(set(merged.assignment.values()) - set(merged.tensors)):
            raise AggregationError(
                f"version {version} assigns owners to {nowhere[0]!r}, which is not one of its variants"
            )
        return merged

    @one_thread()
    def change(self, before: State, counted: list[Accepted]) -> float | None:
        """How far the merge of the counted updates has moved the model, if the method can tell."""
        with self._keeping_lease(counted):
            return self.plan.method.model_change(before, self.context.model)

    def _keeping_lease(self, counted: list[Accepted]) -> AbstractContextManager[None]:
        return self.context.lease.keep_alive(sum(a.update.size for a in counted))

    def _fold(self, counted: list[Accepted]) -> State:
        before = self.context.model
        folds: dict[str, Fold] = {}
        replaced = self.replaced(counted)
        for a in [*(a for a in counted if a not in replaced), *stand_ins(self.state, counted)]:
            lag = self.state.lag(a)
            if a.group not in folds:
                folds[a.group] = with_defaults(self.plan.method.fold(self.plan.aggregator, before, a.group), Fold)
            self._prepare(folds[a.group], a, lag)
            folds[a.group].add(a.client, self._step(a, lag), a.weight, self.spec.staleness.of(lag))
        folded: Mapping[str, Tensors] = {group: fold.result() for group, fold in folds.items()}
        return _with_kept(self.plan.method.merge(before, folded, self.spec.server_lr), before, folds)

    def replaced(self, counted: list[Accepted]) -> list[Accepted]:
        """The counted updates that get no weight because a newer one of the same client is counted too.

        counted: sorted by client and base. None are replaced where all updates of a client are added.
        """
        newest = {a.client: a for a in counted}
        only_newest = self.plan.aggregator.per_owner or self.spec.keep_latest
        return [a for a in counted if only_newest and newest[a.client] != a]

    def _prepare(self, fold: Fold, accepted: Accepted, lag: int) -> None:
        """Tell a fold the client's last counted update, if it is kept, and its loss if the new update is fresh."""
        if self.plan.aggregator.recalls and accepted.client in self.state.latest:
            fold.recall(accepted.client, self.admission.tensors(self.state.latest[accepted.client]))
        if not lag and accepted.loss is not None:
            fold.hear(accepted.client, accepted.loss)

    def _step(self, accepted: Accepted, lag: int) -> Tensors:
        """The update itself; with `apply: mix` (FedAsync) the difference of base + update from the current model.

        The latter also holds with `keep_latest` if the method `aggregates`, and for the tensors that are its `means`.
        """
        delta = self.admission.tensors(accepted)
        traits = self.plan.method.traits
        if self.state.rules.begins_with_moments and not self.state.is_first_round:  # a stand-in may be a first update
            delta = {k: t for k, t in delta.items() if not k.startswith(ONCE)}
        mixes_all = self.spec.apply == "mix" or (self.spec.keep_latest and traits.aggregates)
        mixed = [k for k in delta if mixes_all or k.startswith(traits.means)]
        if not mixed or not lag:
            return delta
        base = self.context.commits.get_model(self.state.model_blobs[accepted.base][accepted.group])
        current = self.context.model.tensors[accepted.group]
        weights = {k: self.plan.base_weight(k) for k in mixed if k in base}
        return delta | {k: delta[k] + weight * base[k] - weight * current[k] for k, weight in weights.items()}


def _with_kept(merged: State, before: State, folds: Mapping[str, Fold]) -> State:
    """The merged model with what the aggregator keeps: new tensors of these folds, old ones of other groups."""
    new = {f"{KEPT}{g}/{name}": t for g, fold in folds.items() for name, t in fold.kept.items()}
    old = {name: t for name, t in before.server.items() if name.startswith(KEPT)}
    return replace(merged, server={**merged.server, **old, **new}) if old or new else merged
