"""What all protections with noise share (differential privacy). Owners add all of it, and the coordinator none.

Where the coordinator adds the updates up, all have the same weight. Weights would change how much one owner can move
the sum, and the coordinator could choose them so that a sum shows a single update.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from math import sqrt
from typing import TYPE_CHECKING

from quorate.protection.base import Protection, Values
from quorate.protection.budget import Budget, another_run, composed, group_epsilon
from quorate.protection.demands import Account, Obstacles, Phrases, RoundLimits, RunFacts, as_sentence
from quorate.protection.mechanism import Coordinator, Job, Mechanism
from quorate.schemas.advice import Flag, advise
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError, Refused
from quorate.schemas.events import StartedEvent
from quorate.schemas.privacy import Guarantee, Instructions, Privacy, PrivacySpent, rounded_up, unit_word
from quorate.schemas.rounds import with_floor

if TYPE_CHECKING:
    from quorate.learning.method import Method
    from quorate.learning.orchestrator_plugins import Selector
    from quorate.schemas.experiment import Experiment

NEED_EXACT_NUMBERS = frozenset(
    {"evaluate.thresholds", "evaluate.test_share", "rounds.min_updates", "rounds.grace_s", "rounds.grace_factor"}
)
"""The keys whose tuned values do not hold with noise."""

TRACK_ERROR = "method.params.track_error"

_RUN_ALONE = 'Only the epsilon "in all" covers the earlier runs too. The other figures are of this run alone.'
_EARLIER_MODEL = (
    "Epsilon does not cover what the earlier model had learned, so this model has no guarantee as a whole: an earlier "
    "run had no privacy or another unit, or is not on record."
)


def privacy_of(experiment: Experiment) -> Privacy:
    """Return the key `privacy` of an experiment that has it."""
    assert experiment.privacy is not None
    return experiment.privacy


def epsilon_at_most(spent: PrivacySpent, norms: float) -> str:
    """Say what epsilon holds against a change that moves a sum by so many clipping norms."""
    return f"epsilon is at most {group_epsilon(spent, norms):g}"


def secret_parts(spent: PrivacySpent, floor: int) -> Iterator[str]:
    """Say what the guarantee assumes if `floor` owners make the noise together; nothing if that is not on record."""
    if floor > 1:
        yield f"That assumes that {floor} owners per sum keep their noise secret."
        yield f"Against one of them, which knows its own, {epsilon_at_most(spent, sqrt(floor / (floor - 1)))}."


class Noised(Protection):
    """A protection with noise."""

    spares_one_owner = False  # a sum of fewer owners has more noise for its size

    @property
    def plain_method(self) -> Choice:
        """A method and its private form have the same defaults, so either name gives the same run."""
        name = self.experiment.method_profile.private_form_of
        return Choice(name=name) if name else self.experiment.method

    def tuned(self, values: Values) -> Values:
        """The budget covers nothing that is chosen by scores or by the training error."""
        kept = {key: value for key, value in values.items() if key not in NEED_EXACT_NUMBERS}
        return kept | {TRACK_ERROR: False} if TRACK_ERROR in kept else kept

    def defaults(self, method: Method, best: Values) -> Values:
        """Scores get noise. There are no folds, so no data are too large for `use_all_labels`."""
        values = super().defaults(method, best) | {"evaluate.noisy_scores": True}
        if values.get("use_all_labels") is False:
            values["use_all_labels"] = "auto"
        return values

    def counts(self, method: Method, asked: int) -> dict[str, int]:
        """No site spends its budget alone."""
        counts = super().counts(method, asked)
        return with_floor(counts, max(counts["floor"], min(asked, 2)))

    def settled_defaults(self, method: Method) -> Values:
        """The budget covers no counts by class, so sites send none unless the experiment needs them."""
        needs_counts = self.experiment.evaluate.counts_validation or self.experiment.data
        return {} if needs_counts else {"evaluate.per_class": False}

    @property
    def limits(self) -> RoundLimits:
        """The budget may run out at any version. It covers no choice by scores, and pays for moments only once."""
        return replace(
            super().limits,
            may_end_anywhere=True,
            scores_last_anew=bool(self.experiment.evaluate.noisy_scores),
            counts_owner_once=True,
            needs_all_moments=True,
            ranks_versions=False,
            lends_models=False,
            opens_jointly=True,
        )

    def fewest_in_version(self, method: Method) -> int:
        """With fewer, the noise would outweigh the updates."""
        return self.experiment.rounds.floor

    @cached_property
    def budget(self) -> Budget:
        """That of the key `privacy`."""
        return Budget.of(privacy_of(self.experiment))

    def keeps_weights(self, method: Method) -> bool:
        """All noisy sums count alike."""
        return False

    @property
    def makes_folds(self) -> bool:
        """With `use_all_labels`, owners simply train on their validation images too."""
        return False

    @property
    def obstacles(self) -> Obstacles:
        """All that would use an update twice, or send exact numbers."""
        return Obstacles(
            restart="a private run cannot spend its budget twice",
            short_tasks="a private run keeps whole tasks",
            latest_models="with privacy, each update may count only once",
            error_rate="evaluate.error_rate needs counts that owners do not send with privacy",
            exact_moments="the privacy budget does not cover the exact moments of the features",
        )

    @property
    def phrases(self) -> Phrases:
        """They name the budget and its unit. Each run draws its own noise, and pays for it."""
        privacy = privacy_of(self.experiment)
        unit = unit_word(privacy.unit)
        label = f"epsilon {privacy.epsilon:g} per {unit}"
        return Phrases(
            labels=(label, "not for the earlier model") if self.experiment.start_from else (label,),
            parts=(f"privacy per {unit} (epsilon {privacy.epsilon:g})",),
            spends_again=" and spends its privacy budget again",
            chance="each private run draws new noise, so a difference between single runs may be chance",
        )

    def unused_keys(self, method: Method) -> Mapping[str, str]:
        """The bound of any masks."""
        return {"secure_aggregation.max_value": "privacy bounds the updates itself"}

    def conflicts(self, method: Method, selector: Selector) -> Iterator[str]:
        """A budget that allows no update, and all that would let more out than the noise covers."""
        from quorate.protection.conflicts import with_noise  # noqa: PLC0415

        try:
            _ = self.budget
        except ConfigError as error:
            yield str(error)
        yield from with_noise(self.experiment, method, selector)

    def warnings(self, method: Method) -> Iterator[str]:
        """Of a site that might spend its budget alone."""
        if len(self.experiment.sites or ()) > 1 == self.limits.fewest_at_start:
            cure = "to prevent it, set rounds.floor: 2"
            yield f"if the others stay away, one site spends its privacy budget alone ({cure})"

    def refusal(self, message: str, asked: Experiment, keys: Sequence[str], spent: PrivacySpent | None) -> ConfigError:
        """Add what the run has spent, and what another one would cost."""
        privacy = privacy_of(self.experiment)
        used = f"has spent {spent}" if spent else f"spends up to epsilon {privacy.epsilon:g}"
        cost = another_run(privacy, asked.privacy, spent, at_sites=bool(self.experiment.sites))
        hint = advise("with another {}, {}", Flag("name"), cost)
        return ConfigError(f"{message}: it {used}{self.why_fixed(asked, keys)}", hint=hint)

    def why_fixed(self, asked: Experiment, keys: Sequence[str]) -> str:
        """Return the end of a refusal, if it is the budget that forbids a change of these keys."""
        changes_budget = any(key.partition(".")[0] == "privacy" for key in keys)
        return ", and its budget and noise were set when it began" if changes_budget else ""

    # --- the report

    @property
    def budget_in_brackets(self) -> str:
        """The epsilon and delta of a `promise`, with a leading space."""
        privacy = privacy_of(self.experiment)
        return f" (epsilon {privacy.epsilon:g}, delta {privacy.delta:g})"

    def account(self, run: RunFacts) -> Account:
        """Say what the run has spent, what that guarantees, and whether it covers an earlier model."""
        whole = self._whole_at_site(run.started)
        has_whole = whole or (run.spent and run.spent.whole_epsilon)
        earlier_model = _RUN_ALONE if has_whole else _EARLIER_MODEL
        found = Account(
            simulation="This was a simulation.",
            effect=tuple(self._effect(run, whole)),
            earlier_model=(earlier_model,) if self.experiment.start_from else (),
        )
        if run.started.site:
            return replace(found, guarantee=(self._budget_at_site(),))
        return replace(found, guarantee=tuple(self._guarantee(run, run.spent))) if run.spent else found

    @abstractmethod
    def covered(self, spent: PrivacySpent) -> str:
        """Say what the noise hides, to follow "differential privacy for"."""

    def assumptions(self, spent: PrivacySpent) -> Iterator[str]:
        """Yield a sentence on each condition of the guarantee that only this kind has."""
        return iter(())

    def _whole_at_site(self, started: StartedEvent) -> Guarantee | None:
        """Return the guarantee with all earlier runs, by the budget. A site's copy does not know what was spent."""
        return composed(started.earlier_privacy, privacy_of(self.experiment))

    def _effect(self, run: RunFacts, whole: Guarantee | None) -> Iterator[str]:
        spent = f": {run.spent}" if run.spent else ""
        yield f"Added noise limits what the model reveals (differential privacy{spent})."
        if whole:
            yield f"With the earlier runs, the joint model has at most epsilon {rounded_up(whole.epsilon):g} in all."
        yield as_sentence(self.promise(run.started, with_budget=not run.spent))

    def _budget_at_site(self) -> str:
        privacy = privacy_of(self.experiment)
        return (
            f"The run has a budget of differential privacy per {unit_word(privacy.unit)}: epsilon {privacy.epsilon:g} "
            f"at delta {privacy.delta:g}. This covers the tensors. The coordinator's export has the details."
        )

    def _guarantee(self, run: RunFacts, spent: PrivacySpent) -> Iterator[str]:
        yield (
            f"The training has differential privacy for {self.covered(spent)}: {spent}, with the noise multiplier "
            f"{spent.noise_multiplier:.3g} in at most {spent.participations} rounds. That compares the run with one in "
            f"which the {unit_word(spent.unit)} contributes zeros. Against one with other images in its place, "
            f"{epsilon_at_most(spent, 2)}."
        )
        yield "This covers the tensors and any noisy counts, but no exact score or other figure, and no personal model."
        yield from self.assumptions(spent)
        for site, owners in run.owners_by_site.items():
            if owners > 1:
                together = epsilon_at_most(spent, owners)
                yield f"The site {site} takes part as {owners} owners. For all its images together, {together}."


class NoisyUpdates(Mechanism):
    """The halves of a protection with noise. A subclass says what is clipped, and where the noise goes."""

    @cached_property
    def budget(self) -> Budget:
        """The noise of the run, as the coordinator asks for it. An owner takes that of its task."""
        return Budget.of(privacy_of(self.experiment))

    @property
    def sharers(self) -> int:
        """How many owners' parts make the whole noise."""
        return 1

    def deviation(self, multiplier: float) -> float:
        """Return the standard deviation of one owner's part of the noise, for a sensitivity of 1."""
        return multiplier / sqrt(self.sharers)

    def check(self, job: Job) -> None:
        """Refuse a short task, because a repeated question must get the same answer."""
        if job.task.portion:
            raise Refused("a private run keeps whole tasks")

    def instructions(self, at: Coordinator) -> Instructions:
        """The noise, and the clipping norm."""
        return Instructions(clip=self.budget.spec.clip, noise_multiplier=self.budget.noise_multiplier)
