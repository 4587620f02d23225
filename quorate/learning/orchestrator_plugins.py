"""Plugins that run in the orchestrator: aggregators, selectors, and the latency and presence of simulated clients.

Each class here says what a plugin of its family must have (the abstract methods) and what it may have, with defaults.
A plugin that does not inherit from its class gets the same defaults when it is loaded.
"""
# ruff: noqa: B027  a method that is not abstract is optional: by default it does nothing

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from random import Random
from typing import Any

from quorate.compute.tensors import Tensors, below
from quorate.schemas.experiment import Experiment
from quorate.schemas.run_records import Accepted

KEPT = "aggregator/"
"""Server tensors `aggregator/<group>/<name>` are what an aggregator keeps from version to version."""


def kept_by(server: Tensors, group: str) -> Tensors:
    """What the aggregator has kept for a group."""
    return below(f"{KEPT}{group}/", server)


class Fold(ABC):
    """Sums the updates of one variant and one version, one after the other, in owner order."""

    kept: Tensors = {}
    """What the fold of the variant's next version gets, once this one has its result."""

    def recall(self, client: str, update: Tensors) -> None:
        """Get an owner's last counted update, before a new one is added. Only if the aggregator `recalls`."""

    def hear(self, client: str, loss: float) -> None:
        """Get the mean loss of an owner's last epoch before its update is added, if it reports one and is not late."""

    @abstractmethod
    def add(self, client: str, update: Tensors, weight: float, discount: float) -> None:
        """Add one update. weight > 0; discount in (0, 1] for its staleness."""

    @abstractmethod
    def result(self) -> Tensors:
        """The combined update, float32: the step that the model takes at server_lr 1."""


class Aggregator(ABC):
    """Combines many updates into one step of the model."""

    least: int = 1
    """The fewest owners whose updates it can combine."""
    per_owner: bool = False
    """Whether only the newest update of each owner counts in a version."""
    needs_sums: bool = True
    """Whether it adds updates, which some methods do not allow."""
    discounts: bool = True
    """Whether late updates may be discounted. False if it corrects for staleness itself."""
    recalls: bool = False
    """Whether its folds get the last counted update of each owner (`Fold.recall`)."""
    uses_weights: bool = False
    """Whether an owner's influence grows with the weight of its update."""
    per_number: bool = False
    """Whether it drops the extreme values of each number, so that the zeros of sparse updates can win."""

    def votes_needed(self, updates: int) -> int:
        """How many of so many updates must share a change, or it may be dropped; 0 if every update has an effect."""
        return 0

    def meet(self, sizes: Mapping[str, int]) -> None:
        """Get the training owners with their numbers of images: at the start, and when owners join."""

    @abstractmethod
    def fold(self, kept: Tensors | None = None) -> Fold:
        """An empty fold for one variant and one version. kept: `Fold.kept` of the variant's last version."""


class Selector(ABC):
    """Chooses the owners that are asked to train."""

    in_rounds: bool = False
    """Whether it asks only some owners per round, which `refill: at_arrival` does not have."""
    observe: Callable[[Mapping[str, Tensors], Tensors], None] | None = None
    """A method `observe(updates, step)` gets, after each version, its updates by owner and the step of the model."""

    def meet(self, sizes: Mapping[str, int]) -> None:
        """Get the training owners with their numbers of images: at the start, and when owners join."""

    @abstractmethod
    def pick(self, free: Sequence[str], budget: int, random: Random) -> list[str]:
        """At most `budget` of the free owners, each once."""

    def learn(self, counted: Sequence[Accepted], silent: Mapping[str, float], asked: Mapping[str, int]) -> None:
        """Get, after each version: its updates, seconds waited for missing owners, how often each owner was asked."""

    def param_warnings(self, experiment: Experiment) -> Iterator[str]:
        """A sentence on each parameter that has no effect in this experiment. It begins with the parameter's name."""
        return iter(())

    def owner_count_warnings(self, owners: int, in_flight: int) -> Iterator[str]:
        """Whole sentences on what has no effect if so many owners train."""
        return iter(())

    def dump(self) -> dict[str, Any]:
        """Its state as JSON, which every version stores."""
        return {}

    def load(self, state: Mapping[str, Any]) -> None:
        """Restore a dumped state; it is empty at the start of a run."""


class Latency(ABC):
    """How long simulated owners take."""

    named: frozenset[str] = frozenset()
    """The owners that its parameters name: a name that no owner has is reported."""

    @abstractmethod
    def seconds(self, client: str, base: int, owner: Random, task: Random) -> float:
        """Seconds from asking to answer, for a task that starts from version `base`.

        owner: gives the same random numbers for all tasks of an owner. task: gives new ones for each.
        """


class Presence(ABC):
    """When simulated owners are there."""

    named: frozenset[str] = frozenset()
    """The owners that its parameters name: a name that no owner has is reported."""

    @abstractmethod
    def changes(self, client: str, random: Random) -> Iterator[float]:
        """When the owner comes, leaves, comes again, ...: rising seconds since the start of the run."""
