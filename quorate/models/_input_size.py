"""Gives a CLIP another size of its input than the one that it was trained with.

The size becomes a part of the architecture, and so of the fingerprint and of everything that is exported. `_build`
interpolates the position embeddings.
"""

from dataclasses import replace

from quorate.models._build import Checkpoint
from quorate.models._towers import RESIZED_NAME, trained_tower
from quorate.schemas.errors import ConfigError

STRIDE = 32
"""Pixels for each position in the last stage of a tower without patches."""


def with_size(checkpoint: Checkpoint, size: int | None) -> Checkpoint:
    """The checkpoint for images of so many pixels a side. None, and its own size, keep it. Raises ConfigError."""
    vision = checkpoint.architecture["vision_cfg"]
    if size is None or size == vision.get("image_size", 224):
        return checkpoint
    patch = checkpoint.patch_size or STRIDE
    if size % patch:  # the tower would not see the last pixels
        raise ConfigError(
            f"model.backbone.params.size: {size} is not a multiple of {patch}, the size of this tower's patches",
            hint=f"use {max(1, round(size / patch)) * patch}",
        )
    vision = vision | {"image_size": size}
    if vision.get("timm_model_name"):
        vision["timm_model_name"] = RESIZED_NAME.format(trained_tower(vision), size)
    architecture = checkpoint.architecture | {"vision_cfg": vision}
    preprocess = checkpoint.preprocess | {"size": size}
    return replace(checkpoint, architecture=architecture, preprocess=preprocess, is_resized=True)
