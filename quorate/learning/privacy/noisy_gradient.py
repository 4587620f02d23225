"""The clipped and noisy gradient of a local step (Abadi et al., arXiv 1607.00133), for any model on cached features.

The gradients of different models differ in length by orders of magnitude. So `privacy.clip` and the automatic steps are
in units of the model's *gain*: the length of the gradient for an error of length 1 in the logits. It is measured on
random features, which costs no privacy.
"""

from collections.abc import Mapping

import torch
from torch import nn
from torch.nn import functional

from quorate.learning.privacy.image_gradients import ImageGradients, ImageLoss
from quorate.learning.privacy.task_noise import MadeUp, Noise
from quorate.learning.privacy.unit_sums import Factors, squared_norms

LENGTH = 15.0
"""Of random features if nothing is known of the real ones: about that of a raw embedding."""

BIAS = 0.2
"""The most that all biases together may have of a gradient's length, relative to the matrices. A few numbers would
otherwise use up the clipping norm."""

LEAST_GAIN = 1e-6


class NoisyGradient:
    """Gives a model the gradient of its mean loss on an owner's examples.

    scales: what each parameter's gradient is multiplied with, before the clipping and again after the noise.
    """

    def __init__(self, module: nn.Module, x: torch.Tensor, y: torch.Tensor, loss: ImageLoss, noise: Noise) -> None:
        if len(x) != len(noise.units):
            raise ValueError("a noisy step takes all training examples of the owner")
        self.x, self.y, self.loss, self.noise = x, y, loss, noise
        self.gradients = ImageGradients(module, x.new_zeros(1, x.shape[1]))
        self.scales, self.gain = scales_and_gain(self.gradients, x, noise.made_up)

    def backward(self, share: float) -> None:
        """Spend a share of the noise, and set the gradient of each parameter. Raises Refused."""
        bound = self.noise.clip * self.gain

        def factors(chosen: torch.Tensor) -> Factors:
            return _scaled(self.gradients.of(self.x[chosen], self.y[chosen], self.loss), self.scales, 1 / bound)

        for name, total in self.noise.sums(factors, share, self.gradients.images).items():
            parameter = self.gradients.parameters[name]
            parameter.grad = (total * (self.scales[name] * bound / self.noise.count)).view_as(parameter).to(parameter)

    def deviation(self, share: float) -> float:
        """Return that of the noise in each number of a matrix's gradient."""
        return self.noise.deviation(share) * self.noise.clip * self.gain / self.noise.count

    def learning_rate(self, distance: float) -> float:
        """Return that of SGD with which a clipped gradient moves the logits this far, if the owner has many units."""
        return distance / (self.noise.clip * self.gain**2) * self.noise.count / self.noise.size


def scales_and_gain(
    gradients: ImageGradients, like: torch.Tensor, made_up: MadeUp | None
) -> tuple[dict[str, float], float]:
    """Return those of a model. No scale is above 1. like: has the width and the device of its features, (N, D)."""
    probed = _of_random_features(gradients, like.new_zeros(gradients.images, like.shape[1]), made_up)
    scales = _scales(probed, gradients.parameters)
    return scales, max(LEAST_GAIN, _length(_scaled(probed, scales, 1.0)))


def _scaled(factors: Factors, scales: Mapping[str, float], by: float) -> Factors:
    return {name: (left * (by * scales[name]), right) for name, (left, right) in factors.items()}


def _of_random_features(gradients: ImageGradients, like: torch.Tensor, made_up: MadeUp | None) -> Factors:
    """The gradients for random errors. These add up to 0 over the classes, as those of a softmax do."""
    generator = torch.Generator().manual_seed(0)
    x = made_up(len(like), generator) if made_up else None
    if x is None or x.shape != like.shape:  # a method may train a model on other inputs than its features
        x = LENGTH * functional.normalize(torch.randn(like.shape, generator=generator), dim=1)
    errors = torch.randn(len(like), gradients.logits, generator=generator)
    errors = functional.normalize(errors - errors.mean(dim=1, keepdim=True), dim=1)
    return gradients.of(x.to(like), errors.to(like), lambda logits, error: (logits * error).sum())


def _scales(probed: Factors, parameters: Mapping[str, torch.Tensor]) -> dict[str, float]:
    biases = {name: factors for name, factors in probed.items() if parameters[name].dim() < 2}
    of_biases = _length(biases)
    of_matrices = _length({name: factors for name, factors in probed.items() if name not in biases})
    scale = min(1.0, BIAS * of_matrices / of_biases) if of_matrices and of_biases else 1.0
    return {name: scale if name in biases else 1.0 for name in probed}


def _length(factors: Factors) -> float:
    """The root of the mean square over the images; 0 if it is not finite."""
    return float(squared_norms(factors).mean().sqrt().nan_to_num(0, 0)) if factors else 0.0
