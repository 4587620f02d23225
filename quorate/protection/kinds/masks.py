"""Masks without noise: `secure_aggregation` without `privacy`, as sites at the level `masks` demand.

An update leaves as masked integers, beside its seed, sealed for the key holder. Its weight is 1; in a running sum it
may be the owner's number of training images. The method's metrics stay behind. The coordinator reads only sums of
`rounds.floor` or more updates, if the key holder is another party; only an enrolled site checks that. The sums are
exact, and may include moments and test images. One can show whether an image was used, and a comparison of sums can
single an owner out.

Each owner's classes, exact numbers of images and scores leave unmasked, by default with confusion matrices. Without a
`min_count`, histograms leave too, which can show one test image's score. A site at the level `masks` withholds scores
with small counts, refuses a run if an owner has too few images, and demands the same owners in every sum.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import astuple, replace
from functools import partial
from math import sqrt
from typing import TYPE_CHECKING

from quorate.protection import steps
from quorate.protection.demands import Account, RunFacts, as_sentence
from quorate.protection.masked import BoundedSums, Masked, masks_of
from quorate.protection.mechanism import Arrivals, Coordinator, Job, Mechanism, Opened, Outgoing, Protected
from quorate.schemas.base import canonical, digest
from quorate.schemas.events import COARSE_NUMBERS, StartedEvent
from quorate.schemas.privacy import LEVELS, SPLIT_NUMBERS, Enrolment, SealedSeed, Terms
from quorate.schemas.splits import FOLDS_ISOLATE

if TYPE_CHECKING:
    from quorate.compute.tensors import Tensors
    from quorate.learning.method import Method, State
    from quorate.protection.base import Values
    from quorate.protection.demands import Obstacles, Phrases
    from quorate.protection.steps.masks import Summand
    from quorate.protection.steps.share import Share
    from quorate.protection.steps.wide import WideScale
    from quorate.schemas.experiment import Experiment
    from quorate.schemas.messages import Task

MAX_ROUNDING = 0.1
"""The rounding error, as a share of the step, above which a run warns."""

_ONLY_MASKS = (
    "The owners' numbers were encrypted, so the coordinator could read only their total. That can still show whether "
    "an image was used, and its label."
)
_COMPARISON = (
    "Comparing totals, such as those of runs with and without an owner, can reveal that owner's numbers. Scores were "
    "not encrypted."
)


class Masks(Masked):
    """The coordinator reads only exact sums of several owners."""

    @classmethod
    def applies(cls, experiment: Experiment) -> bool:
        """With masks, and no `privacy`."""
        return bool(experiment.secure_aggregation and not experiment.privacy)

    def mechanism(self, method: Method) -> Mechanism:
        """The same for every method."""
        return ExactSums(self.experiment, method)

    def trial_seeds(self, task: Task, owners: Sequence[str], enrolment: Enrolment | None) -> tuple[SealedSeed, ...]:
        """None, because a first update that is refused costs no budget."""
        return ()

    def defaults(self, method: Method, best: Values) -> Values:
        """A mean of models is kept as a running sum."""
        running_sum = {"secure_aggregation.running_sum": True} if method.averages_models else {}
        return super().defaults(method, best) | running_sum

    @property
    def obstacles(self) -> Obstacles:
        """Also folds."""
        return replace(super().obstacles, folds=FOLDS_ISOLATE)

    @property
    def phrases(self) -> Phrases:
        """With a running sum, the owners keep their weights, and the others can go on beside a slow site."""
        if masks_of(self.experiment).running_sum:
            cure = "With rounds.keep_latest: true and a higher rounds.max_staleness, the others go on."
            return replace(super().phrases, whole_sum_cure=cure)
        cure = "In a new run with secure_aggregation.running_sum: true and four or more sites, the others go on."
        weights = "This run gives every update the same weight, whatever its number of images."
        return replace(super().phrases, whole_sum_cure=cure, equal_weights=weights)

    def promise(self, started: StartedEvent, *, with_budget: bool = True) -> str:
        """Say what the sums still show."""
        shown = _flaw(started) or "sums can show if an image was used"
        return f"updates are masked, but scores are not, and {shown}"

    def account(self, run: RunFacts) -> Account:
        """The sums are exact, so a comparison can expose an owner. A run with a flaw names that instead."""
        newcomers = "The earlier run lacked {sites}, which a comparison of the two runs' sums can expose."
        found = replace(super().account(run), newcomers=newcomers)
        if _flaw(run.started):
            return replace(found, effect=(as_sentence(self.promise(run.started)),))
        return replace(found, effect=(_ONLY_MASKS,), details=(_COMPARISON,))


def _flaw(started: StartedEvent) -> str:
    """Say how the sums of a stored run show more than a total; empty if they do not."""
    if started.has_split_numbers:
        return f"this run {SPLIT_NUMBERS}"
    return f"this run rounded its numbers, so {COARSE_NUMBERS}" if started.has_coarse_numbers else ""


class ExactSums(BoundedSums):
    """Masks the update itself, or the change of its owner's share in a running sum."""

    @property
    def has_running_sum(self) -> bool:
        """Whether the coordinator keeps the sum of the owners' latest weighted updates."""
        return masks_of(self.experiment).running_sum

    def scale(self, names: Iterable[str], weight_unit: float | None) -> WideScale | None:
        """Return the scale of an update with these tensors; None unless some of them need integers of 64 bits."""
        traits = self.method.traits
        if not any(steps.wide.is_wide(name, incremental=traits.incremental) for name in names):
            return None
        return steps.wide.WideScale(self.max_value, traits.incremental, traits.once, weight_unit)

    def scaled_terms(self, run: str, words: int, members: tuple[str, ...], scale: WideScale | None) -> Terms:
        """Return the terms with the scale, because the key holder adds only updates of the same one.

        Otherwise a coordinator could name such a coarse one to all owners but one that they send zeros.
        """
        if scale is None:
            return self.terms(run, words, members)
        wide = {"bits": 64, "scale": digest(canonical(astuple(scale)))}
        return self.terms(run, words // 2, members).model_copy(update=wide)

    # --- the owner's half

    def protect(self, job: Job, outgoing: Outgoing) -> Protected:
        """Fill the last bits of coarse numbers, round, and mask."""
        update = outgoing.update.tensors
        steps.clear_sum.require_finite(update)
        scale = self.scale(update, job.instructions.weight_unit)
        share = self.share(job, outgoing)
        update = self.filled(job, outgoing.owner, update, partial(self.step, scale, share))
        if scale:
            integers, kept = self._in_64_bits(update, outgoing.kept, share, scale)
        else:
            integers, kept = self._in_32_bits(update, outgoing.kept, share)
        terms = self.scaled_terms(job.task.run, integers.nbytes // 4, job.instructions.members, scale)
        tensors = self.mask(job, outgoing.owner, integers, steps.masked_sum.new_seed(), terms)
        metrics = {steps.share.REPLACES: 1.0} if share and share.replaces else {}
        return Protected(tensors, self._weight(outgoing), kept, metrics)

    def share(self, job: Job, outgoing: Outgoing) -> Share | None:
        """Return the owner's share of a running sum, if the run has one. One that has lost its last share adds anew."""
        told = job.instructions
        if not (self.has_running_sum and told.weight_unit):
            return None
        replaces = outgoing.owner in told.in_sum and bool(outgoing.kept)
        return steps.share.Share(job.task.base, self._weight(outgoing) / told.weight_unit, replaces)

    def step(self, scale: WideScale | None, share: Share | None, name: str) -> float:
        """Return what the masked integer 1 stands for in a tensor of the update, before it is weighted."""
        step = scale.step(name) if scale else self.max_value / LEVELS
        return step / share.factor if share and share.factor else step

    def _in_32_bits(self, update: Tensors, kept: Tensors, share: Share | None) -> tuple[Summand, Tensors]:
        """The integers, and what the owner keeps for its next update."""
        self.require_bounded(update)
        change, kept = share.change(update, kept, self.max_value / LEVELS) if share else (update, {})
        return self.integers(change), kept

    def _in_64_bits(
        self, update: Tensors, kept: Tensors, share: Share | None, scale: WideScale
    ) -> tuple[Summand, Tensors]:
        """The integers, and what the owner keeps for its next update."""
        scale.check(update)
        if share is None:
            return scale.integers(update, kept)
        change, kept = share.change(update, kept, self.max_value / LEVELS)
        return scale.integers(change, {})[0], kept

    def _weight(self, outgoing: Outgoing) -> float:
        """No mask hides the weight. So it may only be the number of images, which the run knows already."""
        is_known = self.has_running_sum and outgoing.update.weight == outgoing.images
        return outgoing.update.weight if is_known else 1.0

    # --- the coordinator's half

    def version_marks(self, model: State) -> Tensors:
        """The width of the integers, if it is 64 bits."""
        return steps.wide.width_mark() if self._scale_of(model, None) else {}

    def sent_form(self, at: Coordinator, form: Tensors) -> Tensors:
        """An integer of 64 bits takes two words."""
        words = 2 if self._scale_of(at.model, at.weight_unit) else 1
        return steps.masked_sum.masked_form(words * steps.clear_sum.length(form))

    def current_terms(self, at: Coordinator, words: int) -> Terms:
        """With the scale of the current version."""
        return self.scaled_terms(at.run, words, at.members, self._scale_of(at.model, at.weight_unit))

    def open(self, at: Coordinator, arrivals: Arrivals) -> Opened:
        """Unmask the mean, or the sum if the updates change a total that the server keeps."""
        total = self.total(at, arrivals)
        if at.weight_unit or self.method.traits.incremental:
            return Opened(total)
        return Opened(steps.clear_sum.divided(total, arrivals.count), is_mean=True)

    def total(self, at: Coordinator, arrivals: Arrivals) -> Tensors:
        """In 32 or in 64 bits."""
        scale = self._scale_of(at.model, at.weight_unit)
        if scale is None:
            return super().total(at, arrivals)
        terms = self.current_terms(at, 2 * steps.clear_sum.length(arrivals.form))
        return scale.total(at.key_holder.integers(arrivals.updates, terms), arrivals.form, arrivals.bound)

    def _scale_of(self, model: State, weight_unit: float | None) -> WideScale | None:
        """That of the updates to a version."""
        names = (name for tensors in model.tensors.values() if tensors for name in self.method.form(tensors))
        return self.scale(names, weight_unit)

    def rounding_warning(self, step: Tensors, count: int, coarseness: float) -> str:
        """Compare the step with the error of rounding, which is uniform and so has the variance grid^2 / 12."""
        grid = coarseness * self.max_value / LEVELS
        error = grid * sqrt(steps.clear_sum.length(step) / (12 * count))
        if error <= MAX_ROUNDING * steps.clear_sum.size(step):
            return ""
        return (
            f"masked updates are rounded to multiples of {grid:.1g}, which distorts updates as small as these "
            "(lower secure_aggregation.max_value)"
        )
