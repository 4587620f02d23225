"""SGD, and Adam and AdamW with torch's fused kernels, without torch.optim.

torch.optim imports the compiler with its first optimiser, which takes 6 s of CPU time in every worker process; a step
takes a millisecond. Tests compare the two.
"""

from collections.abc import Iterable

import torch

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
        for p in self.parameters:
            if p.grad is None:
                continue
            if self.weight_decay:
                p.mul_(1 - self.lr * self.weight_decay)
            p.sub_(p.grad, alpha=self.lr)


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
        self.steps = 0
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
        self.steps += 1
        rows = [row for row in zip(self.parameters, self._mean, self._square, strict=True) if row[0].grad is not None]
        if not rows:
            return
        parameters, means, squares = (list(column) for column in zip(*rows, strict=True))
        steps = torch.full((), float(self.steps), device=parameters[0].device)  # without a copy to a GPU
        try:
            (torch._fused_adam_ if self.coupled else torch._fused_adamw_)(
                parameters, [p.grad for p in parameters], means, squares, [], [steps] * len(rows),
                lr=self.lr, beta1=self.betas[0], beta2=self.betas[1], weight_decay=self.weight_decay, eps=self.eps,
                amsgrad=False, maximize=False,
            )  # fmt: skip
        except (AttributeError, TypeError):  # the kernels are private, so a later torch may drop or change them
            for p, mean, square in zip(parameters, means, squares, strict=True):
                self._plain_step(p, p.grad, mean, square)

    def _plain_step(self, p: torch.Tensor, grad: torch.Tensor, mean: torch.Tensor, square: torch.Tensor) -> None:
        if self.coupled:
            grad = grad + self.weight_decay * p
        else:
            p.mul_(1 - self.lr * self.weight_decay)
        mean.lerp_(grad, 1 - self.betas[0])
        square.lerp_(grad * grad, 1 - self.betas[1])
        first, second = (1 - beta**self.steps for beta in self.betas)
        p.addcdiv_(mean, (square / second).sqrt() + self.eps, value=-self.lr / first)
