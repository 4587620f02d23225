"""A copy of a frozen image tower that gives the same bits, and moves less memory for each image."""

import copy

import torch
from torch import nn

from quorate.models._module_copies import replaced, with_forward

MAX_BYTES = 2**30
"""The most memory for a copy of the weights in bf16. That of a ViT-B takes 170 MB."""


def with_fewer_copies(tower: nn.Module) -> nn.Module:
    """Without a class token, each block of timm would transpose the patches twice."""
    name = "trunk.patch_embed.proj"
    layers = dict(tower.named_modules())
    if name not in layers or "trunk.attn_pool" not in layers:  # a mean would add in another order
        return tower
    return replaced(tower, {name: with_forward(layers[name], nn.Conv2d, _channels_last)})


def _channels_last(layer: nn.Conv2d, x: torch.Tensor) -> torch.Tensor:
    return layer.forward(x).contiguous(memory_format=torch.channels_last)


def for_autocast(tower: nn.Module) -> nn.Module:
    """The linear layers get their weights in bf16 once. Autocast would convert them for each image."""
    layers = {name: layer for name, layer in tower.named_modules() if type(layer) is nn.Linear}
    if 2 * sum(layer.weight.numel() for layer in layers.values()) > MAX_BYTES:
        return tower
    return replaced(tower, {name: copy.deepcopy(layer).bfloat16() for name, layer in layers.items()})
