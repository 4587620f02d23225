"""Updates as vectors of real numbers: their noise, their sum, and the checks that need no key."""

from collections.abc import Iterable

import torch

from quorate.compute.tensors import Tensors, flatten, is_finite, norm, unflatten
from quorate.learning.method import NOISE, Method, State, with_limits
from quorate.learning.privacy import noise
from quorate.protection.mechanism import Arrivals
from quorate.schemas.errors import CodecError
from quorate.schemas.messages import ALL

DTYPE = torch.float32
"""The type in which an update without a mask travels."""


def require_finite(update: Tensors) -> None:
    """Raise CodecError if an update has a number that neither noise nor a mask could hide."""
    if not all(map(is_finite, update.values())):
        raise CodecError("the update is not finite", hint="lower the method's lr")


def length(form: Tensors) -> int:
    """Return how many numbers an update of this form has."""
    return sum(tensor.numel() for tensor in form.values())


def size(update: Tensors) -> float:
    """Return the L2 norm of an update."""
    return norm(update)


def as_vector(update: Tensors) -> torch.Tensor:
    """Return all numbers of an update in a new vector."""
    return flatten(update)


def noised_vector(vector: torch.Tensor, deviation: float) -> torch.Tensor:
    """Return the vector with Gaussian noise on each number. It overwrites the given one."""
    vector += noise.gaussian(len(vector), deviation)
    return vector


def noised(update: Tensors, deviation: float) -> Tensors:
    """Return the update with Gaussian noise on each number."""
    return unflatten(noised_vector(flatten(update), deviation).to(DTYPE), update)


def largest_noise(deviation: float) -> float:
    """Return the largest absolute value that the noise can have."""
    return noise.MAX_SIGMAS * deviation


def added(updates: Iterable[Tensors], form: Tensors) -> Tensors:
    """Return the sum of updates of this form."""
    return unflatten(sum(map(flatten, updates), start=torch.zeros(length(form))), form)


def total(arrivals: Arrivals) -> Tensors:
    """Return the sum of the updates as they were sent."""
    return added((tensors for *_, tensors in arrivals.updates), arrivals.form)


def divided(update: Tensors, by: float) -> Tensors:
    """Return the update with each number divided."""
    return {name: tensor / by for name, tensor in update.items()}


def is_within(update: Tensors, largest: float) -> bool:
    """Whether no number is further from 0. One that is not a number is."""
    return all(bool((tensor.abs() <= largest).all()) for tensor in update.values())


def with_deviation(sums: Tensors, deviation: float) -> Tensors:
    """Return noisy sums as a method that clips gets them: with the standard deviation of their noise."""
    return sums | {NOISE: torch.tensor(deviation)}


def implausible(method: Method, step: Tensors, model: State) -> str:
    """Return why the method thinks that a step from this version cannot be genuine; empty if it can."""
    return method.implausible(step, with_limits(model, ALL))
