"""What the rest of Quorate may ask the protection of a run. The defaults are those of a run without any."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.schemas.experiment import Experiment

if TYPE_CHECKING:
    from quorate.learning.method import Method
    from quorate.learning.orchestrator_plugins import Selector
    from quorate.protection.budget import Budget
    from quorate.protection.mechanism import Mechanism
    from quorate.protection.steps.masked_sum import KeyHolderLink
    from quorate.schemas.messages import Task
    from quorate.schemas.privacy import Enrolment, Instructions, SealedSeed


@dataclass(frozen=True)
class RoundLimits:
    """What a protection demands of the rounds. The engine's core knows nothing else of it."""

    fewest_at_start: int  # the owners that a run needs to begin
    may_end_anywhere: bool  # any version may be the last, so every evaluation must be complete
    may_restart: bool  # the training may start anew when a late site is ready
    scores_last_anew: bool  # a run that stops early evaluates its last version once more
    parties: frozenset[str] = frozenset()  # those besides the sites without which no version can be made
    counts_owner_once: bool = False  # a version has at most one update of each owner
    keeps_shares: bool = False  # an owner's latest update stays in a sum from which nobody can take it
    needs_all_moments: bool = False  # the opening rounds wait for every owner
    passes_over_slow: bool = False  # no grace period is spent on an owner that was late for the last version
    guards_rare_labels: bool = False  # a round stays open while too few of its owners record some label
    ranks_versions: bool = True  # scores may choose the best version
    lends_models: bool = True  # sites may score each other's own models


@dataclass(frozen=True)
class Protection(ABC):
    """What hides the owners' updates in the run of an experiment."""

    experiment: Experiment

    @classmethod
    @abstractmethod
    def applies(cls, experiment: Experiment) -> bool:
        """Whether the experiment asks for this protection."""

    @abstractmethod
    def mechanism(self, method: Method) -> Mechanism:
        """Return the owner's half and the coordinator's half for the updates of a method."""

    # --- the rounds

    @property
    def limits(self) -> RoundLimits:
        """What it demands of the rounds."""
        rounds = self.experiment.rounds
        evaluate = self.experiment.evaluate
        return RoundLimits(
            fewest_at_start=rounds.floor,
            may_end_anywhere=bool(evaluate.patience),
            may_restart=rounds.restart,
            scores_last_anew=not evaluate.patience,
        )

    def fewest_in_version(self, method: Method) -> int:
        """Return how many owners each version needs, even if fewer could be asked."""
        return 0

    @property
    def budget(self) -> Budget | None:
        """How much noise a run takes, and how often an owner may take part; None without noise. Raises ConfigError."""
        return None

    # --- the start

    def introduction(self, key_holder: KeyHolderLink) -> Instructions | None:
        """Return what sites are told before they describe their data. Raises SettingsError, StoreError."""
        return None

    def trial_seeds(self, task: Task, owners: Sequence[str], enrolment: Enrolment | None) -> tuple[SealedSeed, ...]:
        """Return what a site adds to its description, so that the run can find out whether its updates would count."""
        return ()

    def trial_refusal(self, seeds: tuple[SealedSeed, ...], run: str, key_holder: KeyHolderLink) -> str:
        """Return why the updates of the site with these `trial_seeds` would not count, if so. Raises StoreError."""
        return ""

    # --- the checks of an experiment

    def conflicts(self, method: Method, selector: Selector) -> Iterator[str]:
        """Yield a sentence, with its cure, on each setting under which the protection would not hold."""
        return iter(())

    def warnings(self, method: Method) -> Iterator[str]:
        """Yield a sentence, with its cure, on each setting under which it costs more than it must."""
        return iter(())
