"""The common base of adapters that change the weights of CLIP's image tower.

The tower is shared: it is neither copied nor sent, and stays in evaluation mode on the backbone's device. The model
itself may be elsewhere: its parameters and images are then copied to the tower in each step.

Every epoch and evaluation counts its images as encoded, and a second run is no faster than the first. If an image
can no longer be read, its owner is left out of that version. The owners of one task train one after the other.
"""

import copy
from abc import abstractmethod
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial
from typing import Literal

import torch
from torch import nn
from torch.func import functional_call

from quorate.compute.device import bf16, has_fast_bf16, repeatable_attention
from quorate.compute.fused_attention import Runner, fused_attention
from quorate.compute.tensors import Tensors, on_device
from quorate.learning.readout import Cosine
from quorate.learning.setting import Setting
from quorate.schemas.errors import ConfigError

Precision = Literal["fp32", "bf16", "auto"]


def image_tower(setting: Setting) -> nn.Module:
    """The image tower of the run's backbone. Raises ConfigError if it cannot be trained."""
    if setting.vision is None:
        raise ConfigError("the image tower of this backbone cannot be trained")
    return setting.vision.image_tower()


def precision_for(asked: Precision, setting: Setting) -> Precision:
    """Return the precision of a TowerModel. `auto` stays only if the backbone rounds on its device, to bf16 or int8."""
    return "bf16" if asked == "auto" and not getattr(setting.vision, "image_variant", "") else asked


def precision_warnings(precision: Precision, setting: Setting) -> Iterator[str]:
    """A warning if this worker cannot compute in the precision."""
    devices = {p.device for p in image_tower(setting).parameters()}
    if precision == "bf16" and not any(device.type == "cuda" and has_fast_bf16(device) for device in devices):
        yield "precision has no effect on a worker like this one, because bf16 needs a GPU from Ampere on"


def parameter_name(name: str) -> str:
    """The name of a weight of the tower without dots, which torch does not allow in names of parameters."""
    return name.replace(".", "-")


class TowerModel(nn.Module):
    """logits = scale * cos(tower(x; weights), class text), with weights that a subclass makes of its parameters."""

    def __init__(self, tower: nn.Module, texts: torch.Tensor, scale: float, precision: Precision = "fp32") -> None:
        super().__init__()
        self.precision = precision
        self.readout: nn.Module = Cosine(texts, scale)
        self.tower: Callable[[], nn.Module] = lambda: tower  # not a submodule, so that copies of this model share it
        self._fused: Runner | None = None

    @abstractmethod
    def weights(self) -> Tensors:
        """The changed weights by their names in the tower. Gradients reach the parameters."""

    def trained_weights(self, device: torch.device) -> Tensors:
        """The same on the tower's device, for a pass whose gradients are needed."""
        return on_device(self.weights(), device)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Preprocessed images (B, 3, H, W) -> logits (B, K)."""
        tower = self.tower()
        device = next((p.device for p in tower.parameters()), x.device)
        weights = self.trained_weights(device) if torch.is_grad_enabled() else on_device(self.weights(), device)
        encode = partial(self.features, x.to(device), weights)
        with repeatable_attention(device), self._autocast(device):
            features = self._fused(encode) if self._fused else encode()
        logits: torch.Tensor = self.readout(features.float().to(x.device))
        return logits

    @property
    def can_fuse_attention(self) -> bool:
        """Whether the tower computes in bf16 on a CUDA GPU."""
        device = next(self.tower().parameters()).device
        return self.precision != "fp32" and device.type == "cuda" and has_fast_bf16(device)

    @contextmanager
    def fast_attention(self) -> Iterator[None]:
        """Train with fused attention in this block, if the device has it. Only the rounding differs."""
        with fused_attention() if self.can_fuse_attention else nullcontext() as runner:
            self._fused = runner
            try:
                yield
            finally:
                self._fused = None

    def _autocast(self, device: torch.device) -> AbstractContextManager[object]:
        if self.precision == "auto" and has_fast_bf16(device):
            return torch.autocast(device.type, torch.bfloat16)
        return bf16(device) if self.precision == "bf16" else nullcontext()

    def features(self, x: torch.Tensor, weights: Tensors) -> torch.Tensor:
        """The output of the tower with these weights, (B, D). Everything is on the tower's device."""
        features: torch.Tensor = functional_call(self.tower(), weights, (x,))
        return features

    @torch.no_grad()
    def settled(self) -> nn.Module:
        """The trained model with its own copy of the tower, for predictions."""
        tower = copy.deepcopy(self.tower()).cpu().eval()
        tower.load_state_dict({name: t.detach() for name, t in self.weights().items()}, strict=False)
        return nn.Sequential(tower, self.readout)


def matrices(tower: nn.Module) -> Tensors:
    """The weights of linear layers, attention projections and ungrouped convolutions, by name."""
    weights: Tensors = {}
    for prefix, module in tower.named_modules():
        if (projections := getattr(module, "in_proj_weight", None)) is not None:
            weights[f"{prefix}.in_proj_weight".lstrip(".")] = projections
        elif isinstance(module, nn.Linear) or (isinstance(module, nn.Conv2d) and module.groups == 1):
            weights[f"{prefix}.weight".lstrip(".")] = module.weight
    return weights
