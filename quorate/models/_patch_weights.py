"""An image's features as a function of one weight for each patch. All weights are 1, so the features do not change.

A weight acts where the tower averages over its patches: in the statistics of the inner blocks, and in the last
attention. Gradients therefore pass through one layer of a transformer. That layer has its original weights, and all
earlier ones compute as for a prediction, also in int8.
"""

from collections.abc import Sequence
from math import isqrt
from typing import Any

import torch
from torch import nn
from torch.nn import functional
from torch.overrides import TorchFunctionMode

from quorate.models._base import Backbone
from quorate.models._clip import DTYPES, Clip
from quorate.models._module_copies import replaced
from quorate.models._reproducible import deterministic
from quorate.models._tower_shape import depth_and_width
from quorate.schemas.errors import ConfigError

SMALLEST_GRID = 7
"""A ResNet's patches are the positions of its last stage. It has 7 a side with 224 pixels."""


def has_patches(backbone: Backbone) -> bool:
    """Whether `weighted_features` takes this backbone. Builds no model."""
    if not isinstance(backbone, Clip) or type(backbone).encode_images is not Clip.encode_images:
        return False
    architecture = backbone.checkpoint.architecture
    vision = architecture["vision_cfg"]
    is_known = not vision.get("timm_model_name") or depth_and_width(vision) is not None
    return is_known and backbone.transform is not None and "multimodal_cfg" not in architecture


def is_coarse(clip: Clip) -> bool:
    """Whether this is a ResNet with too few patches for a map. Weights in its earlier stages miss the evidence."""
    tower = clip._model.visual
    return hasattr(tower, "layer4") and min(tower.image_size) // 32 < SMALLEST_GRID


@torch.enable_grad()
def weighted_features(clip: Clip, pixels: torch.Tensor, blocks: Sequence[int]) -> tuple[torch.Tensor, torch.Tensor]:
    """The raw features (D,) of a preprocessed image (3, H, W), and the weights (S, S) that they depend on.

    Both are on the CPU. blocks: the inner blocks whose statistics follow the embedding. Raises ConfigError.
    """
    name = _last_layer(clip._model.visual)
    layer = _WeightedLayer(clip._model.visual.get_submodule(name), is_pool=name.endswith("attn_pool"))
    tower: Any = replaced(clip._image_encoder.visual, {name: layer})
    x = pixels[None].to(clip.device, DTYPES[clip.checkpoint.precision])
    with deterministic(), clip._autocast():
        if not blocks:
            return tower(x)[0].float().cpu(), layer.weights
        found = tower.forward_intermediates(x, [number - 1 for number in blocks], output_fmt="NLC")
    statistics = (
        _statistics(tokens[0].detach().float().cpu(), layer.weights) for tokens in found["image_intermediates"]
    )
    return torch.cat([found["image_features"][0].float().cpu(), *statistics]), layer.weights


def _last_layer(tower: Any) -> str:
    """The name of the layer in which the weights act."""
    if hasattr(tower, "layer4"):
        return "layer4"
    prefix, trunk = ("trunk.", tower.trunk) if hasattr(tower, "trunk") else ("", tower)
    if getattr(trunk, "attn_pool", None) is not None:
        return f"{prefix}attn_pool"
    blocks = "trunk.blocks" if prefix else "transformer.resblocks"
    return f"{blocks}.{len(tower.get_submodule(blocks)) - 1}"


def _statistics(tokens: torch.Tensor, weights: torch.Tensor) -> torch.Tensor:
    """Those of `_block_statistics` for tokens (S S, W), with weighted means."""
    tokens, shares = functional.layer_norm(tokens, tokens.shape[-1:]), weights.flatten() / weights.sum()
    mean = shares @ tokens
    return torch.cat([mean, (shares @ (tokens - mean).square()).clamp_min(1e-12).sqrt()])


class _WeightedLayer(nn.Module):
    """Takes the place of a tower's attention pool, its last block, or a ResNet's stage. weights: of its last call."""

    def __init__(self, layer: nn.Module, *, is_pool: bool) -> None:
        super().__init__()
        self.layer, self.is_pool, self.weights = layer, is_pool, torch.ones(0, 0)

    def forward(self, x: torch.Tensor, *args: Any, **options: Any) -> torch.Tensor:
        if x.dim() == 4:
            found = self.layer(x)
            return _scaled(found.flatten(2).mT, self._new_weights(found.shape[-1], x)).mT.reshape(found.shape)
        weights = self._new_weights(isqrt(x.shape[1]), x)
        with _WeightedAttention(weights.log()):
            found = self.layer(x, *args, **options)
        if self.is_pool and not found.requires_grad:
            raise ConfigError("heat maps need torch's own attention in the image tower", hint="unset TIMM_FUSED_ATTN")
        return found if self.is_pool else _scaled(found, weights)  # for towers that take the mean of the patches

    def _new_weights(self, side: int, like: torch.Tensor) -> torch.Tensor:
        self.weights = torch.ones(side, side, requires_grad=True)
        return self.weights.flatten().to(like.device)


def _scaled(tokens: torch.Tensor, weights: torch.Tensor) -> torch.Tensor:
    """Tokens (1, T, W) in which a weight of 0 would replace a patch by the mean one. Class tokens come first."""
    others, patches = torch.split(tokens, [tokens.shape[1] - len(weights), len(weights)], dim=1)
    change = (weights[:, None] - 1) * (patches - patches.mean(dim=1, keepdim=True))
    return torch.cat([others, patches + change.to(tokens.dtype)], dim=1)


class _WeightedAttention(TorchFunctionMode):
    """In this context, every attention adds a bias to its scores for the patches.

    Transformers keep facts about the whole image in a few patches, which get most of the attention (Darcet et al.,
    arXiv 2309.16588). SigLIP's lie at fixed places near the border, and would look like a stamp. So the bias is scaled
    down until no patch counts for more than an even share of a head's attention.
    """

    def __init__(self, bias: torch.Tensor) -> None:
        super().__init__()
        self._bias = bias

    def __torch_function__(self, func: Any, types: object, args: Any = (), kwargs: Any = None) -> Any:
        options = dict(kwargs or {})
        if func is not functional.scaled_dot_product_attention:
            return func(*args, **options)
        shares = (args[0] @ args[1].mT * (options.get("scale") or args[0].shape[-1] ** -0.5)).softmax(dim=-1)
        tokens, mask = shares.shape[-1], options.get("attn_mask")
        bias = functional.pad(self._bias, (tokens - len(self._bias), 0)) / (tokens * shares[0].detach()).clamp_min(1)
        return func(*args, **options | {"attn_mask": (bias if mask is None else bias + mask).to(args[0].dtype)})
