"""Lets open_clip build a SigLIP of any size, a tower with another input size, and a text tower without the hub.

An export that needs this holds a copy of this file, so it imports nothing of Quorate.
"""

import json
import re
from pathlib import Path
from typing import Any

TEXT_CONFIG = "text_tower/config.json"
"""Beside the weights. It has its own folder, because other JSON files there count as the tokenizer's."""

SIGLIP_NAME = "siglip_width{}_heads{}_depth{}_mlp{}_patch{}_{}"
"""open_clip passes only a name to timm, so the name holds all sizes. The last is that of an image."""

RESIZED_NAME = "{}_at{}px"
"""The name of a tower of timm, and the size of the images that it takes instead of its own."""


def trained_tower(vision: dict[str, Any]) -> str:
    """timm's name of an image tower at the size that it was trained with; empty for a tower of open_clip."""
    return re.sub(r"_at\d{1,6}px$", "", vision.get("timm_model_name") or "")


def is_resized(vision: dict[str, Any]) -> bool:
    """Whether an image tower's config has a RESIZED_NAME."""
    return trained_tower(vision) != (vision.get("timm_model_name") or "")


def siglip_sizes(vision: dict[str, Any]) -> tuple[int, ...]:
    """The numbers in the SIGLIP_NAME of an image tower's config; none for another tower."""
    found = re.fullmatch(SIGLIP_NAME.replace("{}", r"(\d{1,6})"), trained_tower(vision))
    return tuple(map(int, found.groups())) if found else ()


def prepare(architecture: dict[str, Any], text_config: Path | None) -> dict[str, Any]:
    """Make the image tower known to timm, and return further arguments for open_clip's `create_model`."""
    if sizes := siglip_sizes(architecture["vision_cfg"]):
        _register_siglip(sizes)
    if is_resized(architecture["vision_cfg"]):
        _register_resized(architecture["vision_cfg"])
    if not architecture["text_cfg"].get("hf_model_name"):
        return {}
    return {"text_cfg": architecture["text_cfg"] | {"hf_model_name": str(text_config), "hf_model_pretrained": False}}


def create_model_from_pretrained(name: str) -> Any:
    """The model and its preprocessing, as from open_clip's function. name: `local-dir:FOLDER`."""
    import open_clip  # noqa: PLC0415

    folder = Path(name.removeprefix("local-dir:"))
    architecture = json.loads((folder / "open_clip_config.json").read_bytes())["model_cfg"]
    return open_clip.create_model_from_pretrained(name, **prepare(architecture, folder / TEXT_CONFIG))


def _register_siglip(sizes: tuple[int, ...]) -> None:
    from timm import models  # noqa: PLC0415

    width, heads, depth, mlp, patch, side = sizes

    def create(**options: Any) -> Any:
        options |= {"embed_dim": width, "num_heads": heads, "depth": depth, "patch_size": patch, "img_size": side}
        ratio = (mlp + 0.5) / width  # timm multiplies and rounds down
        return models.create_model("vit_base_patch16_siglip_224", mlp_ratio=ratio, **options)

    _register(SIGLIP_NAME.format(*sizes), create)


def _register_resized(vision: dict[str, Any]) -> None:
    from timm import models  # noqa: PLC0415

    def create(**options: Any) -> Any:
        tower: Any = models.create_model(trained_tower(vision), **options)
        if hasattr(tower, "set_input_size"):
            tower.set_input_size(img_size=(vision["image_size"],) * 2)
        elif tower.pretrained_cfg.get("fixed_input_size"):
            raise ValueError("its image tower takes only the size that it was trained with")
        return tower

    _register(vision["timm_model_name"], create)


def _register(name: str, create: Any) -> None:
    from timm import models  # noqa: PLC0415

    create.__name__ = name
    if not models.is_model(name):
        models.register_model(create)
