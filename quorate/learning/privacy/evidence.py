"""How clearly the noisy gradients of `private_head` show that zero-shot is wrong.

Steps bring their noise into the head. Where zero-shot is about as good as the data can make it, they only do harm,
however many units there are. So the head moves as far as the sum of all gradients is longer than chance explains.
This reads only released sums, and costs no privacy.
"""

from dataclasses import dataclass
from math import sqrt

import torch
from torch.nn import functional

from quorate.compute.tensors import Tensors, below, prefixed

KEPT = "evidence."
"""How the names of its tensors begin, in the server's state."""
SOME_TRUST, FULL_TRUST = 1.5, 3.0
"""The deviations by which the squared length must exceed what chance gives it."""


@dataclass(frozen=True)
class Evidence:
    """total: of the gradients so far, (K, W + 1). One row follows from the others. rounds: their number.

    variance: of the noise in a number of that total. trust: from 0 to 1; it never falls, because good steps use up the
    evidence.
    """

    total: torch.Tensor
    rounds: torch.Tensor
    variance: torch.Tensor
    trust: torch.Tensor

    @classmethod
    def of(cls, server: Tensors) -> "Evidence":
        """Read it from the server's state. Before the first gradient, there is none."""
        return cls(**dict.fromkeys(cls.__match_args__, torch.zeros(1)) | below(KEPT, server))

    def tensors(self) -> Tensors:
        """Return it as the server's state has it."""
        return prefixed(KEPT, vars(self))

    def added(self, gradient: torch.Tensor, noise: float, units: float, texts: torch.Tensor) -> "Evidence":
        """Return it after one more gradient. texts: zero-shot's weights, (K, D), whose length changes no answer."""
        total = self.total + gradient
        rounds = self.rounds + 1
        variance = self.variance + noise**2
        numbers = total[1:].numel()
        along_texts = functional.normalize(texts.flatten(), dim=0) @ total[:, : texts.shape[1]].flatten()
        by_chance = variance + rounds**2 * units / numbers  # each round draws new noise, but has the same units
        chi_square = (total.square().sum() - along_texts**2).clamp(min=0) / by_chance
        deviations = (2 * chi_square).sqrt() - sqrt(2 * numbers - 1)  # Fisher's approximation
        trust = (deviations - SOME_TRUST) / (FULL_TRUST - SOME_TRUST)
        return Evidence(total, rounds, variance, trust.clamp(max=1).maximum(self.trust))
