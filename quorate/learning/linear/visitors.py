"""The model for a site that took no part. Inner blocks also learn the camera, so it reads only the embedding."""

from dataclasses import replace

import torch
from torch import nn

from quorate.compute.tensors import Tensors
from quorate.learning.linear.model_tensors import ModelTensors
from quorate.learning.method import Method
from quorate.learning.setting import Setting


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
    of_visitors = ModelTensors(tensors).on_embedding()
    return OnEmbedding(method.restore(replace(setting, statistics=()), group, of_visitors), setting.dim)
