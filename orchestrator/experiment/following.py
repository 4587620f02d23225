"""Lets the keys that an experiment leaves unset follow its method and its aggregator.

A key changes where `compatibility` would refuse its value. Besides, an `incremental` method asks all clients, and
counts their updates however slow they are. Privacy per image or group may replace the method itself.
"""

from collections.abc import Callable
from math import ceil
from typing import Any

from quorate.infra import plugins
from quorate.learning.method import Traits
from quorate.learning.orchestrator_plugins import Aggregator
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.orchestrator.experiment.privacy_rules import MAX_IN_FLIGHT
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment, Rounds, with_default
from quorate.schemas.privacy import MAX_PARTICIPATIONS
from quorate.schemas.rounds import FLOOR, counts_for
from quorate.schemas.staleness import Constant

COUNTS = ("floor", "quorum", "in_flight")
"""Keys of `rounds`, of which none may be above the next."""

INCREMENTAL_STALENESS = 20
"""The default of `max_staleness` for a method to which a late update does no harm."""

LATEST_STALENESS = 3
"""Its default with `keep_latest`: a slow owner then answers once in four versions."""

IsChosen = Callable[[str], bool]
"""Whether the user has chosen the value at a dotted path for these plugins."""


def following_unit(experiment: Experiment) -> Experiment:
    """With privacy per image or group: a method that clips each, and a budget for all versions. Raises ConfigError."""
    privacy, method = experiment.privacy, experiment.method
    if privacy is None or not privacy.is_per_unit:
        return experiment
    if other := plugins.load(FAMILIES["method"], method).per_unit:
        if method.params:
            message = f"with privacy per {privacy.unit}, method {other} takes the place of {method.name}"
            raise ConfigError(message, hint="leave out method.params")
        method = Choice(name=other)
    privacy = with_default(privacy, "participations", min(max(1, experiment.rounds.versions), MAX_PARTICIPATIONS))
    return experiment.model_copy(update={"method": method, "privacy": privacy})


def can_use_all_labels(experiment: Experiment, traits: Traits) -> bool:
    """Whether the method can, and nothing else in the experiment needs the validation images."""
    spec, privacy = experiment.evaluate, experiment.privacy
    if spec.patience or spec.thresholds is True or spec.all_images or experiment.defaults == "0.3":
        return False
    return privacy.is_per_unit and traits.clips and not spec.error_rate if privacy else traits.cross_validates


def with_thresholds(experiment: Experiment) -> Experiment:
    """With `evaluate.thresholds: auto` where that is the default. At one half, a model finds almost no rare label."""
    spec = experiment.evaluate
    if not experiment.is_logistic_on_labels or experiment.privacy or spec.all_images or not spec.per_class:
        return experiment
    return experiment.model_copy(update={"evaluate": with_default(spec, "thresholds", "auto")})


def fitting_rounds(experiment: Experiment, traits: Traits, aggregator: Aggregator, is_chosen: IsChosen) -> Rounds:
    """The rounds, with the staleness and the numbers of clients that method and aggregator need."""
    rounds, changes = experiment.rounds, dict[str, Any]()
    if rounds.model_fields_set.isdisjoint(COUNTS):
        rounds = _with_fitting_counts(experiment, traits)
    elif rounds.waits_for_slow_sites and rounds.model_fields_set.intersection(COUNTS) == {"floor"}:
        fitted = _with_fitting_counts(experiment, traits)
        changes = {key: max(getattr(fitted, key), rounds.floor) for key in ("quorum", "in_flight")}
    if traits.fast_server_lr and rounds.tolerance is not None and experiment.model.inner_blocks:
        rounds = with_default(rounds, "server_lr", traits.fast_server_lr)
    if traits.incremental and "max_staleness" not in rounds.model_fields_set:
        changes["max_staleness"] = INCREMENTAL_STALENESS
    elif rounds.keep_latest and "max_staleness" not in rounds.model_fields_set:
        changes["max_staleness"] = LATEST_STALENESS
    elif rounds.waits_for_slow_sites and rounds.refill == "at_close" and "max_staleness" not in rounds.model_fields_set:
        changes["max_staleness"] = 0  # an average forgets an owner that it lacks, so each round waits for live ones
    discounts = traits.discounted and aggregator.discounts and not rounds.keep_latest
    if rounds.max_staleness and not discounts and not is_chosen("rounds.staleness"):
        changes["staleness"] = Constant(name="constant")
    too_low = [key for key in COUNTS if getattr(rounds, key) < aggregator.least]
    if not any(is_chosen(f"rounds.{key}") for key in too_low):
        changes |= dict.fromkeys(too_low, aggregator.least)
    if traits.pools:  # one client trains for all, however many owners the file counts
        changes |= dict.fromkeys(COUNTS, 1)
    return rounds.model_copy(update=changes)


def with_protected_quorum(experiment: Experiment) -> Experiment:
    """With masks or privacy, undo the lower quorum that `init` writes for two or three simulated owners.

    Privacy divides each sum by the quorum, so a lower one would enlarge the steps and the noise. A user who wants it
    anyway must pass `--set rounds.quorum=N`, because the same number in the file looks like that of `init`.
    """
    rounds = experiment.rounds
    written = rounds.model_dump(include=set(COUNTS), exclude_unset=True)
    is_from_init = rounds.waits_for_slow_sites and written == counts_for(rounds.in_flight)
    if not (is_from_init and experiment.data and experiment.is_protected):
        return experiment
    rounds = rounds.model_copy(update=counts_for(rounds.in_flight, spares_one=False))
    return experiment.model_copy(update={"rounds": rounds})


def fitting_codec(experiment: Experiment, traits: Traits, is_chosen: IsChosen, *, lossless: bool) -> Choice:
    """The experiment's codec, or `raw` if it would change numbers that must arrive exactly."""
    return experiment.codec if traits.lossy or lossless or is_chosen("codec") else Choice(name="raw")


def _with_fitting_counts(experiment: Experiment, traits: Traits) -> Rounds:
    """The rounds of an experiment that sets no counts.

    With secure aggregation and `min_updates`, the floor is at least 3 for `logistic`, and exactly 4 for methods that
    average, or all sites if there are fewer. With privacy, `min_updates` changes no count. A run that does not ask all
    sites keeps the defaults, but without protection its floor is half of the sites if there are fewer than 4.
    """
    rounds, sites = experiment.rounds, len(experiment.sites or ())
    spares_one = rounds.waits_for_slow_sites and not experiment.privacy
    if traits.incremental or traits.clips or (sites and spares_one):
        return rounds.model_copy(update=_asking_all(experiment, traits, spares_one=spares_one))
    if 0 < sites < rounds.floor and not experiment.is_protected:  # the round rule limits the quorum by itself
        return with_default(rounds, "floor", ceil(sites / 2))
    return rounds


def _asking_all(experiment: Experiment, traits: Traits, *, spares_one: bool) -> dict[str, int]:
    """The counts that ask all clients. If only the data tell their number, a round waits for all until its deadline."""
    least, clients = 3 if experiment.secure_aggregation else 1, _number_of_clients(experiment)
    if not clients:
        return {"in_flight": MAX_IN_FLIGHT, "quorum": MAX_IN_FLIGHT, "floor": least}
    counts = counts_for(clients, least, spares_one=spares_one)
    if experiment.secure_aggregation and not (traits.incremental or traits.clips):  # such a run may get more sites
        floor = min(clients, FLOOR)
        counts |= {"floor": floor, "quorum": max(floor, counts["quorum"])}
    return counts


def _number_of_clients(experiment: Experiment) -> int | None:
    """How many sites or simulated clients the experiment names; None if only the data can tell."""
    if experiment.data is None:
        return len(experiment.sites or ())
    partition = experiment.data.partition
    clients = partition.params.get("clients") if partition else None
    return clients if isinstance(clients, int) else None
