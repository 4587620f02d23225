"""A frozen vision transformer whose matrix products are in int8, on a CPU. Everything between them stays in fp32.

Each output of a layer has its own scale for the weights, and each token has its own for the inputs. Nothing is
calibrated, so a feature depends on no other image. Caches outlive this code, so a change of its arithmetic needs a new
`image_variant`.

Features can differ between kinds of processor, because a difference in the last bit can change a rounding. The
quantised weights take one more byte each, which is 85 MB for SigLIP.
"""

from collections.abc import Mapping
from functools import cache, partial
from math import gcd
from typing import Any

import numpy as np
import torch
from numpy.typing import NDArray
from torch import nn
from torch.nn import functional

from quorate.models._module_copies import replaced, with_forward
from quorate.models._packed import packed
from quorate.models._tower_shape import depth_and_width

INSTRUCTIONS = ("AVX2", "AVX512")
"""As torch names them. On other processors, its kernels for int8 are missing or slower than those for fp32."""

MIXED_CHANNELS = 32
"""A few input channels are ten times as large as the others, and would make the steps coarse. So each group of this
many channels is rotated, and the weights are rotated to match."""

MIDDLE, LOW = 128, 24
"""The byte that stands for zero: for inputs of both signs, and for those from a GELU, which are never below -0.17.
Zero must be exact. Most outputs of a GELU are near it, and their errors would add up."""

AFTER_GELU = (".mlp.fc2", ".mlp.c_proj")
"""The names of such layers in timm and in open_clip."""

KEPT_IN_FP32 = ("blocks.0.mlp.fc2", "blocks.0.mlp.c_proj")
"""In int8, this layer would cause up to a third of SigLIP's error, and most of it on a plain background."""

SMALLEST_STEP = 1e-20
"""For a token or an output whose numbers are all zero."""


_CONVOLUTION = ([1, 1], [0, 0], [1, 1], 1)
"""Stride, padding, dilation and groups. On AVX2, oneDNN's 1 x 1 convolution is faster than its matrix product, which
arranges the weights again in every call."""

_FLOAT_OUTPUT: tuple[object, ...] = (1.0, 0, torch.float32, "none", [], "")
"""Its scale, its zero, its type, and no activation."""


def obstacle(vision: Mapping[str, Any]) -> str:
    """Why this machine cannot compute an image tower in int8; empty if it can. vision: the tower's config."""
    if depth_and_width(vision) is None:
        return "int8 is only for the vision transformers whose blocks all have one shape"
    if torch.backends.cpu.get_cpu_capability() not in INSTRUCTIONS:
        return "int8 needs a processor with AVX2"
    return "" if _has_exact_kernels() else "this build of torch has no working kernels for int8"


@cache
def _has_exact_kernels() -> bool:
    """Tries the largest sums that can occur. The operations are private to torch's compiler, and may change."""
    weight = torch.tensor([[127, 1], [-64, -64], [1, 127], [127, -127]], dtype=torch.float32).repeat(8, 32)
    inputs = np.full((16, 64), 255, dtype=np.uint8)
    try:
        found = Kernel(weight, weight.new_ones(32), weight.new_zeros(32))(inputs)
    except AttributeError, RuntimeError:
        return False
    return torch.equal(found, 255 * weight.sum(dim=1).expand(16, 32))


def quantised(tower: nn.Module) -> nn.Module:
    """A copy of a tower for one image at a time, on one thread and without gradients."""
    parts: dict[str, nn.Module] = {}
    for name, layer in tower.named_modules():
        if not ("blocks." in name or name.endswith("attn_pool.kv")):  # the other layers get a single token
            continue
        if name.rpartition(".")[0] in parts:
            continue
        if name.endswith(KEPT_IN_FP32):
            parts[name] = packed(layer)
        elif type(layer) is nn.Linear:
            product = Product(layer.weight, layer.bias, zero=LOW if _follows_gelu(tower, name) else MIDDLE)
            parts[name] = with_forward(layer, nn.Linear, partial(_linear, product))
        elif _is_plain_attention(layer):
            parts[name] = SelfAttention(layer)
        elif type(layer) is nn.GELU:
            parts[name] = with_forward(layer, nn.GELU, _gelu)
    return replaced(tower, parts)


def _is_plain_attention(layer: Any) -> bool:
    """Whether it is open_clip's, without norms or learned scales."""
    if getattr(layer, "in_proj_weight", None) is None:
        return False
    return not any(name.startswith(("ln_", "logit_scale", "head_scale")) for name in layer.state_dict())


def _follows_gelu(tower: nn.Module, name: str) -> bool:
    """Whether a layer takes the activation's output. A gate or a norm between them, as in EVA, gives both signs."""
    if not name.endswith(AFTER_GELU):
        return False
    mlp, width = tower.get_submodule(name.rpartition(".")[0]), tower.get_submodule(name).in_features
    widths = [layer.out_features for layer in mlp.children() if isinstance(layer, nn.Linear)]
    return widths[:-1] == [width] and isinstance(getattr(mlp, "norm", None), nn.Identity | None)


def _linear(product: "Product", _: nn.Linear, x: torch.Tensor) -> torch.Tensor:
    return product(x)


def _gelu(_: nn.GELU, x: torch.Tensor) -> torch.Tensor:
    """In place. It uses erf even if the model has tanh: that is three times as fast, and differs by at most 0.0005."""
    found: torch.Tensor = torch.ops.aten.gelu_.default(x)
    return found


class SelfAttention(nn.Module):
    """Stands in for the attention in a block of open_clip, whose first projection is no layer."""

    def __init__(self, layer: Any) -> None:
        super().__init__()
        self.heads = layer.num_heads
        self.in_proj = Product(layer.in_proj_weight, layer.in_proj_bias)
        self.out_proj = Product(layer.out_proj.weight, layer.out_proj.bias)

    def forward(self, tokens: torch.Tensor, *_: object, **__: object) -> torch.Tensor:
        """(B, T, W) -> (B, T, W). An image tower passes the tokens as keys and values too, and has no mask."""
        query, key, value = self.in_proj(tokens).view(*tokens.shape[:2], 3, self.heads, -1).permute(2, 0, 3, 1, 4)
        heads = functional.scaled_dot_product_attention(query, key, value)
        return self.out_proj(heads.transpose(1, 2).flatten(2))


class Product:
    """A linear layer in int8, from float32 (..., K) to float32 (..., N).

    zero: MIDDLE, or LOW. With LOW it overwrites its input, which is the largest tensor of a block.
    """

    def __init__(self, weight: torch.Tensor, bias: torch.Tensor | None, zero: int = MIDDLE) -> None:
        self._zero, self._bias = zero, weight.new_zeros(len(weight)) if bias is None else bias
        self._rotation = _rotation(gcd(weight.shape[1], MIXED_CHANNELS)) if zero == MIDDLE else None
        self._offsets = weight.new_full(weight.shape[1:], zero + 0.5)  # the cast to bytes rounds down
        integers, steps = _integer_weights(self._rotated(weight))
        self._kernel = Kernel(integers, steps, -zero * steps * integers.sum(dim=1))

    def __call__(self, tokens: torch.Tensor) -> torch.Tensor:
        x = self._rotated(tokens)
        steps = self._steps(x)
        with np.errstate(invalid="ignore"):  # a token that is not finite gives outputs that are not finite
            inputs = torch.addcdiv(self._offsets, x, steps, out=x).numpy().astype(np.uint8)  # faster than torch's cast
        y = self._kernel(inputs)
        return torch.addcmul(self._bias, y, steps, out=y)

    def _rotated(self, x: torch.Tensor) -> torch.Tensor:
        if self._rotation is None:
            return x
        return torch.mm(x.reshape(-1, self._rotation.shape[0]), self._rotation).view(x.shape)

    def _steps(self, x: torch.Tensor) -> torch.Tensor:
        """For each token the finest step with which it fits into a byte, (..., 1)."""
        up, down = x.amax(dim=-1).numpy() / (255 - self._zero), x.amin(dim=-1).numpy() / -self._zero
        return torch.from_numpy(np.maximum(np.maximum(up, down), SMALLEST_STEP)[..., None])


class Kernel:
    """oneDNN's product of bytes (..., K) and integer weights (N, K), times `steps` (N,) plus `bias` (N,).

    The first call packs the weights for its number of tokens. Weights that are packed for another number give the same
    results, but can be a hundred times slower.
    """

    def __init__(self, integers: torch.Tensor, steps: torch.Tensor, bias: torch.Tensor) -> None:
        self._filters, self._steps = integers.to(torch.int8)[:, :, None, None], steps
        self._scaling = (steps, torch.zeros_like(steps, dtype=torch.int64), bias)

    def __call__(self, inputs: NDArray[np.uint8]) -> torch.Tensor:
        row = inputs.reshape(1, 1, -1, inputs.shape[-1])  # the tokens become pixels, with the channels last in memory
        pixels, convolve = torch.from_numpy(row.transpose(0, 3, 1, 2)), torch.ops.onednn.qconv2d_pointwise.default
        if not (filters := self._filters).is_mkldnn:
            filters = torch.ops.onednn.qconv_prepack(filters, self._steps, 1.0, 0, *_CONVOLUTION, list(pixels.shape))
            self._filters = filters
        found: torch.Tensor = convolve(pixels, 1.0, 0, filters, *self._scaling, *_CONVOLUTION, *_FLOAT_OUTPUT)
        return found.permute(0, 2, 3, 1).view(*inputs.shape[:-1], -1)


def _integer_weights(weight: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
    """Weights (N, K) as integers, and the step of each output (N,).

    AVX2 adds the products of two neighbouring channels in 16 bits, and saturates above 32,767. With inputs of up to
    255, that cannot happen if the sum of the two weights is at most 128. Their rounding can add 1 to the 127 below.
    """
    pairs = weight[:, :-1:2] + weight[:, 1::2]
    extremes = [weight.amax(dim=1), -weight.amin(dim=1), pairs.amax(dim=1), -pairs.amin(dim=1)]
    steps = (torch.stack(extremes).amax(dim=0) / 127).clamp_min(SMALLEST_STEP)
    return (weight / steps[:, None]).round_(), steps


@cache
def _rotation(size: int) -> torch.Tensor:
    """Hadamard's orthogonal matrix, which spreads each channel evenly over all. size: a power of 2."""
    if size == 1:
        return torch.ones(1, 1, dtype=torch.float32)
    half = _rotation(size // 2) * 0.5**0.5
    return torch.cat([torch.cat([half, half], dim=1), torch.cat([half, -half], dim=1)])
