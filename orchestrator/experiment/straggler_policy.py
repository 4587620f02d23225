"""Names the reasons for which a round waits, and says which of them hold in every round (docs/rounds.md).

The policy follows from the experiment, and is never stored. `engine.core.stragglers` applies it to the open round.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum
from typing import TYPE_CHECKING, Self

from quorate.orchestrator.experiment.adjustments import first_reason
from quorate.protection.choice import protection_of
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.protection import why_all_wait
from quorate.schemas.rounds import Rounds

if TYPE_CHECKING:  # the engine's core imports this module, and must not import torch
    from quorate.learning.method import Method
    from quorate.learning.orchestrator_plugins import Aggregator
    from quorate.learning.pipeline import Transform


class Reason(Enum):
    """Why a round waits for an owner. `StragglerPolicy.explain` fills in the text."""

    # The round lacks its quorum.
    QUORUM = "the quorum needs every owner"
    TOO_FEW = "the version needs updates of more owners"
    MOMENTS = "only the opening takes the moments of the features"
    # A masked sum needs the owner.
    JOINT_START = "every masked sum of this run needs the same owners"
    WHOLE_SUM = "the masked sum needs a share of every owner"
    FIRST_SHARE = "the first share of a new owner needs the updates of {floor} others to hide it"
    # The run is at its end.
    END = "the run ends only when every live owner has had its say"


@dataclass(frozen=True)
class StragglerPolicy:
    """How a run treats an owner whose update is missing.

    reuses_shares: the latest models are kept in a masked running sum, from which no single one can be taken.
    sums_anew: each masked sum has only the updates of its own round.
    goes_on_at_once: a silent site is offline within seconds, and the run can hold for it, or for one that encodes.
    Otherwise a site may be silent for a deadline, and the last rounds wait for one that encodes.
    opening: why round 1 needs every owner, so that the run can only begin without one if it starts anew later.
    start_waits: the rounds do not begin without a site that is still encoding.
    was_synchronous: the run is a stored one whose rounds have waited for all owners, whatever its quorum.
    """

    rounds: Rounds
    reuses_shares: bool = False
    sums_anew: bool = False
    goes_on_at_once: bool = False
    opening: Reason | None = None
    start_waits: bool = True
    was_synchronous: bool = False

    @classmethod
    def of(cls, experiment: Experiment, method: Method) -> Self:
        """Return the policy of an experiment with this method."""
        rounds = experiment.rounds
        limits = protection_of(experiment).limits
        has_later_rounds = bool(experiment.sites) and method.traits.trains and rounds.versions > 1
        start_waits = not has_later_rounds or bool(_against_early_start(experiment, method))
        return cls(
            rounds,
            reuses_shares=limits.keeps_shares and rounds.keep_latest,
            sums_anew=limits.sums_anew,
            goes_on_at_once=has_later_rounds and rounds.max_staleness > 0 and not limits.may_end_anywhere,
            opening=_opening(experiment, method),
            start_waits=start_waits,
            was_synchronous="synchronous" in experiment.legacy,
        )

    @property
    def has_same_members(self) -> bool:
        """Whether every masked sum must have the owners of the first one."""
        return self.opening is Reason.JOINT_START

    def why_rounds_wait(self, owners: int) -> Reason | None:
        """Return why every round of so many owners waits for the slowest; None if the others go on."""
        if self.has_same_members:
            return Reason.JOINT_START
        if self.sums_anew or self.takes_turns(owners):
            return Reason.WHOLE_SUM
        return Reason.QUORUM if self.was_synchronous or self.rounds.is_synchronous(owners) else None

    def takes_turns(self, owners: int) -> bool:
        """Whether the running sum restarts in every round, because not all owners can be asked at once."""
        return self.reuses_shares and owners > self.rounds.in_flight

    def explain(self, reason: Enum) -> str:
        """Return a `Reason`, or that of a mode, as a clause that can follow "because"."""
        return str(reason.value).format(floor=self.rounds.floor)


def _opening(experiment: Experiment, method: Method) -> Reason | None:
    """Why round 1 needs every owner; None if it does not."""
    reasons = {"same owners": Reason.JOINT_START, "moments": Reason.MOMENTS, None: None}
    return reasons[protection_of(experiment).opening(method)]


def gains_by_restart(experiment: Experiment, policy: StragglerPolicy) -> bool:
    """Whether `rounds.restart` is for this method. FedCLIP lost about a point if it went on from its early model."""
    return bool(policy.opening) or experiment.method_profile.gains_by_restart


def _against_early_start(experiment: Experiment, method: Method) -> str:
    """Why the rounds cannot begin while a site is still encoding; empty if they can."""
    protection = protection_of(experiment)
    if protection.limits.may_restart:
        return ""
    if opening := _opening(experiment, method):
        return opening.value
    return protection.obstacles.early_start


def against_latest_models(
    experiment: Experiment, method: Method, aggregator: Aggregator, transforms: Sequence[Transform]
) -> str:
    """Return why an owner's latest model cannot stand in for it; empty if it can."""
    rounds = experiment.rounds
    reasons = {
        f"method {experiment.method.name} cannot count an owner's update again": not method.takes_stand_ins,
        f"aggregator {experiment.aggregator.name} uses earlier updates in its own way": aggregator.recalls,
        "FedBuff and FedAsync have their own rules": rounds.refill == "at_arrival" or rounds.apply == "mix",
        "a transform mixes each update with earlier ones": any(transform.remembers for transform in transforms),
    }
    return protection_of(experiment).obstacles.latest_models or first_reason(reasons)


def about_slow_sites(experiment: Experiment, method: Method) -> str:
    """Return what a slow site does to a run; empty if there is nothing to say."""
    if not method.traits.trains:
        return ""
    policy = StragglerPolicy.of(experiment, method)
    if reason := policy.why_rounds_wait(experiment.rounds.in_flight):
        return _about_waiting(experiment, method, policy, reason)
    return " ".join(filter(None, (_about_the_start(experiment, method), _about_going_on(experiment))))


def _about_the_start(experiment: Experiment, method: Method) -> str:
    """What a site that is still encoding does to the run; empty if it simply joins later."""
    protection = protection_of(experiment)
    if protection.limits.may_restart:
        return "If a site is late, the others get an early model. The training starts anew when it is ready."
    if not (experiment.sites and (reason := _against_early_start(experiment, method))):
        return ""
    cure = "" if protection.obstacles.restart else "; with rounds.restart: true, it does not"
    return f"The start waits for every site to encode, because {reason}{cure}."


def _about_going_on(experiment: Experiment) -> str:
    rounds = experiment.rounds
    if not (rounds.keep_latest and rounds.max_staleness):
        return ""
    cost = protection_of(experiment).phrases.missed_round
    return f"The others go on beside a slow site, whose latest model stays in the mean. {cost}".rstrip()


def _about_waiting(experiment: Experiment, method: Method, policy: StragglerPolicy, reason: Reason) -> str:
    because = policy.explain(reason)
    cure = _cure(experiment, method, reason)
    if not (why := why_all_wait(experiment.model_dump())):
        has_others = experiment.rounds.in_flight > 1
        return f"Each round waits for the slowest site, because {because}.{cure}" if has_others else ""
    if reason is Reason.JOINT_START or (reason is Reason.WHOLE_SUM and not cure):
        return f"{why.capitalize()}. More sites would wait too, because {because}."
    return f"{why.capitalize()}.{cure}"


def _cure(experiment: Experiment, method: Method, reason: Reason) -> str:
    """The sentences that follow the reason if a key would let the others go on; else empty."""
    if reason is Reason.JOINT_START:
        key = "model.standardise: false" if experiment.model.standardise else "method fedclip"
        return f" If a site dies, the run pauses until it returns. With {key}, the others go on."
    if reason is Reason.QUORUM or not method.averages_models:
        return ""
    return f" {protection_of(experiment).phrases.whole_sum_cure}".rstrip()
