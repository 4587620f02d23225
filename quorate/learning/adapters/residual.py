"""CLIP-Adapter's bottleneck on the image feature."""

from collections.abc import Iterator
from typing import Annotated

import torch
from pydantic import Field, PositiveInt
from torch import nn
from torch.nn import functional

from quorate.learning.layers import random_parameter
from quorate.learning.readout import Cosine
from quorate.learning.setting import Setting
from quorate.schemas.base import Frozen, Plugin


class Bottleneck(nn.Module):
    """CLIP-Adapter (arXiv 2110.04544): f* = alpha relu(relu(f W1) W2) + (1 - alpha) f, then the cosine.

    down is W1 (from D to D / reduction), up is W2, ratio is alpha. Both layers have no bias and start from
    U(-1/sqrt(n), 1/sqrt(n)) for n inputs. Untrained, f* differs from f by a few degrees at most: nearly zero-shot.
    """

    def __init__(
        self, texts: torch.Tensor, scale: float, generator: torch.Generator, *, ratio: float, reduction: int
    ) -> None:
        super().__init__()
        dim = texts.shape[1]
        width = max(1, dim // reduction)
        self.down = random_parameter((width, dim), dim, generator)
        self.up = random_parameter((dim, width), width, generator)
        self.ratio, self.readout = ratio, Cosine(texts, scale)

    def adapted(self, x: torch.Tensor) -> torch.Tensor:
        """Raw features (B, D) -> f* (B, D)."""
        changed = torch.relu(functional.linear(torch.relu(functional.linear(x, self.down)), self.up))
        return self.ratio * changed + (1 - self.ratio) * x

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Features (B, D) -> logits (B, K)."""
        return self.readout(self.adapted(x))


class Residual(Plugin):
    """A two-layer bottleneck whose output is mixed with the feature at a fixed ratio. Starts nearly as zero-shot."""

    paper = "Gao et al., CLIP-Adapter: Better Vision-Language Models with Feature Adapters, arXiv 2110.04544"
    deviations = (
        "only the image feature has an adapter, not the text features",
        "the second relu is from the released code; the paper's formula has only the first",
        "the ratio is fixed; the paper searches for it per data set",
    )
    needs_text = True

    class Params(Frozen):
        """ratio: the share of the bottleneck's output. reduction: feature length / bottleneck width."""

        ratio: Annotated[float, Field(ge=0, le=1)] = 0.2
        reduction: PositiveInt = 4

    params: Params

    def model_warnings(self, setting: Setting) -> Iterator[str]:
        """Of a ratio that switches the adapter off."""
        if not self.params.ratio:
            yield "ratio is 0, so the model stays zero-shot and learns nothing (raise it)"

    def build(self, setting: Setting, generator: torch.Generator) -> nn.Module:
        """The model, with 2 D^2 / reduction parameters."""
        params = self.params
        return Bottleneck(setting.texts, setting.scale, generator, ratio=params.ratio, reduction=params.reduction)
