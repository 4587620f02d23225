"""How clearly the noisy gradients of `private_head` show that zero-shot is wrong.

Steps bring their noise into the head. Where zero-shot is about as good as the data can make it, they only do harm,
however many units there are. So the head moves as far as the sum of all gradients is longer than chance explains.
This reads only released sums, and costs no privacy.
"""

from dataclasses import dataclass, replace
from math import sqrt

import torch
from torch.nn import functional

from quorate.compute.tensors import Tensors, below, prefixed

KEPT = "evidence."
"""How the names of its tensors begin, in the server's state."""
SOME_TRUST, FULL_TRUST = 1.5, 3.0
"""The deviations by which the squared length must exceed what chance gives it."""
SECOND_TEST = 0.5
"""The biases alone need so many more. They are few numbers, so they soon show a zero-shot that prefers some classes."""
BIAS = 0.15
"""The weight of the bias in a row of a gradient. It is the last number."""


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
        more = Evidence(self.total + gradient, self.rounds + 1, self.variance + noise**2, self.trust)
        along_texts = functional.normalize(texts.flatten(), dim=0) @ more.total[:, : texts.shape[1]].flatten()
        of_all = more._deviations(more.total.square().sum() - along_texts**2, more.total[1:].numel(), units)
        of_biases = more._deviations(more.total[:, -1].square().sum(), len(gradient) - 1, units * BIAS**2)
        trust = (of_all.maximum(of_biases - SECOND_TEST) - SOME_TRUST) / (FULL_TRUST - SOME_TRUST)
        return replace(more, trust=trust.clamp(max=1).maximum(self.trust))

    def _deviations(self, square: torch.Tensor, numbers: int, of_units: float) -> torch.Tensor:
        """Those of the squared length of some numbers. of_units: the most that chance gives it in an exact sum."""
        by_chance = self.variance + self.rounds**2 * of_units / numbers  # the noise is new in each round, but no unit
        return (2 * square.clamp(min=0) / by_chance).sqrt() - sqrt(2 * numbers - 1)  # Fisher's approximation
