"""Lets timm or transformers build an image model from its config and its tensors. They read no file and no hub.

An export holds a copy of this file, so of Quorate it imports only `pixels`.
"""

import inspect
import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import torch
from safetensors.torch import load_file
from torch import nn

from quorate.pixels.image_transform import ImageTransform

CONFIG, WEIGHTS, PREPROCESS = "config.json", "model.safetensors", "preprocess.json"
"""The files of the folder that `create_model_from_pretrained` reads."""

CODE_KEYS = ("auto_map", "attn_implementation", "experts_implementation", "quantization_config")
"""The keys of a config with which transformers would load code from elsewhere, besides those that begin with `_`."""


class Tower(nn.Module):
    """Preprocessed images (B, 3, H, W) -> raw features (B, D)."""

    def __init__(self, model: nn.Module, features: Callable[[Any, torch.Tensor], torch.Tensor]) -> None:
        super().__init__()
        self.model = model
        self.features = features

    def forward(self, images: torch.Tensor) -> torch.Tensor:
        """The pooled output of the model, without its classifier."""
        return self.features(self.model, images)

    encode_image = forward


def is_of_timm(config: Mapping[str, Any]) -> bool:
    """Whether a config is timm's. transformers has `architectures` and a `model_type`."""
    return "architecture" in config


def own_side(config: Mapping[str, Any]) -> Any:
    """The side of the images that a model of timm is built for."""
    return config.get("model_args", {}).get("img_size", config["pretrained_cfg"]["input_size"][-1])


def build(config: Mapping[str, Any], tensors: dict[str, torch.Tensor], side: int) -> Tower:
    """The frozen model in float32, for images with this side. Raises ValueError and the libraries' errors."""
    with torch.random.fork_rng(devices=[]):  # the random first weights must not use up the caller's numbers
        tower = _of_timm(config, tensors, side) if is_of_timm(config) else _of_transformers(config, tensors)
    return tower.float().eval().requires_grad_(False)


def create_model_from_pretrained(name: str) -> tuple[Tower, Callable[[Any], torch.Tensor]]:
    """The model and its preprocessing, as from open_clip's function. name: `local-dir:FOLDER`."""
    folder = Path(name.removeprefix("local-dir:"))
    transform = ImageTransform.of(json.loads((folder / PREPROCESS).read_bytes()))
    assert transform is not None
    tower = build(json.loads((folder / CONFIG).read_bytes()), load_file(folder / WEIGHTS), transform.size)
    return tower, lambda image: torch.from_numpy(transform.scaled(transform.resized(image.convert("RGB"))))


def _of_timm(config: Mapping[str, Any], tensors: dict[str, torch.Tensor], side: int) -> Tower:
    from timm import models  # noqa: PLC0415

    name = config["architecture"]
    if not models.is_model(name):
        raise ValueError(f"timm has no model {name!r}")
    pooling = {"global_pool": config["global_pool"]} if config.get("global_pool") else {}
    arguments = pooling | config.get("model_args", {}) | {"pretrained": False, "num_classes": 0}
    # `create_model` would also take a place on the hub as the name, and a file of weights as an argument.
    model = models.model_entrypoint(name)(pretrained_cfg=config["pretrained_cfg"], **arguments)
    classifier = config["pretrained_cfg"].get("classifier") or "head"
    heads = tuple(f"{head}." for head in ([classifier] if isinstance(classifier, str) else classifier))
    missing, others = model.load_state_dict(tensors, strict=False)
    _require_fit(missing, [key for key in others if not key.startswith(heads)])
    if hasattr(model, "set_input_size") and side != own_side(config):
        model.set_input_size(img_size=(side, side))
    return Tower(model, nn.Module.__call__)


def _of_transformers(config: Mapping[str, Any], tensors: dict[str, torch.Tensor]) -> Tower:
    import transformers  # noqa: PLC0415

    name = str(config.get("model_type"))
    if name not in transformers.CONFIG_MAPPING:
        raise ValueError(f"transformers has no model {name!r}, and code that comes with a model is never run")
    kind = transformers.CONFIG_MAPPING[name]
    if kind.sub_configs or "backbone" in name:  # such a config may name another model, which would be downloaded
        raise ValueError(f"{name} consists of several models")
    plain = {key: value for key, value in config.items() if not (key.startswith("_") or key in CODE_KEYS)}
    plain |= {"dtype": None, "torch_dtype": None}  # a lower precision would round the weights
    with _quiet(transformers.logging):
        model, found = transformers.MODEL_MAPPING[kind].from_pretrained(
            None, config=kind.from_dict(plain), state_dict=tensors, output_loading_info=True
        )
    _require_fit([key for key in found["missing_keys"] if not key.startswith("pooler.")], [])
    # A classifier's checkpoint has no pooler, which would then be random.
    return Tower(model, _without_pooler if found["missing_keys"] else _pooled)


def _pooled(model: Any, images: torch.Tensor) -> torch.Tensor:
    output = _output(model, images)
    pooled = output.get("pooler_output")
    return _summary(model, output.last_hidden_state) if pooled is None else pooled.flatten(1)


def _without_pooler(model: Any, images: torch.Tensor) -> torch.Tensor:
    return _summary(model, _output(model, images).last_hidden_state)


def _output(model: Any, images: torch.Tensor) -> Any:
    resizes = "interpolate_pos_encoding" in inspect.signature(model.forward).parameters
    return model(pixel_values=images, return_dict=True, **({"interpolate_pos_encoding": True} if resizes else {}))


def _summary(model: Any, hidden: torch.Tensor) -> torch.Tensor:
    """The class token, or else the mean of tokens (B, T, D) or of a map (B, D, H, W)."""
    if hidden.dim() == 4:
        return hidden.mean(dim=(2, 3))
    return hidden[:, 0] if hasattr(getattr(model, "embeddings", None), "cls_token") else hidden.mean(dim=1)


def _require_fit(missing: list[str], others: list[str]) -> None:
    """A layer without its weights would give wrong features, and no error."""
    if missing or others:
        raise ValueError(f"{min(missing)} is missing" if missing else f"{min(others)} is not part of the model")


@contextmanager
def _quiet(logging: Any) -> Iterator[None]:
    """Hide the progress bar of transformers, and its table of the classifier's unused weights."""
    level = logging.get_verbosity()
    had_bar = logging.is_progress_bar_enabled()
    logging.set_verbosity_error()
    logging.disable_progress_bar()
    try:
        yield
    finally:
        logging.set_verbosity(level)
        if had_bar:
            logging.enable_progress_bar()
