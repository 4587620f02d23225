"""An owner's personal model: a blend of the joint model, the owner's own model and its mix of classes.

It works with the logits of any method. The blend is itself a factor for these logits plus a linear head.
"""

import torch
from torch import nn

from quorate.schemas.base import digest
from quorate.workers.own_model import Head, OwnModel, brier, indicators, merit
from quorate.workers.tensors import Tensors

JOINT, OWN, MIX = (0.0, 0.25, 0.5, 1.0, 1.5), (0.0, 0.25, 0.5, 1.0), (0.0, 0.5, 1.0)
"""The weights that are tried for the scores of the two models, and for the log-frequencies of the classes."""


class PersonalModel(nn.Module):
    """The joint model with the tensors of `adapt`. Without a `weight` its input need not be features."""

    factor: torch.Tensor
    bias: torch.Tensor
    weight: torch.Tensor | None

    def __init__(self, joint: nn.Module, tensors: Tensors) -> None:
        super().__init__()
        self.joint = joint
        for name in ("factor", "bias", "weight"):
            self.register_buffer(name, tensors.get(name))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """The input of the joint model -> logits (B, K)."""
        return self.blend(self.joint(x), x)

    def blend(self, logits: torch.Tensor, x: torch.Tensor) -> torch.Tensor:
        """The logits of the joint model for x -> those of this one."""
        return self.factor * logits + (self.bias if self.weight is None else Head(self.weight, self.bias)(x))


def adapt(joint: torch.Tensor, own: OwnModel | None, train: torch.Tensor, val: torch.Tensor, balanced: bool) -> Tensors:
    """The tensors of a PersonalModel.

    All blends are averaged by their merit on the validation images. Both models have seen the training images.

    joint: its scores (N, K) for the validation images. own: None if the joint model does not take features.
    train, val: the labels. balanced: all classes count the same, so the mix of classes is taken out, not put in.
    """
    classes, sign = joint.shape[1], -1 if balanced else 1
    mix = sign * _log_frequencies(train, classes)
    parts = torch.stack([joint, own.validation if own else joint, mix.expand_as(joint)], dim=2)
    blends = torch.cartesian_prod(*map(torch.tensor, (JOINT, OWN if own else (0.0,), MIX)))
    losses = torch.stack([brier(parts @ blend, val, balanced) for blend in blends])
    factor, of_own, of_mix = merit(losses) @ blends
    head = {"bias": of_mix * sign * _log_frequencies(torch.cat([train, val]), classes)}
    if own:
        head = {"bias": head["bias"] + of_own * own.head.bias, "weight": of_own * own.head.weight}
    if val.dim() > 1:  # the neutral logit gets nothing
        head = {name: torch.cat([t, torch.zeros_like(t[:1])]) for name, t in head.items()}
    return head | {"factor": factor.reshape(1).clone()}


def folder_name(client: str, version: int) -> str:
    """Where a site keeps a personal model: apart from the client's private state, whose older files are deleted."""
    return f"personal-v{version}-{digest(client.encode())[:16]}"  # as short as a name must be


def fits(tensors: Tensors, classes: int, dim: int | None) -> bool:
    """Whether these are the tensors of a PersonalModel. dim: of the features; None for a model that takes images."""
    shapes = {"factor": (1,), "bias": (classes,)} | ({"weight": (classes, dim)} if dim else {})
    return {name: tuple(t.shape) for name, t in tensors.items()} == shapes


def _log_frequencies(y: torch.Tensor, classes: int) -> torch.Tensor:
    """With half an image more in each class. With several labels they are log-odds."""
    shares = (indicators(y, classes).sum(dim=0) + 0.5) / (len(y) + 1)
    return shares.log() if y.dim() == 1 else shares.logit()
