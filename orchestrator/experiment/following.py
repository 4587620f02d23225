"""Lets the keys that an experiment leaves unset follow its method and its aggregator.

A key changes where `compatibility` would refuse its value. Besides, an `incremental` method asks all clients.
"""

from collections.abc import Callable
from math import ceil
from typing import Any

from quorate.schemas.base import Choice
from quorate.schemas.experiment import Experiment, Rounds
from quorate.schemas.staleness import Constant
from quorate.workers.method import Traits
from quorate.workers.orchestrator_plugins import Aggregator

COUNTS = ("floor", "quorum", "in_flight")
"""Keys of `rounds`, of which none may be above the next."""

IsChosen = Callable[[str], bool]
"""Whether the user has chosen the value at a dotted path for these plugins."""


def fitting_rounds(experiment: Experiment, traits: Traits, aggregator: Aggregator, is_chosen: IsChosen) -> Rounds:
    """The rounds, with the staleness and the numbers of clients that method and aggregator need."""
    rounds, changes = experiment.rounds, dict[str, Any]()
    is_counted = not rounds.model_fields_set.isdisjoint(COUNTS)
    if traits.incremental and not is_counted and (clients := _number_of_clients(experiment)):
        changes |= {"in_flight": clients, "quorum": ceil(0.75 * clients), "floor": ceil(clients / 2)}
    if rounds.max_staleness and not (traits.discounted and aggregator.discounts) and not is_chosen("rounds.staleness"):
        changes["staleness"] = Constant(name="constant")
    too_low = [key for key in COUNTS if getattr(rounds, key) < aggregator.least]
    if not any(is_chosen(f"rounds.{key}") for key in too_low):
        changes |= dict.fromkeys(too_low, aggregator.least)
    if traits.pools:  # one client trains for all, however many owners the file counts
        changes |= dict.fromkeys(COUNTS, 1)
    return rounds.model_copy(update=changes)


def fitting_codec(experiment: Experiment, traits: Traits, is_chosen: IsChosen, *, lossless: bool) -> Choice:
    """The experiment's codec, or `raw` if it would change numbers that must arrive exactly."""
    return experiment.codec if traits.lossy or lossless or is_chosen("codec") else Choice(name="raw")


def _number_of_clients(experiment: Experiment) -> int | None:
    """How many sites or simulated clients the experiment names; None if only the data can tell."""
    if experiment.data is None:
        return len(experiment.sites or ())
    partition = experiment.data.partition
    clients = partition.params.get("clients") if partition else None
    return clients if isinstance(clients, int) else None
