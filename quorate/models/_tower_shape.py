"""Finds out whether an image tower is a stack of transformer blocks. Inner blocks and int8 need one.

Of timm's towers, those of BiomedCLIP, PE-Core, EVA, ViTamin and MobileCLIP2-B are such stacks. Those of ConvNeXt, Swin
and MobileCLIP2-S0 are not.
"""

import json
import re
import warnings
from collections.abc import Mapping
from functools import cache
from typing import Any

import torch

from quorate.models._build import SHAPES_ONLY, library
from quorate.models._towers import prepare, siglip_sizes, trained_tower

TIMM_TOWERS = {"base": (12, 768), "large": (24, 1024), "so400m": (27, 1152), "giantopt": (40, 1536)}
"""The depth and the width of timm's SigLIP towers. Asking timm takes seconds, which a run on cached features saves."""

NOT_INSPECTED = "this run does not inspect the image tower (a new one does with the backbone's `inspect_tower: true`)"


def depth_and_width(vision: Mapping[str, Any], *, inspect: bool = True) -> tuple[int, int] | None:
    """The number of blocks and the length of a token; None for another kind of tower. vision: its config.

    inspect: try the tower out if its config does not tell. Stored runs rely on the answers without it.
    """
    if not (name := trained_tower(dict(vision))):
        depth = vision.get("layers", 12)
        return (depth, vision.get("width", 768)) if isinstance(depth, int) else None  # a ResNet lists its stages
    if sizes := siglip_sizes(dict(vision)):
        width, _, depth, *_ = sizes
        return depth, width
    if (size := re.fullmatch(r"vit_([a-z0-9]+)_patch\d+_siglip_\d+", name)) and size[1] in TIMM_TOWERS:
        return TIMM_TOWERS[size[1]]
    if not inspect:
        return None
    prepare({"vision_cfg": vision, "text_cfg": {}}, None)
    return _inspected(vision["timm_model_name"], json.dumps(vision.get("image_size", 224)))


def needs_inspection(vision: Mapping[str, Any]) -> bool:
    """Whether the tower is a stack of transformer blocks, although its config does not tell."""
    return depth_and_width(vision) != depth_and_width(vision, inspect=False)


@cache
def _inspected(name: str, image_size: str) -> tuple[int, int] | None:
    """Pass the shape of an image through a tower of timm without weights. image_size: as JSON."""
    tower_class = library().timm_model.TimmModel
    try:
        with SHAPES_ONLY, torch.no_grad(), torch.random.fork_rng(devices=[]), warnings.catch_warnings(action="ignore"):
            tower = tower_class(name, embed_dim=1, image_size=json.loads(image_size), pool="").eval()
            image, blocks = torch.empty(1, 3, *tower.image_size), list(range(len(tower.trunk.blocks)))
            found = tower.forward_intermediates(image, blocks, intermediates_only=True, output_fmt="NLC")
        ((_, _, width),) = {tokens.shape for tokens in found["image_intermediates"]}
    except Exception:  # towers without blocks, or without tokens of one shape, raise all kinds of errors
        return None
    return len(blocks), width
