"""The longest update that the automatic noisy steps of FedCLIP can make, at an owner of any size.

Such an update is `NOISY_DISTANCE / gain` times a noisy sum, divided by `Noise.size`. No unit adds more than a norm of 1
to the sum, and the size is at least a noisy count of the units. The noise and the least size both grow with the noise
multiplier, so the limit needs neither it nor any number of an owner. The server measures the gain as the owners do.
The limit stops a broken site, but not a liar who keeps to it.
"""

from math import sqrt

import torch

from quorate.compute.tensors import norm
from quorate.learning.local import Fit
from quorate.learning.privacy.image_gradients import ImageGradients
from quorate.learning.privacy.noisy_gradient import scales_and_gain
from quorate.learning.privacy.sum_lengths import SIGMAS
from quorate.learning.privacy.task_noise import COUNT_SHARE, prior
from quorate.learning.standardised import Standardiser
from quorate.learning.training import NOISY_DISTANCE

MARGIN = 1.1
"""An owner may measure the gain on another kind of device."""


def longest_step(fit: Fit, standardiser: Standardiser, *, tasks: int, owners: int, grain: float) -> float:
    """Return the limit for the L2 norm of an update of this model, or of a mean of some.

    tasks, owners: as in `Noise.of_task`. grain: the numbers are rounded to multiples of it on their way.
    """
    blank = standardiser(torch.zeros(1, standardiser.dim))
    gradients = ImageGradients(fit.module, blank)
    _, gain = scales_and_gain(gradients, blank, standardiser.made_up)
    numbers = sum(p.numel() for p in gradients.parameters.values())
    rounding = torch.finfo(torch.float32).eps * fit.recipe.epochs * norm(fit.module.state_dict()) + grain * sqrt(
        numbers
    )
    return MARGIN * NOISY_DISTANCE / gain * _longest_mean(numbers, tasks, owners) + rounding


def _longest_mean(numbers: int, tasks: int, owners: int) -> float:
    """Of a task's noisy sum, divided by `Noise.size`. The worst owner has the least count, and more units than that."""
    least_count = 1 / sqrt(COUNT_SHARE)  # also its deviation; all these are in noise multipliers
    least_size = least_count + prior(1.0, tasks, owners)
    of_units = max(1.0, (1 + SIGMAS) * least_count / least_size)
    return of_units + (sqrt(numbers) + SIGMAS) / sqrt(1 - COUNT_SHARE) / least_size
