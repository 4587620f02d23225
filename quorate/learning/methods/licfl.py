"""LICFL: finds cohorts of similar clients by their updates, each with its own model and server optimiser."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from statistics import mode
from typing import Literal

import structlog
import torch
from pydantic import Field, PositiveFloat, PositiveInt, model_validator

from quorate.compute.tensors import Tensors, below, flatten, omit, prefixed, unflatten
from quorate.infra.plugins import with_defaults
from quorate.learning.local import Fit
from quorate.learning.method import Collector, State, Traits
from quorate.learning.methods import _fedopt
from quorate.learning.methods._clustering import (
    NUMBERS,
    Basis,
    centres,
    cluster,
    limit_outliers,
    named,
    number_of,
    principal_components,
)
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
COHORTING = "cohorting/"
BASIS, CENTRES, FIRST, UNUSED = (COHORTING + name for name in ("basis", "centres", "first/", "unused/"))
"""Server tensors: the basis of the projection, and the mean projection of each cohort by its number. By client: its
first update, and the weight and discount of that until it has counted in a cohort."""
MOST_KEPT = 64
"""Every version stores the first updates. Those of more owners are dropped, and their cohorts then stay."""
Weighted = tuple[Tensors, float, float]
"""An update with its weight and its discount."""
Rule = Literal["fedavg", "fedadagrad", "fedyogi", "fedadam", "adaptive"]
MIN_LOSS, MAX_LOSS = 1e-12, 1e12
"""Losses are clipped to this range, so that their logarithm is finite."""


class Licfl(LocalTraining):
    """Owners with similar updates share a model. Their cohorts are found in their first updates.

    The updates are projected on their principal components and grouped by spectral clustering (Ng, Jordan, Weiss). Each
    cohort then averages on its own. Owners compute and send no more than in `fedavg`. When the first update of a slow
    or late owner arrives, the cohorts are found anew, as if it had come in time. Held-out owners, and those that never
    got a cohort, are evaluated with the mean of the cohorts' models. A few huge updates do not disturb the clustering;
    the aggregator limits their effect on a cohort.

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
        "Owners: no more than `fedavg`. Each version updates one cohort, so a round of all owners takes as many "
        "versions as there are cohorts. To find them, the orchestrator holds all first updates in memory, and two "
        "copies in float64. It keeps the first updates of up to 64 owners, one model per cohort, and four more "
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
        "the paper waits for all owners; here the cohorts are found among those that answer in time, and anew when "
        "another one does. Once more than 64 have one, a late owner gets the cohort with the nearest mean projection",
        "a cohort goes on without a slow member, whose latest model stays in its mean",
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
        """For a cohort the aggregator's fold; for `all` one that finds the cohorts, or only a newcomer's."""
        if group != ALL:
            return CohortFold(super().fold(aggregator, state, group), _unused_updates(state, group))
        can_cluster = all(FIRST + client in state.server for client in state.assignment)
        return ClusteringFold(aggregator, self.params, state) if can_cluster else NewcomerFold(state)

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """Update each cohort that has a step by its rule, and give visitors the unweighted mean of the cohorts' models.

        The model of `all`, from which newcomers start, never changes, so that their updates compare with the first
        ones.
        """
        state = _regrouped(state, folded.get(ALL, {}))
        tensors, server = dict(state.tensors), dict(state.server)
        for cohort, step in _steps(folded).items():
            kept = {name: server.pop(f"{cohort}/{name}") for name in below(f"{cohort}/", server)}
            tensors[cohort], kept = self.updated(tensors[cohort], step, kept, server_lr)
            log.info("cohort updated", cohort=cohort, chosen=_counts(kept))
            server |= prefixed(f"{cohort}/", kept)
            for client in _members_of(cohort, state.assignment):
                server.pop(UNUSED + client, None)
        cohorts = [tensors[group] for group in sorted(tensors) if group != ALL]
        tensors[VISITORS] = {k: torch.stack([m[k] for m in cohorts]).double().mean(0).float() for k in cohorts[0]}
        return State(tensors=tensors, server=server, assignment=state.assignment)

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


class CohortFold(Fold):
    """The aggregator's fold for one cohort, which also keeps the training losses of its members.

    unused: the first updates of newcomers. Each counts in this fold, unless its owner has sent a newer one.
    """

    def __init__(self, fold: Fold, unused: Mapping[str, Weighted]) -> None:
        self.inner: Fold = with_defaults(fold, Fold)
        self.unused = dict(unused)
        self.losses = Tensors()

    def add(self, client: str, update: Tensors, weight: float, discount: float) -> None:
        """Pass an update on to the aggregator's fold."""
        self.unused.pop(client, None)
        self.inner.add(client, update, weight, discount)

    def hear(self, client: str, loss: float) -> None:
        """Keep a member's loss."""
        self.losses[LOSS + client] = torch.tensor(min(max(loss, MIN_LOSS), MAX_LOSS))

    def result(self) -> Tensors:
        """The aggregator's result, and `loss/<client>` for each reported loss."""
        for client, first in self.unused.items():
            self.inner.add(client, *first)
        step = self.inner.result()
        self.kept = self.inner.kept
        return step | self.losses


class ClusteringFold(Fold):
    """Keeps the first updates of newcomers, and at the end finds the cohorts among them and all earlier owners."""

    def __init__(self, aggregator: Aggregator, params: "Licfl.Params", state: State) -> None:
        self.aggregator, self.params, self.state = aggregator, params, state
        self.updates: dict[str, Weighted] = {}
        self.losses: dict[str, float] = {}

    def add(self, client: str, update: Tensors, weight: float, discount: float) -> None:
        """Keep one update."""
        self.updates[client] = (update, weight, discount)

    def hear(self, client: str, loss: float) -> None:
        """Keep a client's loss."""
        self.losses[client] = loss

    def result(self) -> Tensors:
        """The cohorts, and for each one of newcomers alone the result of its fold.

        `member/<client>`: the number of its cohort. `<cohort>/<name>`: the step and the losses.
        `aggregator/<cohort>/<name>`: what the aggregator keeps for the cohort's next fold. `cohorting/`: see BASIS.
        """
        new = {client: flatten(update).float() for client, (update, *_) in self.updates.items()}
        cohorts, result = self._clustered(below(FIRST, self.state.server) | new)
        result |= prefixed(FIRST, new)
        result |= {UNUSED + client: torch.tensor(weighted[1:]) for client, weighted in self.updates.items()}
        result |= {MEMBER + client: torch.tensor(float(number_of(cohort))) for client, cohort in cohorts.items()}
        for cohort in set(cohorts.values()) - {cohorts[client] for client in self.state.assignment}:
            result |= self._folded(cohort, _members_of(cohort, cohorts))
        return result

    def _clustered(self, updates: Tensors) -> tuple[dict[str, str], Tensors]:
        """The cohort of each client, and tensors for the server. The order of the clients' arrival does not matter."""
        clients = sorted(updates)
        rows = limit_outliers(torch.stack([updates[client] for client in clients]))
        basis, points = principal_components(rows, self.params.components)
        labels = cluster(points, self.params.cohorts, self.params.most)
        cohorts, kept = named(dict(zip(clients, labels, strict=True)), self.state, COHORT)
        numbers = _numbers(cohorts)
        ranks = [numbers.index(number_of(cohort)) for cohort in cohorts.values()]
        return cohorts, kept | {BASIS: basis.packed(), CENTRES: centres(points, ranks).float()}

    def _folded(self, cohort: str, members: list[str]) -> Tensors:
        fold = CohortFold(self.aggregator.fold(), {})
        for client in members:
            fold.add(client, *self.updates[client])
            if client in self.losses:
                fold.hear(client, self.losses[client])
        return prefixed(f"{cohort}/", fold.result()) | prefixed(f"{KEPT}{cohort}/", fold.kept)


class NewcomerFold(Collector):
    """Finds the cohort of each newcomer: the one whose mean projection is nearest to that of its update."""

    def __init__(self, state: State) -> None:
        super().__init__()
        self.basis, self.centres = Basis.unpacked(state.server[BASIS]), state.server[CENTRES]
        self.numbers = _numbers(state.assignment)

    def add(self, client: str, update: Tensors, weight: float, discount: float) -> None:
        """Find the cohort, as `member/<client>`."""
        distances = (self.centres - self.basis.project(flatten(update))).norm(dim=1)
        self.found[MEMBER + client] = torch.tensor(float(self.numbers[int(distances.argmin())]))


def _regrouped(state: State, result: Tensors) -> State:
    """The state with the cohorts that a fold of `all` has found, and without the model for visitors."""
    assignment = {**state.assignment, **_members(result)}
    tensors = {ALL: state.tensors[ALL]}
    for cohort in sorted(set(assignment.values())):
        tensors[cohort] = state.tensors[cohort if cohort in state.tensors else _origin(state, cohort, assignment)]
    server = omit(state.server, *(f"{gone}/" for gone in state.tensors.keys() - tensors.keys()))
    server |= {name: t for name, t in result.items() if name.startswith((COHORTING, NUMBERS, KEPT))}
    return State(tensors, omit(server, FIRST, UNUSED) if len(assignment) > MOST_KEPT else server, assignment)


def _origin(state: State, cohort: str, assignment: Mapping[str, str]) -> str:
    """The variant whose model a new cohort starts from: where most of its members have trained, or else `all`."""
    earlier = [state.assignment[client] for client in _members_of(cohort, assignment) if client in state.assignment]
    return mode(earlier or [ALL])


def _unused_updates(state: State, cohort: str) -> dict[str, Weighted]:
    """The first updates that the cohort lacks, as steps from its present model to those of their owners."""
    unused = below(UNUSED, state.server)
    first, present = state.tensors[ALL], state.tensors[cohort]
    updates = {}
    for client in sorted(unused.keys() & set(_members_of(cohort, state.assignment))):
        step = flatten(first) + state.server[FIRST + client] - flatten(present)
        weight, discount = unused[client].tolist()
        updates[client] = (unflatten(step.float(), present), weight, discount)
    return updates


def _members(result: Tensors) -> dict[str, str]:
    return {client: COHORT.format(int(t)) for client, t in below(MEMBER, result).items()}


def _members_of(cohort: str, assignment: Mapping[str, str]) -> list[str]:
    return sorted(client for client, own in assignment.items() if own == cohort)


def _numbers(assignment: Mapping[str, str]) -> list[int]:
    return sorted(map(number_of, set(assignment.values())))


def _steps(folded: Mapping[str, Tensors]) -> dict[str, Tensors]:
    """The step of each cohort that has one in the results of the folds."""
    found = folded.get(ALL, {})
    first = {cohort: below(f"{cohort}/", found) for cohort in sorted(set(_members(found).values()))}
    return {cohort: step for cohort, step in (first | dict(folded)).items() if step and cohort != ALL}


def _counts(kept: Tensors) -> dict[str, int]:
    return {rule: int(n) for rule, n in zip(_fedopt.RULES, kept["chosen"], strict=True)} if "chosen" in kept else {}
