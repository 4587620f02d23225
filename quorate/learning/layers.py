"""Linear layers: one with seeded initial values, and one whose matrix changes only by a low rank."""

import math

import torch
from torch import nn
from torch.nn import functional

from quorate.learning.nf4 import Nf4Weight


def random_parameter(shape: tuple[int, ...], inputs: int, generator: torch.Generator | None) -> nn.Parameter:
    """A parameter on the CPU from U(-1/sqrt(inputs), 1/sqrt(inputs)). Without a generator, load its values."""
    values, bound = torch.empty(shape, device="cpu"), 1 / math.sqrt(inputs)
    return nn.Parameter(values.uniform_(-bound, bound, generator=generator) if generator else values)


def random_linear(inputs: int, outputs: int, generator: torch.Generator | None) -> nn.Linear:
    """A linear layer that starts from U(-1/sqrt(inputs), 1/sqrt(inputs)). Without a generator, load its values."""
    layer = nn.Linear.__new__(nn.Linear)  # its own start takes global random numbers, or on `meta` imports sympy
    nn.Module.__init__(layer)
    layer.in_features = inputs
    layer.out_features = outputs
    layer.weight = random_parameter((outputs, inputs), inputs, generator)
    layer.bias = random_parameter((outputs,), inputs, generator)
    return layer


class LowRankLinear(nn.Module):
    """QLoRA's layer (arXiv 2305.14314, equation 5): y = W x + b + alpha/r B A x, where W is frozen in NF4.

    down is A (r, in) and starts from N(0, 1/in), up is B (out, r) and starts as 0, bias is b. If a side of W is smaller
    than r, the rank is that side.
    """

    def __init__(self, layer: nn.Linear, rank: int, alpha: float, generator: torch.Generator) -> None:
        super().__init__()
        rows, columns = layer.weight.shape
        self.base, self.bias, self.scaling = Nf4Weight(layer.weight), layer.bias, alpha / rank
        rank = min(rank, rows, columns)
        self.down = nn.Parameter(torch.randn(rank, columns, generator=generator) / math.sqrt(columns))
        self.up = nn.Parameter(torch.zeros(rows, rank))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """(B, in) -> (B, out)."""
        changed = functional.linear(self.scaling * functional.linear(x, self.down), self.up)
        return functional.linear(x, self.base(), self.bias) + changed


def freeze_linear(module: nn.Module, rank: int, alpha: float, generator: torch.Generator) -> None:
    """Replace the linear layers directly in a module by layers of low rank."""
    for name, layer in list(module.named_children()):
        if isinstance(layer, nn.Linear):
            setattr(module, name, LowRankLinear(layer, rank, alpha, generator))
