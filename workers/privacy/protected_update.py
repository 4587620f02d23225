"""What a client does to its update in a run with differential privacy or secure aggregation."""

import secrets
from dataclasses import dataclass
from math import sqrt

import torch

from quorate.schemas.errors import CodecError, ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import Task
from quorate.schemas.privacy import Enrolment, Protection, Terms
from quorate.workers.pipeline import Transform
from quorate.workers.privacy import clipping, fixed_point, masks, noise
from quorate.workers.tensors import Tensors, is_finite

MASKED, SEALED = "masked", "sealed_seed"
"""The two tensors of a masked update, both int32."""


@dataclass(frozen=True)
class Protect(Transform):
    """The last transform of a client's update: clips it, adds the client's share of the noise, and masks it.

    enrolment: from site.yaml. incremental: the method's trait; its sums need more bits.
    """

    experiment: Experiment
    task: Task
    client: str
    enrolment: Enrolment | None = None
    incremental: bool = False

    def on_client(self, tensors: Tensors, kept: Tensors, generator: torch.Generator) -> tuple[Tensors, Tensors]:
        """The tensors to send. The generator is not used, because its seed is public. Raises CodecError."""
        if not all(map(is_finite, tensors.values())):
            raise CodecError("the update is not finite", hint="lower the method's lr")
        if self.incremental:
            tensors = {name: fixed_point.split(t, max_value(self.experiment, 0)) for name, t in tensors.items()}
        if privacy := self.experiment.privacy:
            tensors = clipping.to_contribution(tensors, self._protection.clip, privacy.adaptive_clip)
        return self._masked(self._quantised(tensors)) if self.experiment.secure_aggregation else tensors, {}

    @property
    def _protection(self) -> Protection:
        if self.task.protection is None:
            raise ConfigError("the task does not say how to protect its updates")
        return self.task.protection

    def _quantised(self, tensors: Tensors) -> fixed_point.Words:
        multiplier = self._protection.noise_multiplier
        vector, largest = fixed_point.flatten(tensors), max_value(self.experiment, multiplier)
        if self.experiment.privacy:
            vector = fixed_point.truncate(vector, largest)
        elif (vector.abs() > largest).any():
            raise CodecError(f"the update has a value above {largest:g}", hint="raise secure_aggregation.max_value")
        if std := client_noise(self.experiment, multiplier):
            vector += noise.gaussian(len(vector), std)
        return fixed_point.quantise(vector, largest)

    def _masked(self, words: fixed_point.Words) -> Tensors:
        seed, public_key = secrets.token_bytes(masks.SEED_BYTES), self._protection.public_key
        token = bytes.fromhex(self.enrolment.tokens[self.client]) if self.enrolment else bytes(masks.TOKEN_BYTES)
        terms = Terms(run=self.task.run, length=len(words), threshold=self.experiment.rounds.floor)
        sealed = masks.seal(seed, token, public_key, terms=terms, client=self.client, task_id=self.task.task_id)
        return {
            MASKED: torch.from_numpy(words + masks.mask(seed, len(words))),
            SEALED: torch.frombuffer(bytearray(sealed), dtype=torch.int32),
        }


def client_noise(experiment: Experiment, noise_multiplier: float) -> float:
    """The standard deviation of a client's share. The shares in the smallest possible sum make the whole noise."""
    by_clients = experiment.privacy is not None and experiment.privacy.noise_by == "clients"
    return noise_multiplier / sqrt(experiment.rounds.floor) if by_clients else 0.0


def max_value(experiment: Experiment, noise_multiplier: float) -> float:
    """The largest absolute value under a mask. The server's noise is at most 500 times that, so it fits into a sum."""
    if experiment.secure_aggregation and not experiment.privacy:
        return experiment.secure_aggregation.max_value
    return 1 + noise.MAX_SIGMAS * (client_noise(experiment, noise_multiplier) or noise_multiplier / 500)


def check_enrolment(enrolment: Enrolment, experiment: Experiment, task: Task) -> None:
    """Raise ConfigError if a training task asks for less protection than the site demands."""
    if not experiment.secure_aggregation:
        raise ConfigError("this site sends only masked updates", hint="set secure_aggregation: true in the experiment")
    if experiment.rounds.floor < enrolment.threshold:
        raise ConfigError(f"this site needs sums of {enrolment.threshold} or more updates", hint="raise rounds.floor")
    if task.protection is None or task.protection.public_key != enrolment.public_key:
        raise ConfigError("this site is enrolled with another key holder", hint="check QUORATE_KEY_HOLDER")
    if missing := [slot.client for slot in task.clients if slot.client not in enrolment.tokens]:
        raise ConfigError(f"site.yaml has no token for {missing[0]}", hint=f"quorate key-holder enrol {missing[0]}")
