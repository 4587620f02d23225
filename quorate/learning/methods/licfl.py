"""LICFL: finds cohorts of similar clients by their updates, each with its own model and server optimiser."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Literal

import structlog
import torch
from pydantic import Field, PositiveFloat, PositiveInt, model_validator

from quorate.compute.tensors import Tensors, below, flatten, prefixed
from quorate.infra.plugins import with_defaults
from quorate.learning.local import Fit
from quorate.learning.method import Collector, State, Traits
from quorate.learning.methods import _fedopt
from quorate.learning.methods._clustering import Basis, centres, cluster, limit_outliers, principal_components
from quorate.learning.methods._local import LocalTraining, Training
from quorate.learning.orchestrator_plugins import KEPT, Aggregator, Fold
from quorate.learning.setting import Setting
from quorate.learning.training import Conditioned, Recipe
from quorate.learning.unused_params import unused
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL, VISITORS
from quorate.schemas.method_profile import MethodProfile
from quorate.schemas.objective import OBJECTIVES

log = structlog.get_logger()

COHORT, MEMBER, LOSS = "cohort-{}", "member/", "loss/"
BASIS, CENTRES = "cohorting/basis", "cohorting/centres"
Rule = Literal["fedavg", "fedadagrad", "fedyogi", "fedadam", "adaptive"]
MIN_LOSS, MAX_LOSS = 1e-12, 1e12
"""Losses are clipped to this range, so that their logarithm is finite."""


class Licfl(LocalTraining):
    """Owners with similar updates share a model. Their cohorts are found once, in the updates of version 1.

    The updates are projected on their principal components and grouped by spectral clustering (Ng, Jordan, Weiss). Each
    cohort then averages on its own. Owners compute and send no more than in `fedavg`. An owner that is not part of
    version 1 joins later: its first update only decides its cohort. Held-out owners are evaluated with the mean of the
    cohorts' models. A few huge updates do not disturb the clustering; the aggregator limits their effect on a cohort.

    `rule: adaptive` is ALICFL, which chooses among four server rules in every round of a cohort. `selection:
    norm_drift` takes the rule that increases the norm of the model least. `selection: loss` tries each rule once, and
    then takes the one that lately reduced the members' training losses most, which owners report anyway.
    """

    when = (
        "A few unknown kinds of owners contradict each other, for example by naming the same things differently. Set "
        "`cohorts` if you know their number, and give version 1 enough images or `epochs`. Use `rule: fedadam` if "
        "owners take small steps, `fedavg` for large ones, and `adaptive` with `selection: loss` if unsure. Try "
        "`quorate run starter --set method=licfl`."
    )
    costs = (
        "Owners: no more than `fedavg`; one that joins late trains once only to find its cohort. Each version updates "
        "one cohort, so a round of all owners takes as many versions as there are cohorts. The orchestrator holds all "
        "updates of version 1 in memory, and two copies in float64. It keeps one model per cohort, and four more "
        "tensors of that size with any rule but `fedavg`."
    )
    sends = (
        "Up: as many bytes as `fedavg`; losses are part of every message. Down: only the model of the owner's cohort."
    )
    paper = "Amarlingam et al., Lightweight Industrial Cohorted Federated Learning, arXiv 2407.17999"
    deviations = (
        "owners do not train twice in round 1: a cohort's first model is the aggregate of its members' first updates",
        "the readable parts of the paper do not give the number of components, sigma and the number of cohorts; here "
        "they are 5, the standard deviation of the projected updates, and the largest gap between eigenvalues",
        "for the clustering alone, an update more than twice as far from the median of all updates as half of them is "
        "moved towards it; no update in Quorate's studies was that far away",
        "members are weighted as `aggregator` and `weight` say; the paper weights them equally",
        "beta2, tau and eta are those of Reddi et al., arXiv 2003.00295, from memory",
        "an owner that joins later, which the paper does not cover, gets the cohort with the nearest mean projection",
        "the paper's score was not readable: `norm_drift` follows a third party's interpretation, and chose the same "
        "rule in every round of Quorate's runs; `loss` is Quorate's own, and rates a rule by the training losses of "
        "the next round relative to those of the round before",
    )
    profile = MethodProfile(variants_param="cohorts", averages_for_visitors=True)
    traits = Traits(
        sees_each=True, stand_ins=True, groups=True, objectives=OBJECTIVES, standardised=True, noisy_steps=True
    )

    class Params(Training):
        """The adapter, how a client trains it, and how the server finds cohorts and updates their models.

        components: principal components of the projection. cohorts: the number of cohorts; null chooses by the largest
        gap between eigenvalues. most: the most cohorts that null chooses. rule: the server optimiser; `fedavg` uses
        rounds.server_lr in place of eta. eta: the server's step size. beta1, beta2: the decays of its moments. tau:
        added to its denominator. selection: how `rule: adaptive` chooses.
        """

        components: PositiveInt = 5
        cohorts: PositiveInt | None = None
        most: PositiveInt = 8
        rule: Rule = "fedavg"
        selection: Literal["norm_drift", "loss"] = "norm_drift"
        eta: PositiveFloat = 0.03
        beta1: float = Field(default=0.9, ge=0, lt=1)
        beta2: float = Field(default=0.99, ge=0, lt=1)
        tau: PositiveFloat = 1e-3

        @model_validator(mode="after")
        def _chooses(self) -> "Licfl.Params":
            if self.selection != "norm_drift" and self.rule != "adaptive":
                raise ValueError(f"selection: {self.selection} needs rule: adaptive, but the rule is {self.rule}")
            return self

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.params: Licfl.Params = params
        self.fedopt = _fedopt.FedOpt(params.eta, params.beta1, params.beta2, params.tau)
        if params.selection == "loss":
            self.rule_out_noise("chooses its rule by the owners' exact losses with `selection: loss`")

    def param_warnings(self, experiment: Experiment) -> Iterator[str]:
        """Of what the server's rule and a fixed number of cohorts do not use."""
        p = self.params
        if p.rule == "fedavg":
            yield from unused(p, "eta", "beta1", "beta2", "tau", because="rule is fedavg (set rule: fedadam)")
        if p.rule == "fedadagrad":
            yield from unused(p, "beta2", because="rule is fedadagrad (set rule: fedadam)")
        if p.cohorts:
            yield from unused(p, "most", because="cohorts fixes their number")
        if (p.cohorts or p.most) == 1:
            yield from unused(p, "components", because="there is only one cohort")

    def local(self, setting: Setting, group: str, incoming: Tensors) -> Fit:
        """The update that decides a client's cohort is not whitened, which would remove what tells clients apart."""
        fit = super().local(setting, group, incoming)
        if group != ALL or setting.experiment.unit_privacy or not isinstance(fit.recipe, Conditioned):
            return fit
        return replace(fit, recipe=Recipe.model_validate(fit.recipe.model_dump(exclude={"cautious"})))

    def fold(self, aggregator: Aggregator, state: State, group: str) -> Fold:
        """For a cohort the aggregator's fold; for `all` one that finds the cohorts, or later a newcomer's cohort."""
        if group == ALL:
            return NewcomerFold(state.server) if BASIS in state.server else ClusteringFold(aggregator, self.params)
        return FoldWithLosses(super().fold(aggregator, state, group))

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """Update each cohort that has a step by its rule, and give visitors the unweighted mean of the cohorts' models.

        The model of `all`, from which newcomers start, never changes, so that their updates compare with the first
        ones.
        """
        tensors, server, assignment = dict(state.tensors), dict(state.server), dict(state.assignment)
        for group, result in folded.items():
            assignment |= _members(result)
            server |= {name: t for name, t in result.items() if name in (BASIS, CENTRES) or name.startswith(KEPT)}
            for cohort, step in _steps(group, result).items():
                kept = {name: server.pop(f"{cohort}/{name}") for name in below(f"{cohort}/", server)}
                tensors[cohort], kept = self.updated(tensors.get(cohort, tensors[ALL]), step, kept, server_lr)
                log.info("cohort updated", cohort=cohort, chosen=_counts(kept))
                server |= prefixed(f"{cohort}/", kept)
        cohorts = [tensors[group] for group in sorted(tensors) if group not in (ALL, VISITORS)]
        tensors[VISITORS] = {k: torch.stack([m[k] for m in cohorts]).double().mean(0).float() for k in cohorts[0]}
        return State(tensors=tensors, server=server, assignment=assignment)

    def updated(self, model: Tensors, step: Tensors, kept: Tensors, server_lr: float) -> tuple[Tensors, Tensors]:
        """The next model of a cohort, and what its optimiser keeps (algorithm 3): m, v of every rule, scores, counts.

        Every round updates the moments of all rules, not only of the chosen one. step: with the losses of its members.
        """
        plain = {k: t + server_lr * step[k] for k, t in model.items()}
        if self.params.rule == "fedavg":
            return plain, {}
        moments = self.fedopt.moments({k: step[k] for k in model}, kept)
        candidates = [plain, *(self.fedopt.updated(model, moments, rule) for rule in _fedopt.RULES[1:])]
        losses = {k: t for k, t in step.items() if k.startswith(LOSS)}
        scores = (
            _fedopt.decreases(losses, kept) if self.params.selection == "loss" else _fedopt.drifts(model, candidates)
        )
        best = int(scores.argmin()) if self.params.rule == "adaptive" else _fedopt.RULES.index(self.params.rule)
        last = torch.eye(len(_fedopt.RULES))[best]
        counts = kept.get("chosen", torch.zeros(len(_fedopt.RULES))) + last
        return candidates[best], moments | losses | {"scores": scores.float(), "chosen": counts, "last": last}


class FoldWithLosses(Fold):
    """The aggregator's fold for one cohort, which also keeps the training losses of its members."""

    def __init__(self, fold: Fold) -> None:
        self.inner: Fold = with_defaults(fold, Fold)
        self.losses = Tensors()

    def add(self, client: str, update: Tensors, weight: float, discount: float) -> None:
        """Pass an update on to the aggregator's fold."""
        self.inner.add(client, update, weight, discount)

    def hear(self, client: str, loss: float) -> None:
        """Keep a member's loss."""
        self.losses[LOSS + client] = torch.tensor(min(max(loss, MIN_LOSS), MAX_LOSS))

    def result(self) -> Tensors:
        """The aggregator's result, and `loss/<client>` for each reported loss."""
        step = self.inner.result()
        self.kept = self.inner.kept
        return step | self.losses


class ClusteringFold(Fold):
    """Keeps all updates, and at the end finds the cohorts and folds the updates of each."""

    def __init__(self, aggregator: Aggregator, params: "Licfl.Params") -> None:
        self.aggregator, self.params = aggregator, params
        self.updates: dict[str, tuple[Tensors, float, float]] = {}
        self.losses: dict[str, float] = {}

    def add(self, client: str, update: Tensors, weight: float, discount: float) -> None:
        """Keep one update."""
        self.updates[client] = (update, weight, discount)

    def hear(self, client: str, loss: float) -> None:
        """Keep a client's loss."""
        self.losses[client] = loss

    def result(self) -> Tensors:
        """The cohorts, and for each the result of its fold.

        `member/<client>`: the number of its cohort, in the order of the cohorts' first members. `<cohort>/<name>`: the
        step and the losses. `aggregator/<cohort>/<name>`: what the aggregator keeps for the cohort's next fold.
        `cohorting/`: the basis of the projection, and the mean projection of each cohort.
        """
        rows = limit_outliers(torch.stack([flatten(update) for update, *_ in self.updates.values()]))
        basis, points = principal_components(rows, self.params.components)
        labels = cluster(points, self.params.cohorts, self.params.most)
        result = {MEMBER + client: torch.tensor(float(n)) for client, n in zip(self.updates, labels, strict=True)}
        result |= {BASIS: basis.packed(), CENTRES: centres(points, labels).float()}
        for n in range(max(labels) + 1):
            members = [client for client, label in zip(self.updates, labels, strict=True) if label == n]
            result |= self._folded(COHORT.format(n), members)
        return result

    def _folded(self, cohort: str, members: list[str]) -> Tensors:
        fold = FoldWithLosses(self.aggregator.fold())
        for client in members:
            fold.add(client, *self.updates[client])
            if client in self.losses:
                fold.hear(client, self.losses[client])
        return prefixed(f"{cohort}/", fold.result()) | prefixed(f"{KEPT}{cohort}/", fold.kept)


class NewcomerFold(Collector):
    """Finds the cohort of each newcomer: the one whose mean projection is nearest to that of its update."""

    def __init__(self, server: Tensors) -> None:
        super().__init__()
        self.basis, self.centres = Basis.unpacked(server[BASIS]), server[CENTRES]

    def add(self, client: str, update: Tensors, weight: float, discount: float) -> None:
        """Find the cohort, as `member/<client>`. The update has no other use, because it started from another model."""
        distances = (self.centres - self.basis.project(flatten(update))).norm(dim=1)
        self.found[MEMBER + client] = distances.argmin().float()


def _members(result: Tensors) -> dict[str, str]:
    return {client: COHORT.format(int(t)) for client, t in below(MEMBER, result).items()}


def _steps(group: str, result: Tensors) -> dict[str, Tensors]:
    """The step of each cohort in the result of a group's fold."""
    if group != ALL:
        return {group: result}
    cohorts = sorted(set(_members(result).values()))
    return {cohort: step for cohort in cohorts if (step := below(f"{cohort}/", result))}


def _counts(kept: Tensors) -> dict[str, int]:
    return {rule: int(n) for rule, n in zip(_fedopt.RULES, kept["chosen"], strict=True)} if "chosen" in kept else {}
