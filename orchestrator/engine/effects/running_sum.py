"""The weighted mean of the owners' latest models, in a run with masks (docs/reference/rounds.md).

An owner's model is a published version plus its update. So the server only needs the sum of the latest weighted
updates, the *shares*. An owner masks the difference between its new share and its previous one. Each version adds at
least `rounds.floor` such differences, and a slow owner's share stays where it is. `RunState.latest` lists the shares.

Nobody can take a single share out of the sum. To drop one, the sum restarts, and the others send whole shares again.

Owners divide their weights by a *unit*, so that shares are as large as updates. If the owners in the sum turn out to be
much smaller than that, their shares would be lost in the rounding. The sum then restarts with a new unit.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field
from statistics import fmean

import torch

from quorate.compute.tensors import Tensors, below
from quorate.learning.method import ONCE, added
from quorate.orchestrator.engine.core import owners
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.experiment.plan import Plan
from quorate.protection.masked import masks_of
from quorate.protection.steps.share import REPLACES, STAMP, stamp
from quorate.schemas.errors import MaskRefused
from quorate.schemas.messages import BlobRef, ClientResult, Description, Rejected
from quorate.schemas.privacy import LEVELS
from quorate.schemas.run_records import Accepted, OpenTask

SUM = "running_sum/"
UNIT = "weight_unit"
UNIT_SINCE = "weight_unit_since"
"""Server tensors: the prefix of the sum, the unit, and the first version with that unit, if it has changed."""

COARSE = 4
"""A unit is too coarse if it is so many times the mean weight in the sum."""

MOST_UNITS = 1000
"""The weights of all owners in units, with which their largest changes still fit into 32 bits."""

RESTARTED = Rejected(reason="sum restarted", detail="the running sum no longer holds the share that it replaces")
OLD_UNIT = Rejected(reason="sum restarted", detail="the running sum has another unit since this share was asked for")


def first_tensors(plan: Plan, descriptions: Collection[Description]) -> Tensors:
    """Return the server tensors of version 0 that set the scale of a running sum."""
    if not plan.protection.limits.keeps_shares:
        return {}
    weights = _announced_weights(plan, descriptions)
    return {UNIT: torch.tensor(max(fmean(weights), sum(weights) / MOST_UNITS))}


def _announced_weights(plan: Plan, descriptions: Iterable[Description]) -> list[float]:
    images = [split.train for site in descriptions for split in site.clients.values() if split.train]
    return [1.0 if plan.method.weights_owners_equally else count for count in images] or [1.0]


def warnings(plan: Plan, descriptions: Iterable[Description]) -> Iterator[str]:
    """Yield a warning if owners take turns at their sites, so that the sum restarts in every round."""
    policy = plan.straggler_policy
    training = sum(split.train > 0 for site in descriptions for split in site.clients.values())
    if plan.experiment.sites and policy.takes_turns(training):
        cure = f"set rounds.in_flight: {training}, and a quorum that can do without any one site"
        yield f"masked rounds wait for slow sites, because owners take turns ({cure})"


@dataclass(eq=False)
class RunningSum:
    """facts: of the last version, for the journal and the audit.

    coarseness: the unit of the last version, divided by the mean weight of its shares. shares: those that it has left.
    """

    context: Context
    read_model: Callable[[BlobRef], Tensors]
    facts: dict[str, object] = field(default_factory=dict)
    coarseness: float = 1.0
    shares: dict[str, Accepted] | None = None

    def __post_init__(self) -> None:
        self.plan = self.context.plan
        self.state = self.context.state
        self.step = masks_of(self.plan.experiment).max_value / LEVELS  # what a masked 1 stands for

    @property
    def unit(self) -> float:
        """The weight that counts as 1."""
        return float(self.context.model.server[UNIT])

    @property
    def unit_since(self) -> int:
        """The first version whose tasks have this unit."""
        return int(self.context.model.server.get(UNIT_SINCE, 0))

    def rejection(self, task: OpenTask, result: ClientResult) -> Rejected | None:
        """Return why the update would put the sum out of step with its owner, or None."""
        if self.state.private.get(result.client) != task.private.get(result.client):
            return Rejected(reason="counted", detail=f"another update of {result.client} has replaced its share")
        if result.private is None or result.weight < 1:
            return Rejected(reason="weight", detail="a share needs a weight of at least 1, and a private state")
        if task.base < self.unit_since:
            return OLD_UNIT
        return RESTARTED if result.metrics.get(REPLACES) and result.client not in self.state.latest else None

    def bound(self, counted: list[Accepted]) -> float:
        """Return how many times `max_value` the sum of these updates can reach."""
        return sum(max(1.0, 2 * update.weight / self.unit) for update in counted)

    def add(self, changes: Tensors, counted: list[Accepted]) -> tuple[Tensors, Tensors]:
        """Add the unmasked sum of these updates. Return the model's step, and the server tensors to keep.

        An owner that has lost its previous share cannot replace it. Both shares then count in this one version.
        Raises MaskRefused if the stamps are wrong.
        """
        state = self.state
        replacing = {update.client for update in counted if update.replaces}
        staying = [share for client, share in sorted(state.latest.items()) if client not in replacing]
        shares = [*counted, *staying]
        total = added(below(SUM, self.context.model.server), changes)
        stamps = round(float(total[STAMP]) / self.step)
        if stamps != sum(stamp(share.base) for share in shares):
            raise MaskRefused("one of the masked updates does not fit the running sum")
        self.coarseness = self.unit / fmean(share.weight for share in shares)
        restarts = self._should_restart(counted, staying)
        new_unit = self._new_unit(counted if restarts else shares)
        restarts = restarts or bool(new_unit)
        self.facts = {"stand_ins": [share.client for share in staying], "stamps": stamps, "restarts": restarts}
        self.shares = {} if restarts else {share.client: share for share in shares}
        kept = {} if restarts else {SUM + name: t for name, t in total.items() if not name.startswith(ONCE)}
        return self._towards_mean(total, shares), kept | new_unit

    def give_up(self) -> None:
        """Restart, because the owners have changed their shares by a sum that cannot be used."""
        self.shares = {}
        self.facts = {"restarts": True}

    def _new_unit(self, shares: list[Accepted]) -> Tensors:
        """The server tensors of another unit, if this one is too coarse for these owners, or too fine for any."""
        finest = sum(_announced_weights(self.plan, self.state.descriptions)) / MOST_UNITS
        unit = torch.tensor(max(fmean(share.weight for share in shares), finest))
        if 0.999 * finest <= self.unit <= COARSE * float(unit):  # the unit is stored in float32
            return {}
        return {UNIT: unit, UNIT_SINCE: torch.tensor(self.state.version + 1.0)}

    def _towards_mean(self, total: Tensors, shares: list[Accepted]) -> Tensors:
        state = self.state
        group = shares[0].group
        weight = sum(share.weight for share in shares)
        current = self.context.model.tensors[group]
        step = {name: t * (self.unit / weight) for name, t in total.items() if name != STAMP}
        earlier = {share.base for share in shares} - {state.version} if state.spec.keep_latest else set()
        for base in sorted(earlier):
            part = sum(share.weight for share in shares if share.base == base) / weight
            model = self.read_model(state.model_blobs[base][group])
            step = {k: t + part * self.plan.base_weight(k) * (model[k] - current[k]) for k, t in step.items()}
        return step

    def _should_restart(self, counted: list[Accepted], staying: list[Accepted]) -> bool:
        """Whether to drop all shares after this version. That of an absent owner stays while a slow owner works."""
        state = self.state
        others = {share.client for share in staying}
        takes_turns = state.rules.policy.takes_turns(len(owners.willing_clients(state)))
        if takes_turns or not state.spec.keep_latest or not others.isdisjoint(update.client for update in counted):
            return True
        return bool(others) and not owners.stand_ins(state, counted)
