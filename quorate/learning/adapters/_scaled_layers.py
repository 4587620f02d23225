"""Scales and shifts the outputs of an image tower's layers, differently for each image of a batch."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any

import torch
from torch import nn

from quorate.schemas.errors import ConfigError


def widths(tower: nn.Module) -> dict[nn.Module, int]:
    """The layers to scale, each with its number of outputs. Raises ConfigError.

    In a tower with batch norms these are the batch norms. In others they are convolutions, layer norms, attentions and
    linear layers.
    """
    found: dict[nn.Module, int] = {m: m.num_features for m in tower.modules() if isinstance(m, nn.BatchNorm2d)}
    if found:
        return found
    attentions = [m for m in tower.modules() if isinstance(m, nn.MultiheadAttention)]
    never_called = {attention.out_proj for attention in attentions}
    for layer in tower.modules():
        if isinstance(layer, nn.MultiheadAttention):
            found[layer] = layer.embed_dim
        elif isinstance(layer, nn.LayerNorm):
            found[layer] = layer.normalized_shape[-1]
        elif isinstance(layer, nn.Linear | nn.Conv2d) and layer not in never_called:
            found[layer] = len(layer.weight)
    pools_by_attention = getattr(tower, "attn_pool", None) is not None  # its queries belong to no image
    if not found or pools_by_attention or not all(attention.batch_first for attention in attentions):
        raise ConfigError("the layers of this image tower cannot be scaled image by image", hint="use inside: false")
    return found


@contextmanager
def scaled(tower: nn.Module, scales: torch.Tensor, shifts: torch.Tensor) -> Iterator[None]:
    """In the block, each layer returns scale * output + shift. scales, shifts: (B, sum of `widths`)."""
    layers = widths(tower)
    parts = (torch.split(t, list(layers.values()), dim=1) for t in (scales, shifts))
    with ExitStack() as hooks:
        for layer, scale, shift in zip(layers, *parts, strict=True):
            hooks.enter_context(layer.register_forward_hook(partial(_scale, scale, shift)))
        yield


def _scale(scale: torch.Tensor, shift: torch.Tensor, layer: nn.Module, inputs: Any, output: Any) -> Any:
    if isinstance(output, tuple):  # an attention also returns its weights
        return _scale(scale, shift, layer, inputs, output[0]), *output[1:]
    scale, shift = scale.to(output), shift.to(output)
    if any(kind.__name__.endswith("2d") for kind in type(layer).__mro__):  # also timm's LayerNorm2d
        return output * scale[:, :, None, None] + shift[:, :, None, None]
    tokens = output.reshape(scale.shape[0], -1, scale.shape[1])
    return (tokens * scale[:, None] + shift[:, None]).reshape(output.shape)
