"""SGD, Adam and AdamW by the functions of `torch.optim`.

Its classes import the compiler, which costs every worker process twice as much processor time as importing torch (7.0 s
against 3.6 s). Its functions do not, and leave the state to us, so that a stack of owners can shrink.
"""

from collections.abc import Iterable
from itertools import compress

import torch
from torch.optim.adam import adam
from torch.optim.adamw import adamw
from torch.optim.sgd import sgd

from quorate.compute.lasting_threads import stop_if_abandoned
from quorate.infra import activity


class Sgd:
    """Plain gradient descent without momentum. weight_decay: L2, added to the gradient."""

    def __init__(self, parameters: Iterable[torch.Tensor], *, lr: float, weight_decay: float = 0.0) -> None:
        self.parameters = list(parameters)
        self.lr, self.weight_decay = lr, weight_decay

    def zero_grad(self) -> None:
        """Delete the gradients. Every step begins with this, so steps are counted here, and a withdrawn task stops."""
        activity.check()
        stop_if_abandoned()
        activity.advance()
        for p in self.parameters:
            p.grad = None

    def narrow(self, parameters: Iterable[torch.Tensor]) -> None:
        """Continue with these parameters, which are the first rows of the previous ones."""
        self.parameters = list(parameters)

    @torch.no_grad()
    def step(self) -> None:
        """Update every parameter that has a gradient."""
        used = [p for p in self.parameters if p.grad is not None]
        sgd(
            used, _gradients(used), [None] * len(used),
            lr=self.lr, weight_decay=self.weight_decay, momentum=0.0, dampening=0.0, nesterov=False, maximize=False,
        )  # fmt: skip


class Adam(Sgd):
    """Adam (Kingma, Ba, arXiv 1412.6980, algorithm 1) or AdamW (Loshchilov, Hutter, arXiv 1711.05101, algorithm 2).

    lr: alpha. betas: beta_1, beta_2. coupled: the weight decay is added to the gradient (Adam with L2); if false, it is
    separate (AdamW). _mean and _square are m and v.
    """

    def __init__(
        self, parameters: Iterable[torch.Tensor], *, lr: float, betas: tuple[float, float] = (0.9, 0.999),
        eps: float = 1e-8, weight_decay: float = 0.0, coupled: bool = True,
    ) -> None:  # fmt: skip
        super().__init__(parameters, lr=lr, weight_decay=weight_decay)
        self.betas, self.eps, self.coupled = betas, eps, coupled
        self._steps = [p.new_zeros((), dtype=torch.float32) for p in self.parameters]
        self._mean = [torch.zeros_like(p) for p in self.parameters]
        self._square = [torch.zeros_like(p) for p in self.parameters]

    def narrow(self, parameters: Iterable[torch.Tensor]) -> None:
        """Continue with these parameters, which are the first rows of the previous ones."""
        super().narrow(parameters)
        self._mean = [mean[: len(p)] for p, mean in zip(self.parameters, self._mean, strict=True)]
        self._square = [square[: len(p)] for p, square in zip(self.parameters, self._square, strict=True)]

    @torch.no_grad()
    def step(self) -> None:
        """Update every parameter that has a gradient."""
        has_gradient = [p.grad is not None for p in self.parameters]
        columns = (self.parameters, self._mean, self._square, self._steps)
        used, means, squares, steps = (list(compress(column, has_gradient)) for column in columns)
        (adam if self.coupled else adamw)(
            used, _gradients(used), means, squares, [], steps,
            lr=self.lr, beta1=self.betas[0], beta2=self.betas[1], weight_decay=self.weight_decay, eps=self.eps,
            amsgrad=False, maximize=False, fused=True,
        )  # fmt: skip


def _gradients(parameters: list[torch.Tensor]) -> list[torch.Tensor]:
    return [p.grad for p in parameters if p.grad is not None]
