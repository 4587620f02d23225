"""Narrow CLIPs with random weights, in the shapes of the published ones."""

import json
from pathlib import Path
from typing import Any

import open_clip
import torch
from safetensors.torch import save_file

from quorate.compute.tensors import generator
from quorate.models.open_clip import OpenClip

TEXT = {"context_length": 20, "vocab_size": 49408, "width": 32, "heads": 2, "layers": 2}
VISION = {
    "B/32": {"image_size": 224, "patch_size": 56, "width": 64, "head_width": 32, "layers": 2},
    "three heads": {"image_size": 224, "patch_size": 56, "width": 96, "head_width": 32, "layers": 1},
    "B/16": {"image_size": 224, "patch_size": 16, "width": 32, "head_width": 16, "layers": 1},
    "ResNet": {"image_size": 224, "layers": [1, 1, 1, 1], "width": 4, "head_width": 32},
}
TWO_BLOCKS = {"two blocks": VISION["B/16"] | {"layers": 2}}
PIXELS = torch.randn(4, 3, 224, 224, generator=generator(0))


def clip(folder: Path, vision: str = "B/16", precision: Any = "fp32") -> OpenClip:
    """A narrow CLIP with random weights, which counts as large because of its 224 pixels."""
    config = {"embed_dim": 16, "vision_cfg": (VISION | TWO_BLOCKS)[vision], "text_cfg": TEXT}
    if not (folder / "open_clip_config.json").exists():
        draw = generator(0)
        with torch.random.fork_rng():
            tensors = open_clip.CLIP(**config).state_dict()
        noisy = {k: t + 0.05 * torch.randn(t.shape, generator=draw) if t.dim() else t for k, t in tensors.items()}
        save_file(noisy, folder / "open_clip_model.safetensors")
        (folder / "open_clip_config.json").write_text(json.dumps({"model_cfg": config}))
    return OpenClip(OpenClip.Params(weights=folder, precision=precision))
