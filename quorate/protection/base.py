"""What the rest of Quorate may ask the protection of a run. The defaults are those of a run without any."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar, Literal

from quorate.protection.demands import Account, Obstacles, Phrases, Remark, RoundLimits, RunFacts
from quorate.schemas.advice import Flag
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError
from quorate.schemas.events import StartedEvent
from quorate.schemas.experiment import Experiment
from quorate.schemas.method_profile import profile_of
from quorate.schemas.rounds import counts_for

if TYPE_CHECKING:
    from quorate.learning.method import Method
    from quorate.learning.orchestrator_plugins import Selector
    from quorate.protection.budget import Budget
    from quorate.protection.mechanism import Mechanism
    from quorate.protection.steps.masked_sum import KeyHolderLink
    from quorate.schemas.messages import Description, Task
    from quorate.schemas.privacy import Enrolment, Instructions, PrivacySpent, SealedSeed

Values = dict[str, Any]
"""Values of an experiment, by their dotted keys."""

Opening = Literal["same owners", "moments"]
"""Why round 1 needs every owner: all later sums must have the same ones, or no later round takes their moments."""


@dataclass(frozen=True)
class Protection(ABC):
    """What hides the owners' updates in the run of an experiment."""

    experiment: Experiment
    lowest_default_floor: ClassVar[int] = 1
    spares_one_owner: ClassVar[bool] = True  # whether the default quorum of a few owners is less than all

    @classmethod
    @abstractmethod
    def applies(cls, experiment: Experiment) -> bool:
        """Whether the experiment asks for this protection."""

    @abstractmethod
    def mechanism(self, method: Method) -> Mechanism:
        """Return the owner's half and the coordinator's half for the updates of a method."""

    # --- the defaults, in the order in which an experiment gets them

    @property
    def plain_method(self) -> Choice:
        """The method whose best values the run takes."""
        return self.experiment.method

    def tuned(self, values: Values) -> Values:
        """Return what holds under this protection of values that were tuned on exact updates and scores."""
        return values

    def tuned_params(self, params: Mapping[str, Any]) -> dict[str, Any]:
        """Return those parameters of the method, by their bare names, whose tuned values hold under this protection."""
        return {name: value for name, value in params.items() if self.tuned({f"method.params.{name}": value})}

    def opening_defaults(self, method: Method, usual: Values) -> Values:
        """Return the defaults for a method that asks for an opening round. usual: those without a protection."""
        return self.tuned(usual)

    def defaults(self, method: Method, best: Values) -> Values:
        """Return the method's best values together with the protection's own."""
        return best | {"rounds.restart": True}  # resolution takes it back if it is needless

    def counts(self, method: Method, asked: int) -> dict[str, int]:
        """Return the default `in_flight`, `quorum` and `floor` for rounds that would ask so many owners."""
        counts = counts_for(asked, self.lowest_default_floor, spares_one=self.spares_one_owner)
        if profile_of(self.plain_method.name).is_one_shot and not self.experiment.sites:
            counts["quorum"] = asked
        return counts

    def floor_remarks(self, owners: int) -> Iterator[Remark]:
        """Yield what is wrong with the default floor for so many owners; 0 if their number is not known."""
        return iter(())

    def with_own_method(self) -> tuple[Experiment, str]:
        """Return the experiment with the method that really runs, and a note if that is another. Raises ConfigError."""
        return self.experiment, ""

    def settled_defaults(self, method: Method) -> Values:
        """Return the defaults that can only be chosen when the method and its parameters are certain."""
        return {}

    def staleness_defaults(self, method: Method) -> Values:
        """Return the defaults for late updates, when it is certain whether the run keeps the latest models."""
        return {}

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

    def opening(self, method: Method) -> Opening | None:
        """Return why round 1 needs every owner; None if it does not.

        Some later sums span their members' features, so one without an owner would isolate that owner's constants.
        """
        if self.limits.opens_jointly and (method.traits.once or self.experiment.model.standardise):
            return "same owners"
        return "moments" if method.traits.probes else None

    def members(self, sites: Collection[Description]) -> frozenset[str]:
        """Return the owners that every sum of a run with these sites must have; none if they may change."""
        return frozenset()

    def keeps_weights(self, method: Method) -> bool:
        """Whether the owners' weights reach the coordinator. Otherwise all owners count alike."""
        return True

    def sends_constants_once(self, method: Method) -> bool:
        """Whether what never changes at an owner may enter only the first sum."""
        return False

    @property
    def makes_folds(self) -> bool:
        """Whether the run cross-validates, or may do so with `use_all_labels: auto`."""
        return bool(self.experiment.use_all_labels)

    def sent_bytes(self, raw: int, *, is_wide: bool) -> int | None:
        """Return the size of an update of `raw` bytes in float32 as it travels; None if the codec decides.

        is_wide: it has numbers that need 64 bits as integers.
        """
        return None

    def fetched_bytes(self, sent: int) -> int:
        """Return how many bytes the coordinator must fetch to open updates of `sent` bytes each."""
        return 0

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

    @property
    def obstacles(self) -> Obstacles:
        """What it rules out, and why."""
        return Obstacles()

    @property
    def phrases(self) -> Phrases:
        """What it adds to messages."""
        return Phrases()

    def unused_keys(self, method: Method) -> Mapping[str, str]:
        """Return its own keys that have no effect with this method, each with the reason."""
        return {}

    def param_warnings(self, method: Method) -> Iterator[str]:
        """Yield a warning of each parameter of the method that it takes the effect from."""
        return iter(())

    def key_warnings(self) -> Iterator[str]:
        """Yield a warning of each other key that it takes the effect from."""
        return iter(())

    def conflicts(self, method: Method, selector: Selector) -> Iterator[str]:
        """Yield a sentence, with its cure, on each setting under which the protection would not hold."""
        return iter(())

    def warnings(self, method: Method) -> Iterator[str]:
        """Yield a sentence, with its cure, on each setting under which it costs more than it must."""
        return iter(())

    # --- the report

    def promise(self, started: StartedEvent, *, with_budget: bool = True) -> str:
        """Say in one line what is protected and what is not; empty if nothing is. with_budget: name the epsilon."""
        return ""

    def account(self, run: RunFacts) -> Account:
        """Return what a report says of it."""
        return Account()

    # --- a second run

    @property
    def derived_keys(self) -> Mapping[str, str]:
        """Its keys whose default follows from another key, each with that key."""
        return {}

    def refusal(self, message: str, asked: Experiment, keys: Sequence[str], spent: PrivacySpent | None) -> ConfigError:
        """Return the error for a run that cannot go on with an experiment that differs in these keys.

        message: says so. spent: by the run, if that is known.
        """
        return ConfigError(message, hint="choose another " + Flag("name"))

    def cost_of_repeating(self, spent: PrivacySpent | None) -> str:
        """Say what a second run of the experiment costs; empty unless its budget forbids more versions."""
        return ""
