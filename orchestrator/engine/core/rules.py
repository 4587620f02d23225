"""What the core knows of a run's experiment and plugins. `effects.run_rules` takes it from the plan."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from random import Random
from typing import TYPE_CHECKING, Protocol

from quorate.orchestrator.experiment.straggler_policy import StragglerPolicy
from quorate.protection.choice import protection_of
from quorate.protection.demands import RoundLimits
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import BlobRef
from quorate.schemas.run_records import OpenTask

if TYPE_CHECKING:
    from quorate.orchestrator.engine.core.mode import Mode


class Selector(Protocol):
    """The part of a selector plugin that the core uses."""

    def pick(self, free: Sequence[str], budget: int, random: Random) -> list[str]:
        """Return at most `budget` of the free clients."""


class Simulation(Protocol):
    """The latencies, dropouts and absences that an experiment simulates. They follow from its seed."""

    scale: float

    def due(self, task: OpenTask, arrived: float) -> float:
        """Return when an answer may be admitted."""

    def drops(self, task: OpenTask) -> bool:
        """Whether the answer never arrives."""

    def away(self, clients: Collection[str], at: float) -> dict[str, float]:
        """Return the absent clients, and when each comes back."""


@dataclass(frozen=True)
class Rules:
    """What stays the same from version 0 to the end of a run."""

    run: str
    experiment: Experiment
    policy: StragglerPolicy
    selector: Selector
    simulation: Simulation
    modes: tuple[Mode, ...] = ()

    least: int = 1  # the fewest clients whose updates make a version
    max_updates: int | None = None  # how often a client may count within its privacy budget
    is_instant: bool = False  # the pool's tasks run in this process as soon as they are sent
    may_stack: bool = False  # the clients of one task may upload their updates as one blob
    earlier_models: Mapping[str, BlobRef] = field(default_factory=dict)  # of `start_from`, by `<input>/<group>`

    # What the method and the aggregator are like.
    trains: bool = True  # there are versions after version 0
    is_incremental: bool = False  # each update changes a running sum, so it must count exactly once
    begins_with_moments: bool = False  # the first rounds only take the moments of the features
    opening_rounds: int = 0  # of `model.standardise`; only a run with noisy steps has several
    preparing_rounds: int = 0  # they follow the opening, and their updates mean nothing to later rounds
    ensembles: bool = False  # other groups go on while a worker refines the model of one
    keeps_latest: bool = False  # the run needs each client's last counted update
    has_moving_averages: bool = False  # so a stand-in has a part in how far the model moves

    @cached_property
    def limits(self) -> RoundLimits:
        """What the run's protection demands of the rounds."""
        return protection_of(self.experiment).limits

    @property
    def moment_rounds(self) -> int:
        """How many rounds only take moments."""
        return max(1, self.opening_rounds) if self.begins_with_moments else 0

    def is_preparing(self, rounds_done: int) -> bool:
        """Whether the method's preparation still lasts after so many rounds."""
        return self.preparing_rounds > 0 and rounds_done < self.opening_rounds + self.preparing_rounds

    @property
    def sites(self) -> tuple[str, ...]:
        """The sites of the experiment. A simulation has none."""
        return self.experiment.sites or ()
