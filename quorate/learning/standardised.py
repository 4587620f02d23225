"""The features that a method gets with `model.standardise`, and the moments from which they follow.

A standardised feature has two parts. The first is the embedding with a fixed length, which keeps every method's first
model at zero-shot. The second has the inputs of `frozen_probe`, each centred and divided by its deviation. It is 0
until the moments are known. So the class texts only need zeros at their end, and do not depend on the moments.
"""

from collections.abc import Sequence
from dataclasses import replace

import torch
from torch import nn
from torch.nn import functional

from quorate.compute.tensors import Tensors
from quorate.data.encoding.half_features import in_chunks
from quorate.learning.linear import frozen_probe
from quorate.learning.setting import Setting
from quorate.learning.unit_length import unit_parts

MOMENTS = "moments."
OF_EMBEDDING, OF_INNER_BLOCKS = MOMENTS + "embedding", MOMENTS + "inner_blocks"
"""The tensors (2, inputs) of a model with the mean and the mean square of each input."""

LENGTH, EMBEDDING_SHARE = 15.0, 0.3
"""The second part is about as long as a raw embedding, which hidden layers expect. The first has this share of that."""

DAMPING = 1e-3
"""The share of the mean variance that is added to each, so that a constant number is not stretched without bound."""


def empty_moments(setting: Setting) -> Tensors:
    """Return zeros with the names and the shapes of `moments_of`."""
    return moments_of(torch.zeros(1, setting.dim + sum(setting.statistics)), setting.dim)


def moments_of(features: torch.Tensor, dim: int) -> Tensors:
    """Return the moments of some features. dim: the length of the embedding."""
    x = frozen_probe.inputs(features, dim).double()
    return _by_part(torch.stack([x.mean(dim=0), x.square().mean(dim=0)]).float(), dim)


def moments_to_send(features: torch.Tensor, setting: Setting, dtype: torch.dtype) -> Tensors:
    """As `moments_of`, with all the precision of `Client.update_dtype`."""
    if dtype == torch.float32:
        return moments_of(features, setting.dim)
    both = precise_moments(features, (setting.dim, *setting.statistics))
    inner = both[:, setting.dim :: frozen_probe.STRIDE]
    return _by_part(torch.cat([both[:, : setting.dim], inner], dim=1), setting.dim)


def _by_part(both: torch.Tensor, dim: int) -> Tensors:
    parts = {OF_EMBEDDING: both[:, :dim], OF_INNER_BLOCKS: both[:, dim:]}
    return {name: part.contiguous() for name, part in parts.items() if part.numel()}


def precise_moments(features: torch.Tensor, widths: Sequence[int]) -> torch.Tensor:
    """Return the mean and the mean square of the first parts, each scaled to length 1: float64 (2, sum of widths)."""
    chunks = (unit_parts(chunk.double(), widths) for chunk in in_chunks(features))
    return torch.stack([torch.stack([x.sum(dim=0), x.square().sum(dim=0)]) for x in chunks]).sum(dim=0) / len(features)


def variance_of(moments: torch.Tensor) -> torch.Tensor:
    """Return the variances from a mean and a mean square: (2, N) -> (N,)."""
    return (moments[1] - moments[0].square()).clamp(min=0)


def even_moments(mean: torch.Tensor, radius: float) -> torch.Tensor:
    """Return the moments (2, N) of features at this distance from their mean, if all numbers vary alike."""
    return torch.stack([mean, mean.square() + radius**2 / len(mean)])


def are_even(moments: torch.Tensor) -> bool:
    """Whether these are `even_moments`."""
    variances = variance_of(moments)
    return bool(variances.min() > 0.99 * variances.max())


def standardised_setting(setting: Setting) -> Setting:
    """Return the setting as a method on standardised features sees it."""
    more = len(frozen_probe.input_shares(setting.dim, setting.statistics))
    return replace(
        setting,
        texts=functional.pad(setting.texts, (0, more)),
        dim=setting.dim + more,
        statistics=(),
        is_standardised=True,
    )


class Standardiser(nn.Module):
    """Turns the features of a run into standardised ones. model: has the moments."""

    mean: torch.Tensor
    factor: torch.Tensor

    def __init__(self, setting: Setting, model: Tensors) -> None:
        super().__init__()
        moments = torch.cat([model[name] for name in (OF_EMBEDDING, OF_INNER_BLOCKS) if name in model], dim=1)
        variance, shares = variance_of(moments), frozen_probe.input_shares(setting.dim, setting.statistics)
        damped = variance + DAMPING * variance.mean()
        self.register_buffer("mean", moments[0].clone())
        self.register_buffer("factor", torch.where(damped > 0, shares.to(damped.device) / damped, 0).sqrt())
        self.dim, self.variance = setting.dim, variance

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """(B, D + statistics) -> (B, D + inputs)."""
        return self._of_inputs(frozen_probe.inputs(x, self.dim))

    def made_up(self, count: int, generator: torch.Generator) -> torch.Tensor:
        """Return random standardised features that have the moments."""
        drawn = torch.randn(count, len(self.mean), generator=generator).to(self.mean)
        return self._of_inputs(self.mean + self.variance.sqrt() * drawn)

    def _of_inputs(self, inputs: torch.Tensor) -> torch.Tensor:
        embedding, standardised = inputs[:, : self.dim], (inputs - self.mean) * self.factor
        return LENGTH * torch.cat([EMBEDDING_SHARE * embedding, standardised], dim=1)
