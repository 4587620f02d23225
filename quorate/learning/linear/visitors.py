"""The model for an owner that took no part, for any method.

A model also learns its owners' cameras. So this one leaves out the inner blocks if it can, and is mixed with zero-shot.

The mixing changes neither the training nor the main model. `schemas.from_events.visitors` chooses its share. For a
site's own copy of the model, only that site's images count in that choice.
"""

from dataclasses import replace

import torch
from torch import nn

from quorate.compute.tensors import Tensors
from quorate.learning.linear.model_tensors import ModelTensors
from quorate.learning.method import Method
from quorate.learning.readout import Cosine, WithZeroShot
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
    model = unmixed_model(method, setting, group, tensors)
    return with_zero_shot(model, setting, setting.experiment.model.zero_shot_for_visitors)


def unmixed_model(method: Method, setting: Setting, group: str, tensors: Tensors) -> nn.Module:
    """The same without zero-shot. A private run checks only its main model by class, and so delivers no other."""
    experiment, both = setting.experiment, ModelTensors(tensors)
    if not both.has_model_on_embedding or (experiment.privacy and experiment.objective == "single_label"):
        return method.restore(setting, group, tensors)
    return OnEmbedding(method.restore(replace(setting, statistics=()), group, both.on_embedding()), setting.dim)


def with_zero_shot(model: nn.Module, setting: Setting, share: float) -> nn.Module:
    """The model with this share of zero-shot in its logits."""
    return WithZeroShot(model, Cosine(setting.texts, setting.scale), share) if share else model


def can_mix(method: Method) -> bool:
    """Whether the method has one model for all, which takes the features that zero-shot needs."""
    traits = method.traits
    return traits.cached and not (traits.groups or traits.mixed or method.has_personal_models)


def is_scored_as_visitor(setting: Setting, *, is_held_out: bool) -> bool:
    """Whether an owner is scored with that model. `quorate evaluate --at` asks for it by the share of zero-shot."""
    experiment = setting.experiment
    if experiment.model.zero_shot_for_visitors:
        return is_held_out or experiment.evaluate.all_images
    return is_held_out and bool(setting.statistics)
