"""The model for a site that took no part. Inner blocks also learn the camera, so it reads only the embedding."""

from dataclasses import replace

import torch
from torch import nn

from quorate.workers.method import _FAMILIAR, INNER, SOLVER, Method
from quorate.workers.setting import Setting
from quorate.workers.tensors import Tensors


def needs_statistics(name: str) -> bool:
    """Whether the tensor with this name is only for features with the statistics of inner blocks."""
    return name.removeprefix(SOLVER).startswith(INNER)


def on_embedding(tensors: Tensors) -> Tensors:
    """The tensors of the model that the same method has without `model.inner_blocks`, and without an outline."""
    return {name: t for name, t in tensors.items() if not (needs_statistics(name) or name.startswith(_FAMILIAR))}


class OnEmbedding(nn.Module):
    """Gives a model only the embedding, which is the first `dim` numbers of a feature."""

    def __init__(self, model: nn.Module, dim: int) -> None:
        super().__init__()
        self.model, self.dim = model, dim

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Features with or without statistics -> logits (B, K)."""
        logits: torch.Tensor = self.model(x[:, : self.dim])
        return logits


def visitors_model(method: Method, setting: Setting, group: str, tensors: Tensors) -> nn.Module:
    """The model for visitors, as one that takes the features of the run."""
    return OnEmbedding(method.restore(replace(setting, statistics=()), group, on_embedding(tensors)), setting.dim)
