"""Says what replaces a missing update, and names the reasons for which a round waits (docs/rounds.md).

The policy follows from the experiment, and is never stored. `engine.core.stragglers` applies it to the open round.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum
from typing import TYPE_CHECKING, Literal, Self

from quorate.orchestrator.experiment.adjustments import first_reason
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.protection import why_all_wait
from quorate.schemas.rounds import Rounds

if TYPE_CHECKING:  # the engine's core imports this module, and must not import torch
    from quorate.learning.method import Method
    from quorate.learning.orchestrator_plugins import Aggregator
    from quorate.learning.pipeline import Transform

MASKS_HIDE_MODELS = "masks hide each owner's model"


class Reason(Enum):
    """Why a round waits for an owner. `StragglerPolicy.explain` fills in the text."""

    FLOOR = "rounds.floor is {floor}"
    TOO_FEW_OWNERS = "the version needs updates of more owners"
    JOINT_START = "every masked sum of this run needs the same owners"
    EXPOSED = "masks would hardly hide the first update of a late owner"
    MOMENTS = "only round 1 takes the moments of the features"
    BUDGET = "the others would spend their privacy budget before it has had a say"
    NEW_SUM = "the running sum starts with a share of every owner"
    TURNS = "owners take turns"
    NO_REUSE = "{against_reuse}"
    STALE = "the update would be too stale for the next version"
    MIN_UPDATES = "the remaining versions are needed for rounds.min_updates"
    HOLD = "the remaining versions are kept for an absent site"
    FIRST_SHARE = "the first share of a new owner needs the updates of {floor} others to hide it"
    CONVERGED = "the other owners have converged"
    MOST_IMAGES = "one site has most of the images"
    POOL = "the pool is still working through its tasks"
    NEW_SITE = "nothing replaces the first update of a new site"


@dataclass(frozen=True)
class StragglerPolicy:
    """How a run treats an owner whose update is missing.

    against_reuse: why an owner's latest model cannot replace its update; empty if it can.
    reuses_shares: the latest models are kept in a masked running sum, from which no single one can be taken.
    goes_on_at_once: a silent site is offline within seconds, and its place is kept for up to one deadline.
    Otherwise the rounds wait that deadline for it.
    opening: why round 1 needs every owner, so that the run can only begin without one if it starts anew later.
    why_start_waits: why the rounds do not begin without a site that is still encoding; None if they do.
    """

    rounds: Rounds
    against_reuse: str = ""
    reuses_shares: bool = False
    goes_on_at_once: bool = False
    opening: Reason | None = None
    why_start_waits: Reason | None = Reason.NEW_SITE

    @classmethod
    def of(
        cls, experiment: Experiment, method: Method, aggregator: Aggregator, transforms: Sequence[Transform]
    ) -> Self:
        """Return the policy of an experiment with these plugins."""
        rounds, plugins = experiment.rounds, (method, aggregator, transforms)
        unmasked = experiment.model_copy(update={"secure_aggregation": None})  # masks come last: they have a cure
        against_reuse = against_latest_models(unmasked, *plugins) or against_latest_models(experiment, *plugins)
        return cls(
            rounds,
            against_reuse="" if method.traits.incremental else against_reuse,  # its sums keep every owner's share
            reuses_shares=experiment.has_running_sum and rounds.keep_latest,
            goes_on_at_once=_goes_on_at_once(experiment, method),
            opening=_opening(experiment, method),
            why_start_waits=_why_start_waits(experiment, method),
        )

    @property
    def replacement(self) -> Literal["drop", "reuse", "nothing"]:
        """What replaces a missing update, for up to `rounds.max_staleness` versions.

        drop: the version is made without it, and it is aggregated when it arrives.
        reuse: the owner's latest model stays in the mean.
        nothing: the round waits for it.
        """
        if not self.rounds.max_staleness:
            return "nothing"
        return "reuse" if self.rounds.keep_latest else "drop"

    @property
    def has_same_members(self) -> bool:
        """Whether every masked sum must have the owners of the first one."""
        return self.opening is Reason.JOINT_START

    def why_rounds_wait(self, owners: int) -> Reason | None:
        """Return why every round of so many owners waits for the slowest; None if the others go on."""
        if self.has_same_members:
            return Reason.JOINT_START
        if self.replacement == "nothing" and self.against_reuse:
            return Reason.NO_REUSE
        if self.needs_all(min(owners, self.rounds.in_flight)):
            return Reason.FLOOR
        if self.replacement == "nothing":
            return Reason.STALE
        return Reason.TURNS if self.takes_turns(owners) else None

    def needs_all(self, owners: int) -> bool:
        """Whether the floor spares none of several owners."""
        return 1 < owners <= self.rounds.floor

    def takes_turns(self, owners: int) -> bool:
        """Whether the running sum restarts in every round, because not all owners can be asked at once."""
        return self.reuses_shares and owners > self.rounds.in_flight

    def explain(self, reason: Enum) -> str:
        """Return a `Reason`, or that of a mode, as a clause that can follow "because"."""
        return str(reason.value).format(floor=self.rounds.floor, against_reuse=self.against_reuse)


def _opening(experiment: Experiment, method: Method) -> Reason | None:
    """Some later sums span their members' features, so one without an owner would isolate that owner's constants."""
    if method.adds_own_noise(experiment):
        return None
    if experiment.is_protected and (method.traits.once or experiment.model.standardise):
        return Reason.JOINT_START
    return Reason.MOMENTS if method.traits.probes else None


def gains_by_restart(experiment: Experiment, policy: StragglerPolicy) -> bool:
    """Whether `rounds.restart` is for this method. FedCLIP lost about a point if it went on from its early model."""
    return bool(policy.opening) or experiment.method_profile.gains_by_restart


def _why_start_waits(experiment: Experiment, method: Method) -> Reason | None:
    """In a running sum, only the changes of the others' shares hide a late one. They are tiny after an early model."""
    if experiment.may_restart:
        return None
    if opening := _opening(experiment, method):
        return opening
    if experiment.has_only_noise:
        return Reason.BUDGET
    if not _goes_on_at_once(experiment, method):
        return Reason.NEW_SITE
    return Reason.EXPOSED if experiment.secure_aggregation else None


def _goes_on_at_once(experiment: Experiment, method: Method) -> bool:
    rounds, traits = experiment.rounds, method.traits
    has_later_rounds = traits.trains and rounds.versions > 1
    if not (experiment.sites and has_later_rounds):
        return False
    return rounds.max_staleness > 0 and not (experiment.may_end_anywhere or traits.groups)


def against_latest_models(
    experiment: Experiment, method: Method, aggregator: Aggregator, transforms: Sequence[Transform]
) -> str:
    """Return why an owner's latest model cannot stand in for it; empty if it can."""
    rounds = experiment.rounds
    reasons = {
        MASKS_HIDE_MODELS: experiment.secure_aggregation and not experiment.has_running_sum,
        "with privacy, each update may count only once": experiment.privacy and not experiment.has_only_noise,
        f"method {experiment.method.name} cannot count an owner's update again": not method.takes_stand_ins,
        f"aggregator {experiment.aggregator.name} uses earlier updates in its own way": aggregator.recalls,
        "FedBuff and FedAsync have their own rules": rounds.refill == "at_arrival" or rounds.apply == "mix",
        "a transform mixes each update with earlier ones": any(transform.remembers for transform in transforms),
    }
    return first_reason(reasons)


def about_slow_sites(
    experiment: Experiment, method: Method, aggregator: Aggregator, transforms: Sequence[Transform]
) -> str:
    """Return what a slow site does to a run that makes all its sites count; empty if there is nothing to say."""
    if not method.traits.trains:
        return ""
    policy = StragglerPolicy.of(experiment, method, aggregator, transforms)
    return " ".join(filter(None, (_about_the_start(experiment, policy), _about_rounds(experiment, method, policy))))


def _about_the_start(experiment: Experiment, policy: StragglerPolicy) -> str:
    """What a site that is still encoding does to the run; empty if the sentence about the rounds covers it."""
    if experiment.may_restart:
        return "If a site is late, the others get an early model. The training starts anew when it is ready."
    rounds, reason = experiment.rounds, policy.why_start_waits
    rounds_wait = policy.why_rounds_wait(rounds.in_flight) or rounds.quorum >= rounds.in_flight
    if reason in (None, Reason.NEW_SITE) or rounds_wait or not experiment.sites:
        return ""
    cure = "" if experiment.is_protected else "; with rounds.restart: true, it does not"
    return f"The start waits for every site to encode, because {policy.explain(reason)}{cure}."


def _about_rounds(experiment: Experiment, method: Method, policy: StragglerPolicy) -> str:
    rounds = experiment.rounds
    reason = policy.why_rounds_wait(rounds.in_flight)
    cure = _cure(experiment, method, policy, reason)
    if why := why_all_wait(experiment.model_dump()):
        if reason is Reason.JOINT_START or (reason is Reason.NO_REUSE and not cure):
            return f"{why.capitalize()}. More sites would wait too, because {policy.explain(reason)}."
        return f"{why.capitalize()}{cure}."
    if reason is Reason.JOINT_START or (reason and policy.replacement != "drop"):
        return f"Each round waits for the slowest site, because {policy.explain(reason)}{cure}."
    how_often = f"at least once in {rounds.max_staleness + 1} versions"
    if experiment.has_only_noise and rounds.quorum < rounds.in_flight:
        return f"After round 1, the others go on beside a slow site, which counts {how_often}."
    if not (policy.replacement == "reuse" and rounds.max_staleness):
        return ""
    cost = " If a site misses a masked sum, its updates can be estimated." if experiment.secure_aggregation else ""
    return f"The others go on beside a slow site: it answers {how_often}, and its model stays in the mean.{cost}"


def _cure(experiment: Experiment, method: Method, policy: StragglerPolicy, reason: Reason | None) -> str:
    """What follows the reason if a key would let the others go on; else empty."""
    if reason is Reason.JOINT_START:
        key = "model.standardise: false" if experiment.model.standardise else "method fedclip"
        return f". If a site dies, the run pauses until it returns. With {key}, the others go on"
    if reason is Reason.STALE:
        is_kept = policy.rounds.keep_latest or method.traits.incremental
        key = "a higher rounds.max_staleness" if is_kept else "rounds.keep_latest: true"
        return f"; with {key} the others go on"
    if reason is Reason.NO_REUSE and policy.against_reuse == MASKS_HIDE_MODELS:
        return ". In a new run with secure_aggregation.running_sum: true and four or more sites, the others go on"
    return ""
