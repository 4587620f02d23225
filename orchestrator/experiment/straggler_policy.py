"""Says whether a run can keep a slow owner's latest model in every version (`rounds.keep_latest`)."""

from collections.abc import Sequence

from quorate.learning.method import Method
from quorate.learning.orchestrator_plugins import Aggregator
from quorate.learning.pipeline import Transform
from quorate.schemas.earlier_defaults import NEWEST_DEFAULTS
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.protection import why_all_wait


def against_latest_models(
    experiment: Experiment, method: Method, aggregator: Aggregator, transforms: Sequence[Transform]
) -> str:
    """Return why an owner's latest model cannot stand in for it; empty if it can."""
    rounds = experiment.rounds
    reasons = {
        "masks hide each owner's model": experiment.secure_aggregation and not experiment.has_running_sum,
        "with privacy, each update may count only once": experiment.privacy,
        f"method {experiment.method.name} does not simply average the owners' models": not method.averages_models,
        f"aggregator {experiment.aggregator.name} uses earlier updates in its own way": aggregator.recalls,
        "FedBuff and FedAsync have their own rules": rounds.refill == "at_arrival" or rounds.apply == "mix",
        "a transform mixes each update with earlier ones": any(transform.remembers for transform in transforms),
    }
    return next((reason for reason, holds in reasons.items() if holds), "")


def about_slow_sites(
    experiment: Experiment, method: Method, aggregator: Aggregator, transforms: Sequence[Transform]
) -> str:
    """Return what a slow site does to a run that makes all its sites count; empty if there is nothing to say."""
    rounds = experiment.rounds
    unmasked = experiment.model_copy(update={"secure_aggregation": None})
    other_reason = against_latest_models(unmasked, method, aggregator, transforms)
    waits = rounds.waits_for_slow_sites and method.traits.trains and not rounds.max_staleness
    upgrade = ""
    if waits and experiment.secure_aggregation and not (other_reason or experiment.has_running_sum):
        is_old = not experiment.has_defaults_of("0.31")
        key = f'defaults: "{NEWEST_DEFAULTS}"' if is_old else "secure_aggregation.running_sum: true"
        upgrade = f" In a new run with {key} and four or more sites, the others go on."
    if method.traits.trains and (why := why_all_wait(experiment.model_dump())):
        more = f" More sites would wait too, because {other_reason}." if waits and other_reason else upgrade
        return f"{why.capitalize()}.{more}"
    if rounds.keep_latest and rounds.floor >= rounds.in_flight > 1:
        return f"Each round waits for the slowest site, because rounds.floor is {rounds.floor}."
    if rounds.keep_latest and rounds.max_staleness:
        how_often = f"at least once in {rounds.max_staleness + 1} versions"
        return f"The others go on beside a slow site: it answers {how_often}, and its model stays in the mean."
    if not waits:
        return ""
    if reason := other_reason or against_latest_models(experiment, method, aggregator, transforms):
        return f"Each round waits for the slowest site, because {reason}.{upgrade}"
    cure = "a higher rounds.max_staleness" if rounds.keep_latest else "rounds.keep_latest: true"
    return f"Each round waits for the slowest site; with {cure} the others go on."
