"""Turns protected updates into a step of the model: sums them, and removes the masks. Owners add all noise.

The server gives all updates the same weight. Weights would change how much one client can move the sum, and an
orchestrator could choose them so that a sum shows a single update. For `logistic` and in a running sum, owners weigh
their own updates by their numbers of images. An owner has at most one update in a version.
With privacy per owner, an update without a mask is clipped to what its noise explains. Those of noisy steps are private
by themselves, and come here only to have their masks removed.
"""

from collections.abc import Callable, Iterable
from functools import cached_property
from math import sqrt

import numpy as np
import torch

from quorate.compute.tensors import Tensors, flatten, unflatten
from quorate.learning.method import NOISE
from quorate.learning.privacy import clipping, fixed_point
from quorate.learning.privacy.masks import Summand
from quorate.learning.privacy.wide import WideScale
from quorate.orchestrator.privacy import key_holder_client
from quorate.orchestrator.privacy.budget import Budget
from quorate.orchestrator.privacy.masked_sum import Sent, masked_form, sealed_seed, unmasked_sum
from quorate.schemas.errors import MaskRefused
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import Description, Rejected
from quorate.schemas.privacy import MaskRequest, Protection, Terms
from quorate.workers.privacy.protected_update import MASKED, client_noise, mask_terms, max_value

CLIP = "privacy/clip"
"""The server tensor with the current norm of adaptive clipping."""

HEADROOM = 2**10
"""How many times `max_value` a sum over images may reach: half of what 32 bits hold."""


class Mechanism:
    """Differential privacy, secure aggregation, or both, for one run.

    key_holder: its URL. Raises SettingsError if it is needed and not set.
    has_own_noise: the owners take noisy steps. `experiment` and `privacy` are then those of a run without privacy.
    members: as in `Protection`.
    implausible: with privacy per image or group, why a sum with its NOISE cannot be genuine; empty if it can.
    received: the bytes of the sums of masks that it has sent, since the caller last set this to 0.
    """

    def __init__(
        self, experiment: Experiment, budget: Budget | None, run: str, key_holder: str, *, has_own_noise: bool = False,
        members: Iterable[str] = (), implausible: Callable[[Tensors], str] = lambda _: "",
    ) -> None:  # fmt: skip
        self.implausible = implausible
        self.budget = budget
        self.members = tuple(sorted(members))
        if has_own_noise:
            experiment = experiment.model_copy(update={"privacy": None})
            budget = None
        self.experiment, self.privacy, self.run = experiment, experiment.privacy, run
        self.noise_multiplier = budget.noise_multiplier if budget else 0.0
        self.is_per_unit = bool(experiment.unit_privacy)
        self.client_noise = client_noise(experiment, self.noise_multiplier)
        self.key_holder = key_holder_client.connect(key_holder) if experiment.secure_aggregation else None
        self.received = 0

    @cached_property
    def public_key(self) -> str:
        """That of the key holder; empty without masks. Raises SettingsError, StoreError."""
        return self.key_holder.public_key() if self.key_holder else ""

    def protection(self, server: Tensors) -> Protection:
        """What training tasks tell their clients. server: the server tensors of the current version."""
        of_masks = Protection(public_key=self.public_key, members=self.members)
        if self.budget is None:
            return of_masks
        clip = float(server.get(CLIP, self.budget.spec.clip))
        return of_masks.model_copy(update={"clip": clip, "noise_multiplier": self.budget.noise_multiplier})

    def sent_form(self, form: Tensors, scale: WideScale | None = None) -> Tensors:
        """Names and shapes of what a client sends for an update of this form."""
        if scale:
            return masked_form(2 * _length(form))
        return masked_form(_length(self._summed_form(form))) if self.key_holder else self._summed_form(form)

    def rejection(self, client: str, task_id: str, tensors: Tensors, scale: WideScale | None = None) -> Rejected | None:
        """Why an update would spoil the whole sum, as one does whose mask cannot be removed. Raises StoreError."""
        if self.key_holder:
            seeds = (sealed_seed(client, task_id, tensors),)
            try:
                self.key_holder.check(MaskRequest(terms=self._terms(len(tensors[MASKED]), scale), seeds=seeds))
            except MaskRefused as e:
                return Rejected(reason="key holder", detail=e.message)
        elif self.is_per_unit and not self._is_possible(flatten(tensors), 1):
            return Rejected(reason="implausible", detail="the sum is too large")
        elif self.is_per_unit and (problem := self.implausible(self._with_noise(tensors, 1))):
            return Rejected(reason="implausible", detail=problem)
        return None

    def _with_noise(self, total: Tensors, count: int) -> Tensors:
        """Per image or group: the sum of so many updates, and the deviation of its noise."""
        return total | {NOISE: torch.tensor(self.client_noise * sqrt(count))}

    def step(self, updates: Iterable[Sent], count: int, form: Tensors, server: Tensors) -> tuple[Tensors, Tensors]:
        """The mean of `count` updates in float64, and the server tensors that change. Raises MaskRefused, StoreError.

        With differential privacy the denominator is `rounds.quorum`, however many updates there are. Per image or
        group, the result is the sum itself with its NOISE.
        """
        form = self._summed_form(form)
        total = unflatten(self._noisy_sum(updates, count, _length(form)), form)
        if self.privacy is None:
            return {name: t / count for name, t in total.items()}, {}
        if self.is_per_unit:
            total = self._with_noise(total, count)
            if self.key_holder and (problem := self.implausible(total)):
                raise MaskRefused(f"{problem}, so one of the masked updates is not valid")
            return total, {}
        clip, adaptive = self.protection(server).clip, self.privacy.adaptive_clip
        mean = {name: t / self.experiment.rounds.quorum for name, t in total.items()}
        changed = {CLIP: torch.tensor(clipping.next_clip(total, count, clip, adaptive))} if adaptive else {}
        return clipping.to_update(mean, clip, adaptive), changed

    def total(self, updates: Iterable[Sent], bound: float, form: Tensors) -> Tensors:
        """Without privacy, the sum in float64. Raises MaskRefused if it is above `bound` times `max_value`."""
        return unflatten(self._noisy_sum(updates, bound, _length(form)), form)

    def wide_total(self, updates: Iterable[Sent], scale: WideScale, bound: float, form: Tensors) -> Tensors:
        """As `total`, for updates of 64-bit integers."""
        words = self._unmasked(updates, self._terms(2 * _length(form), scale))
        return scale.total(words.astype(np.int64, copy=False), form, bound)

    def _unmasked(self, updates: Iterable[Sent], terms: Terms) -> Summand:
        assert self.key_holder is not None, "only a run with secure aggregation has masks"
        words = unmasked_sum(updates, terms, self.key_holder)
        self.received += words.nbytes
        return words

    def _noisy_sum(self, updates: Iterable[Sent], count: float, length: int) -> torch.Tensor:
        if self.key_holder is None and self.is_per_unit:
            return sum((flatten(tensors) for *_, tensors in updates), start=torch.zeros(length))
        if self.key_holder is None:
            bounded = (flatten(clipping.clipped(tensors, self._largest_norm(length, 1))) for *_, tensors in updates)
            return sum(bounded, start=torch.zeros(length))
        largest = max_value(self.experiment, self.noise_multiplier)
        words = self._unmasked(updates, self._terms(length))
        total = fixed_point.dequantise(words.astype(np.int32, copy=False), largest)
        if not self._is_possible(total, count):
            raise MaskRefused("the sum is too large, so one of the masked updates is not valid")
        return total

    def _is_possible(self, total: torch.Tensor, count: float) -> bool:
        """Whether honest clients can have made this sum. Noise is above its bound with a probability below 1e-21."""
        largest = max_value(self.experiment, self.noise_multiplier)
        if self.is_per_unit:
            return bool((total.abs() <= HEADROOM * largest).all())
        if self.privacy is None:
            return bool((total.abs() <= 1.001 * count * largest).all())
        return float(torch.linalg.vector_norm(total)) <= self._largest_norm(len(total), count)

    def _largest_norm(self, length: int, count: float) -> float:
        """With privacy per owner: of a sum of so many honest updates with their noise."""
        return count + self.client_noise * sqrt(count) * (sqrt(length) + 10)

    def _summed_form(self, form: Tensors) -> Tensors:
        return form | {clipping.UNCLIPPED: torch.zeros(1)} if self.privacy and self.privacy.adaptive_clip else form

    def _terms(self, words: int, scale: WideScale | None = None) -> Terms:
        return mask_terms(self.experiment, self.run, words, scale, self.members)


def tried_at_key_holder(found: Description, experiment: Experiment, run: str, key_holder: str) -> Description | str:
    """The description without its trial seeds, or why the key holder refuses them. Raises StoreError."""
    if found.trial_seeds and experiment.secure_aggregation:
        request = MaskRequest(terms=mask_terms(experiment, run, 0), seeds=found.trial_seeds)
        try:
            key_holder_client.connect(key_holder).check(request)
        except MaskRefused as e:
            return e.message
    return found.model_copy(update={"trial_seeds": ()})


def _length(form: Tensors) -> int:
    return sum(t.numel() for t in form.values())
