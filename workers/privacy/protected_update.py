"""What a client does to its update in a run with differential privacy or secure aggregation."""

import secrets
from collections.abc import Callable, Iterable
from dataclasses import astuple, dataclass
from functools import partial
from math import sqrt

import torch

from quorate.compute.tensors import Tensors, flatten, is_finite, unflatten
from quorate.learning.pipeline import Transform
from quorate.learning.privacy import clipping, fixed_point, last_bits, masks, noise
from quorate.learning.privacy.share import Share
from quorate.learning.privacy.wide import WideScale, has_wide_numbers
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import CodecError, ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import Task
from quorate.schemas.privacy import Enrolment, Protection, SealedSeed, Terms
from quorate.workers.privacy.answers import Answers

MASKED, SEALED = "masked", "sealed_seed"
"""The two tensors of a masked update, both int32. An integer of 64 bits takes two words."""
WORDS, SEED = "words", "seed"
"""What a site records of a masked answer."""

STEPS_PER_SIGMA = 64
"""How finely a sum over images is rounded after it got its noise. The rounding then only acts as more noise.

Every share is thus the same number of steps, even if the orchestrator names different noise to different sites.
"""


@dataclass(frozen=True)
class Protect(Transform):
    """The last transform of a client's update: clips it, adds the client's share of the noise, and masks it.

    enrolment: from site.yaml. incremental, once: the method's traits.
    answers: the record of a site, for privacy per image or group. share: in a run with a running sum.
    on_coarse: gets the names of the tensors that are too coarse for the masked integers, if there are any.
    """

    experiment: Experiment
    task: Task
    client: str
    enrolment: Enrolment | None = None
    incremental: bool = False
    answers: Answers | None = None
    share: Share | None = None
    once: tuple[str, ...] = ()
    on_coarse: Callable[[list[str]], None] = lambda _: None

    def on_client(self, tensors: Tensors, kept: Tensors, generator: torch.Generator) -> tuple[Tensors, Tensors]:
        """The tensors to send. The generator is not used, because its seed is public. Raises CodecError."""
        if not all(map(is_finite, tensors.values())):
            raise CodecError("the update is not finite", hint="lower the method's lr")
        if self.experiment.unit_privacy:  # the noise fills the last bits; other bits would add to the sensitivity
            return self._answer(tensors), {}
        scale = self.scale(tensors)
        if self.experiment.secure_aggregation:  # before any path makes integers, and before the norm is clipped
            tensors, coarse = last_bits.filled(tensors, partial(self.step, scale), self.client)
            if coarse:
                self.on_coarse(coarse)
        if scale:
            return self._wide(tensors, kept, scale)
        share: Tensors = {}
        if privacy := self.experiment.privacy:
            tensors = clipping.to_contribution(tensors, self._protection.clip, privacy.adaptive_clip)
        else:
            tensors, share = self._summand(tensors, kept)
        if self.experiment.secure_aggregation:
            tensors = self._masked(self._quantised(tensors), secrets.token_bytes(masks.SEED_BYTES))
        elif privacy:
            tensors = self._noised(tensors)
        return tensors, share

    def step(self, scale: WideScale | None, name: str) -> float:
        """Return what the masked integer 1 stands for in a tensor of the update, before it is weighted or clipped."""
        step = max_value(self.experiment, self._protection.noise_multiplier) / fixed_point.LEVELS
        if self.experiment.privacy:
            return step * self._protection.clip
        if scale:
            step = scale.step(name)
        return step / self.share.factor if self.share and self.share.factor else step

    def scale(self, names: Iterable[str]) -> WideScale | None:
        """Return the scale of an update with these tensors; None unless it needs masked integers of 64 bits."""
        if not has_wide_numbers(self.experiment, names, incremental=self.incremental):
            return None
        return WideScale(max_value(self.experiment, 0), self.incremental, self.once, self._protection.weight_unit)

    def _wide(self, update: Tensors, kept: Tensors, scale: WideScale) -> tuple[Tensors, Tensors]:
        """The masked update in 64 bits, and what the owner keeps for the next one. Raises CodecError."""
        scale.check(update)
        if self.share:
            change, kept = self.share.change(update, kept, scale.max_value / fixed_point.LEVELS)
            integers, _ = scale.integers(change, {})
        else:
            integers, kept = scale.integers(update, kept)
        return self._masked(integers, secrets.token_bytes(masks.SEED_BYTES), scale), kept

    def _summand(self, update: Tensors, kept: Tensors) -> tuple[Tensors, Tensors]:
        """Without privacy: what goes under a mask of 32 bits, and the share of a running sum. Raises CodecError."""
        largest, share = max_value(self.experiment, 0), dict[str, torch.Tensor]()
        if any((t.abs() > largest).any() for t in update.values()):
            raise CodecError(f"the update has a value above {largest:g}", hint="raise secure_aggregation.max_value")
        if self.share:
            update, share = self.share.change(update, kept, largest / fixed_point.LEVELS)
        return update, share

    def _answer(self, sums: Tensors) -> Tensors:
        """Sums that the method has clipped, with noise. A site that is asked the same again repeats its answer.

        The mask is repeated too, so the key holder lets that noise into one sum only.
        """
        make, multiplier = partial(self._noised, sums), self._protection.noise_multiplier
        answer = self.answers.once(self.task.question, multiplier, make) if self.answers else make()
        if not self.experiment.secure_aggregation:
            return answer
        return self._masked(answer[WORDS].numpy().copy(), answer[SEED].numpy().tobytes())

    def _noised(self, sums: Tensors) -> Tensors:
        vector, multiplier = flatten(sums), self._protection.noise_multiplier
        vector += noise.gaussian(len(vector), client_noise(self.experiment, multiplier))
        if not self.experiment.secure_aggregation:
            return unflatten(vector.float(), sums)
        words = fixed_point.quantise(vector, max_value(self.experiment, multiplier))
        seed = bytearray(secrets.token_bytes(masks.SEED_BYTES))
        return {WORDS: torch.from_numpy(words), SEED: torch.frombuffer(seed, dtype=torch.uint8)}

    @property
    def _protection(self) -> Protection:
        if self.task.protection is None:
            raise ConfigError("the task does not say how to protect its updates")
        return self.task.protection

    def _quantised(self, tensors: Tensors) -> fixed_point.Words:
        multiplier = self._protection.noise_multiplier
        vector, largest = flatten(tensors), max_value(self.experiment, multiplier)
        if self.experiment.privacy:
            vector = fixed_point.truncate(vector, largest)
        if std := client_noise(self.experiment, multiplier):
            vector += noise.gaussian(len(vector), std)
        return fixed_point.quantise(vector, largest)

    def _masked(self, integers: masks.Summand, seed: bytes, scale: WideScale | None = None) -> Tensors:
        """The tensors to send. It overwrites the integers."""
        public_key = self._protection.public_key
        token = _token(self.enrolment, self.client)
        terms = mask_terms(self.experiment, self.task.run, integers.nbytes // 4, scale, self._protection.members)
        sealed = masks.seal(seed, token, public_key, terms=terms, client=self.client, task_id=self.task.task_id)
        return {
            MASKED: torch.from_numpy(masks.add_mask(integers, seed).view("<i4")),
            SEALED: torch.frombuffer(bytearray(sealed), dtype=torch.int32),
        }


def _token(enrolment: Enrolment | None, client: str) -> bytes:
    return bytes.fromhex(enrolment.tokens[client]) if enrolment else bytes(masks.TOKEN_BYTES)


def trial_seed(experiment: Experiment, task: Task, client: str, enrolment: Enrolment | None) -> SealedSeed:
    """A seed that masks nothing. It shows whether the key holder will take this client's updates."""
    seed, key = secrets.token_bytes(masks.SEED_BYTES), task.protection.public_key if task.protection else ""
    terms = mask_terms(experiment, task.run, 0)
    sealed = masks.seal(seed, _token(enrolment, client), key, terms=terms, client=client, task_id=task.task_id)
    return SealedSeed(client=client, task_id=task.task_id, sealed=sealed.hex())


def mask_terms(
    experiment: Experiment, run: str, length: int, scale: WideScale | None = None, members: tuple[str, ...] = ()
) -> Terms:
    """The terms on which the masks of a run may be removed. length: of an update, in 32-bit words.

    The key holder adds only updates of the same scale. Otherwise an orchestrator could name such a coarse one to all
    owners but one that they send zeros.
    """
    terms = partial(Terms, run=run, threshold=experiment.rounds.floor, members=members)
    if scale:
        return terms(length=length // 2, bits=64, scale=digest(canonical(astuple(scale))))
    return terms(length=length, noised=bool(experiment.unit_privacy))


def client_noise(experiment: Experiment, noise_multiplier: float) -> float:
    """The standard deviation of a client's share. The shares in the smallest possible sum make the whole noise."""
    shares = experiment.rounds.floor if experiment.secure_aggregation else 1
    return noise_multiplier / sqrt(shares) if experiment.privacy else 0.0


def max_value(experiment: Experiment, noise_multiplier: float) -> float:
    """The largest absolute value under a mask.

    A sum over images has no such bound. Its value only sets the rounding, and the sum may be 1,024 times as large.
    """
    if experiment.unit_privacy:
        return client_noise(experiment, noise_multiplier) * fixed_point.LEVELS / STEPS_PER_SIGMA
    if experiment.secure_aggregation and not experiment.privacy:
        return experiment.secure_aggregation.max_value
    return 1 + noise.MAX_SIGMAS * client_noise(experiment, noise_multiplier)
