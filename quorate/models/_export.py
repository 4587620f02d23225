"""A backbone for people who have open_clip and not Quorate: a published tag, or a folder in open_clip's own layout."""

import json
import shutil
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Protocol, runtime_checkable

import torch

from quorate.compute.tensors import Tensors, pack
from quorate.infra.disk.file_status import exists
from quorate.models import _block_statistics, _image_towers, _towers
from quorate.models._build import Checkpoint, build, library
from quorate.models._clip import Clip
from quorate.models._folder import CONFIG, WEIGHTS
from quorate.models._model_files import TOKENIZER
from quorate.models._text_config import text_config
from quorate.models._towers import TEXT_CONFIG, is_resized, siglip_sizes
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError

TANH = """
for layer in clip.visual.modules():  # open_clip ignores the config's activation for this tower
    if isinstance(layer, torch.nn.GELU):
        layer.approximate = 'tanh'"""
"""What a program must do to its model `clip` if the backbone `needs_tanh`."""


@runtime_checkable
class ImageModel(Protocol):
    """A backbone that `_image_towers` builds, and not open_clip."""

    def new_tower(self) -> torch.nn.Module:
        """A copy of the model on the CPU."""

    def save(self, folder: Path) -> None:
        """Write the folder that `_image_towers` reads."""

    def configs(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """The config of its library, and its preprocessing."""


class ImageEncoder(torch.nn.Module):
    """A copy of a backbone in float32 on the CPU: preprocessed images (B, 3, H, W) -> raw features (B, D).

    blocks: the inner blocks whose statistics follow the embedding.
    """

    def __init__(self, backbone: Any, blocks: Sequence[int] = ()) -> None:
        super().__init__()
        self.blocks = blocks
        self.clip: Any
        if isinstance(backbone, ImageModel):
            self.clip = backbone.new_tower()
        else:
            self.clip = build(replace(backbone.checkpoint, precision="fp32"), torch.device("cpu"))

    def forward(self, images: torch.Tensor) -> torch.Tensor:
        """As the backbone's `encode_images`."""
        return _block_statistics.encode(self.clip, images, self.blocks)


def preprocessing(backbone: Any) -> dict[str, Any]:
    """How a backbone resizes and normalises images, as arguments of open_clip's PreprocessCfg."""
    return dict(backbone.configs()[1] if isinstance(backbone, ImageModel) else backbone.checkpoint.preprocess)


def needs_tanh(backbone: Any) -> bool:
    """Whether a program must correct the activation of the image tower that open_clip builds."""
    return isinstance(backbone, Clip) and backbone.checkpoint.needs_tanh


def needs_transformers(backbone: Any) -> bool:
    """Whether the library transformers builds a tower."""
    if isinstance(backbone, ImageModel):
        return not _image_towers.is_of_timm(backbone.configs()[0])
    return bool(backbone.checkpoint.architecture["text_cfg"].get("hf_model_name"))


def needs_towers(backbone: Any) -> bool:
    """Whether a program needs `towers_source` to load the folder that `write` makes."""
    if isinstance(backbone, ImageModel):
        return True
    vision = backbone.checkpoint.architecture["vision_cfg"]
    return needs_transformers(backbone) or is_resized(vision) or bool(siglip_sizes(vision))


def towers_source(backbone: Any) -> str:
    """The text of towers.py in an export."""
    module = _image_towers if isinstance(backbone, ImageModel) else _towers
    return Path(str(module.__file__)).read_text(encoding="utf-8").replace("from quorate.pixels.", "from .decoding.")


def has_local_tokenizer(backbone: Any) -> bool:
    """Whether its config looks for the tokenizer in its own folder, which open_clip does not do for `hf-hub:`."""
    return bool(backbone.checkpoint.model_config["text_cfg"].get("hf_tokenizer_name") == ".")


def tag(backbone: Choice) -> tuple[str, str] | None:
    """Model and tag under which open_clip itself downloads this backbone, or None if it is only in files."""
    model, published = backbone.params.get("model"), backbone.params.get("pretrained")
    elsewhere = backbone.name != "open_clip" or bool(backbone.params.get("weights") or backbone.params.get("size"))
    return None if elsewhere or not model or not published else (str(model), str(published))


def write(backbone: Any, folder: Path, tower: Tensors | None = None, tokenizer: str = "") -> None:
    """Write a folder with the weights, in float32 and without pickled code, the config and the tokenizer.

    tower: other weights for the image tower. tokenizer: a repository of the hub that has the same one.
    Raises ConfigError for a backbone that is not open_clip's; OSError.
    """
    if isinstance(backbone, ImageModel):
        backbone.save(folder)
        return
    if not isinstance(backbone, Clip):
        raise ConfigError(f"{type(backbone).__name__} is not a CLIP of open_clip, which therefore cannot load it")
    found = backbone.checkpoint
    text = {"hf_tokenizer_name": tokenizer} if tokenizer and has_local_tokenizer(backbone) else {}
    config = {
        "model_cfg": {**found.model_config, "text_cfg": found.model_config["text_cfg"] | text},
        "preprocess_cfg": {k: v for k, v in found.preprocess.items() if k != "size"},  # set by the architecture
    }
    model: Any = build(found, torch.device("cpu")).float()
    if tower:
        model.visual.load_state_dict(tower)
    folder.mkdir(exist_ok=True)
    (folder / CONFIG).write_text(json.dumps(config, indent=2) + "\n", encoding="utf-8")
    (folder / WEIGHTS).write_bytes(pack({name: t.clone() for name, t in model.state_dict().items()}))
    if found.architecture["text_cfg"].get("hf_tokenizer_name"):
        _write_tokenizer(found, folder)
    if file := text_config(found.architecture, found.weights.parent):
        (folder / TEXT_CONFIG).parent.mkdir()
        shutil.copyfile(file, folder / TEXT_CONFIG)


def _write_tokenizer(checkpoint: Checkpoint, folder: Path) -> None:
    """open_clip reads a tokenizer of transformers only from the model's own folder."""
    if not checkpoint.of_transformers:
        library().get_tokenizer(checkpoint.name).save_pretrained(folder)
        return
    for file in filter(exists, map(checkpoint.weights.with_name, TOKENIZER)):
        shutil.copyfile(file, folder / file.name)
