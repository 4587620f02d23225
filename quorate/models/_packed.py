"""Linear layers whose frozen weights are packed once into the layout of the CPU's matrix kernels.

Otherwise the kernels pack them in every call, which takes a fifth of the time of a single image. The operations are
those that torch's own compiler uses. They are private, so a layer without them computes as usual.
"""

from collections.abc import Callable
from functools import partial
from typing import cast
from weakref import WeakKeyDictionary

import torch
from torch import nn

from quorate.models._module_copies import replaced, with_forward

MAX_BYTES = 2**29
"""The most memory for the packed copy of a tower's weights. That of a ViT-B takes 340 MB in fp32."""

MIN_ROWS = 16
"""With fewer rows of input, the kernels do not pack."""

Product = Callable[[torch.Tensor], torch.Tensor]

_PRODUCTS: WeakKeyDictionary[nn.Linear, dict[tuple[int, torch.dtype], Product | None]] = WeakKeyDictionary()
"""For each layer, by the number of rows and the type that its weights were packed for."""


def packed(tower: nn.Module, dtype: torch.dtype = torch.float32) -> nn.Module:
    """A frozen tower on the CPU, for inputs of one shape, on one thread and without gradients.

    Each layer is packed when it is first used. dtype: of the products; bfloat16 under autocast, else float32.
    """
    tower = with_fewer_copies(tower)
    weights = sum(layer.weight.numel() for layer in tower.modules() if type(layer) is nn.Linear)
    return with_forward(tower, nn.Linear, partial(_forward, dtype)) if weights * dtype.itemsize <= MAX_BYTES else tower


def with_fewer_copies(tower: nn.Module) -> nn.Module:
    """A copy that gives the same bits, and moves less memory between its products. That saves 7 % with SigLIP."""
    layers, parts = dict(tower.named_modules()), {}
    for name, layer in layers.items():
        if name.endswith((".mlp.act", ".mlp.gelu")):  # of timm and of open_clip; nothing else reads their input
            parts[name] = with_forward(layer, nn.GELU, _in_place)
        elif name == "trunk.patch_embed.proj" and "trunk.attn_pool" in layers:  # a mean would add in another order
            parts[name] = with_forward(layer, nn.Conv2d, _channels_last)
    return replaced(tower, parts)


def _in_place(layer: nn.GELU, x: torch.Tensor) -> torch.Tensor:
    return cast(torch.Tensor, torch.ops.aten.gelu_(x, approximate=layer.approximate))


def _channels_last(layer: nn.Conv2d, x: torch.Tensor) -> torch.Tensor:
    """Without a class token, each block of timm would transpose the patches twice."""
    return layer.forward(x).contiguous(memory_format=torch.channels_last)


def _forward(dtype: torch.dtype, layer: nn.Linear, x: torch.Tensor) -> torch.Tensor:
    rows, products = x.shape[:-1].numel(), _PRODUCTS.setdefault(layer, {})
    if (rows, dtype) not in products:
        products[rows, dtype] = _pack(layer, rows, dtype) if rows >= MIN_ROWS else None
    return (products[rows, dtype] or layer.forward)(x)


def _pack(layer: nn.Linear, rows: int, dtype: torch.dtype) -> Product | None:
    """The layer's product: by MKL in float32, else by oneDNN. None if this torch or this processor lacks it."""
    weight, bias = layer.weight.to(dtype), None if layer.bias is None else layer.bias.to(dtype)
    try:
        if dtype == torch.float32:
            linear, reordered = torch.ops.mkl._mkl_linear, torch.ops.mkl._mkl_reorder_linear_weight(weight, rows)
            return lambda x: linear(x, reordered, weight, bias, rows)
        linear, reordered = torch.ops.mkldnn._linear_pointwise, torch.ops.mkldnn._reorder_linear_weight(weight, rows)
        return lambda x: linear(x.to(dtype), reordered, bias, "none", [], "")
    except AttributeError, RuntimeError:
        return None
