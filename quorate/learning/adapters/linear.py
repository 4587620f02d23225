"""A linear head."""

import torch
from torch import nn
from torch.nn import functional

from quorate.learning.conditioning import STEP
from quorate.learning.setting import Setting
from quorate.learning.training import Recipe
from quorate.schemas.base import Frozen, Plugin
from quorate.schemas.experiment import Experiment


class LinearHead(nn.Module):
    """logits = scale * (W f / |f| + b), where W starts as the class texts and b as 0."""

    def __init__(self, texts: torch.Tensor, scale: float) -> None:
        super().__init__()
        self.weight = nn.Parameter(texts.clone())
        self.bias = nn.Parameter(torch.zeros(len(texts)))
        self.scale = scale

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Features (B, D) -> logits (B, K)."""
        return self.scale * functional.linear(functional.normalize(x, dim=1), self.weight, self.bias)

    def rows(self, x: torch.Tensor) -> torch.Tensor:
        """The features with length 1."""
        return functional.normalize(x, dim=1)

    def of_rows(self, rows: torch.Tensor, ones: torch.Tensor) -> torch.Tensor:
        """See `conditioning.LinearModel`."""
        return self.scale * (rows @ self.weight.T + ones * self.bias)


class MultiLabelHead(LinearHead):
    """The neutral text gets no gradient: it would get that of all classes together, which makes SGD overshoot."""

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Features (B, D) -> logits (B, K + 1)."""
        is_for_heat_map = x.requires_grad and not self.weight.requires_grad
        return super().forward(x) if is_for_heat_map else _with_fixed_neutral(super().forward(x))

    def of_rows(self, rows: torch.Tensor, ones: torch.Tensor) -> torch.Tensor:
        """See `conditioning.LinearModel`."""
        return _with_fixed_neutral(super().of_rows(rows, ones))


def _with_fixed_neutral(logits: torch.Tensor) -> torch.Tensor:
    return torch.cat([logits[:, :-1], logits[:, -1:].detach()], dim=1)


class Linear(Plugin):
    """A linear head that starts as the class texts, so as zero-shot. It works only for the classes of the run."""

    class Params(Frozen):
        """No parameters."""

    def build(self, setting: Setting, generator: torch.Generator) -> nn.Module:
        """The head, with weight (K, D) and bias (K)."""
        head = MultiLabelHead if setting.experiment.objective == "multi_label" else LinearHead
        return head(setting.texts, setting.scale)

    def recipe(self, asked: Recipe, setting: Setting) -> Recipe:
        """SGD, whitened with `auto_steps`, unless the experiment names an optimiser or a learning rate.

        The first steps of Adam are as long for classes without images as for the others. Where owners have few images
        of each of many classes, this takes the head far below zero-shot.
        """
        sgd = {"optimiser": "sgd", "lr": STEP / setting.scale**2}
        automatic = asked.is_automatic(setting.experiment)
        if automatic and setting.experiment.objective != "captions":
            return asked.conditioned(**sgd)
        return asked.model_copy(update=sgd) if self.takes_sgd(asked, setting.experiment) else asked

    def takes_sgd(self, asked: Recipe, experiment: Experiment) -> bool:
        """Yes, unless the experiment names an optimiser or a learning rate, and leaves `auto_steps` off."""
        return asked.is_automatic(experiment) or not asked.names_steps()
