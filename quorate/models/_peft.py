"""Writes low-rank changes of an image tower as an adapter of PEFT, for the CLIPModel or SiglipModel of transformers."""

import json
from collections.abc import Mapping
from pathlib import Path

import torch
from torch.nn import functional

from quorate.compute.tensors import Tensors, pack
from quorate.models._transformers_names import image_layer

Factors = tuple[torch.Tensor, torch.Tensor]
"""up (out, r) and down (r, in). Their product is the change of a matrix."""

POOL = "vision_model.head.attention"
"""SigLIP's attention pool. PEFT changes its input and output projections only together, and with one rank."""
POOL_OUTPUT = f"{POOL}.base_layer.out_proj"

VERSION = "0.22.0"
"""Older releases of PEFT apply the change of POOL_OUTPUT twice. Newer ones imitate that unless the file names this."""


def write(factors: Mapping[str, Factors], tower: Tensors, base: str, folder: Path) -> None:
    """Write a new folder. factors, tower: by the names of open_clip. base: `NAME` or `NAME@REVISION` of the model.

    The factors hold the scaling, so each alpha equals its rank.
    """
    layers: dict[str, Factors] = {}
    for name, (up, down) in factors.items():
        layers |= _layers(image_layer(name), up, down.reshape(-1, *tower[name].shape[1:]))
    layers |= _pool(*(layers.pop(f"{POOL}.{part}", None) for part in ("q", "kv", "proj")))
    ranks = {name: len(down) for name, (_, down) in layers.items() if name != POOL_OUTPUT}
    rank = max(ranks.values(), key=[*ranks.values()].count)
    others = {name: own for name, own in ranks.items() if own != rank}
    model, _, revision = base.partition("@")
    config = {
        "peft_type": "LORA", "peft_version": VERSION, "base_model_name_or_path": model, "revision": revision or None,
        "r": rank, "lora_alpha": rank, "rank_pattern": others, "alpha_pattern": others, "target_modules": [*ranks],
    }  # fmt: skip
    tensors = {
        f"base_model.model.{name}.lora_{letter}.weight": factor.detach().clone()
        for name, both in layers.items()
        for letter, factor in zip("BA", both, strict=True)
    }
    folder.mkdir()
    (folder / "adapter_config.json").write_text(json.dumps(config, indent=2) + "\n", encoding="utf-8")
    (folder / "adapter_model.safetensors").write_bytes(pack(tensors))


def _layers(name: str, up: torch.Tensor, down: torch.Tensor) -> dict[str, Factors]:
    """transformers has three layers for a fused matrix. For a convolution, both factors are convolutions."""
    if name.endswith(".qkv"):
        return {name.replace("qkv", f"{part}_proj"): (own, down) for part, own in zip("qkv", up.chunk(3), strict=True)}
    return {name: (up[..., None, None] if down.dim() > 2 else up, down)}


def _pool(query: Factors | None, key_value: Factors | None, output: Factors | None) -> dict[str, Factors]:
    """timm has two matrices for the input projection, whose ranks add up. Zeros stand for what has not changed."""
    if not (changed := query or key_value or output):
        return {}
    width = changed[1].shape[1]

    def unchanged(rows: int) -> Factors:
        return torch.zeros(rows, 0), torch.zeros(0, width)

    ups, downs = zip(query or unchanged(width), key_value or unchanged(2 * width), strict=True)
    both = {POOL: (torch.block_diag(*ups), torch.cat(downs)), POOL_OUTPUT: output or unchanged(width)}  # type: ignore[no-untyped-call]
    rank = max(len(down) for _, down in both.values())
    return {
        name: (functional.pad(up, (0, rank - len(down))), functional.pad(down, (0, 0, 0, rank - len(down))))
        for name, (up, down) in both.items()
    }
