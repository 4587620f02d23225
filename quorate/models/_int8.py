"""A frozen vision transformer whose blocks have their matrix products in int8, on a CPU.

The tower's own code still runs, so any size of input works, and so do inner blocks and heat maps. Only its attention,
its MLPs and other linear layers go to ONNX Runtime. Nothing is calibrated, so a feature depends on no other image.

Features can differ between kinds of processor, because a difference in the last bit can change a rounding. They all
share one cache. The quantised weights take two more bytes each, which is 170 MB for SigLIP.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

import torch
from torch import nn

from quorate.compute.lasting_threads import run_all
from quorate.models._build import library
from quorate.models._module_copies import replaced
from quorate.models._tower_shape import depth_and_width

INSTRUCTIONS = ("AVX2", "AVX512")
"""As torch names them. On other processors, such as Arm's, we have not measured whether int8 is faster than fp32."""

MOST_THREADS = 8
"""That share one image. Each layer has threads of its own."""


def obstacle(vision: Mapping[str, Any]) -> str:
    """Why this machine cannot compute an image tower in int8; empty if it can. vision: the tower's config."""
    if depth_and_width(vision) is None:
        return "int8 is only for the vision transformers whose blocks all have one shape"
    return "" if torch.backends.cpu.get_cpu_capability() in INSTRUCTIONS else "int8 needs a processor with AVX2"


def quantised(tower: nn.Module, threads: int = 1, *, shares_images: bool = False) -> nn.Module:
    """A copy of a tower for one image at a time, without gradients. threads: how many make its layers.

    shares_images: they also share the work on each image. It is then done sooner, but many images take longer.
    """
    per_image = min(threads, MOST_THREADS) if shares_images else 1
    jobs: dict[str, Callable[[], nn.Module]] = {}
    for name, layer in tower.named_modules():
        has_all_tokens = "blocks." in name or name.endswith("attn_pool.kv")
        if has_all_tokens and name.rpartition(".")[0] not in jobs and (job := _conversion(layer)):
            jobs[name] = partial(job, threads=per_image)
    return replaced(tower, dict(zip(jobs, run_all(jobs.values(), "tower", threads), strict=True)))


def _conversion(layer: Any) -> Callable[..., nn.Module] | None:
    """Makes the layer in int8. None for one with further steps, such as a gate, whose parts are converted instead."""
    from timm.layers.attention import Attention  # noqa: PLC0415
    from timm.layers.mlp import Mlp  # noqa: PLC0415

    from quorate.models import _onnx_layers  # noqa: PLC0415  (a run on cached features needs none of these)

    steps: list[Any] = [step for step in layer.children() if not isinstance(step, nn.Identity | nn.Dropout)]
    kinds = [type(step) for step in steps]
    weights = [(step.weight, step.bias) for step in steps if type(step) is nn.Linear]
    if type(layer) is nn.Linear:
        return partial(_onnx_layers.linear, (layer.weight, layer.bias))
    if type(layer) in (Mlp, nn.Sequential) and kinds == [nn.Linear, nn.GELU, nn.Linear]:
        return partial(_onnx_layers.mlp, weights[0], weights[1], steps[1].approximate)
    if type(layer) is Attention and kinds == [nn.Linear, nn.Linear]:
        return partial(_onnx_layers.attention, weights[0], weights[1], layer.num_heads, layer.scale)
    if type(layer) is library().transformer.Attention and kinds == [nn.Linear] and _has_fixed_scales(layer):
        qkv = (layer.in_proj_weight, layer.in_proj_bias)
        return partial(_onnx_layers.attention, qkv, weights[0], layer.num_heads, layer.scale)
    return None


def _has_fixed_scales(attention: Any) -> bool:
    return attention.in_proj_weight is not None and attention.logit_scale is None and attention.head_scale is None
