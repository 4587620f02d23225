"""Tiny image models with random weights, saved as timm and transformers save them."""

import json
from pathlib import Path

import timm
import torch
from safetensors.torch import save_file

RESNET = {"layers": [1, 1, 1, 1], "channels": [8, 8, 16, 24], "output_stride": 8}
MEAN, STD = [0.4, 0.5, 0.6], [0.2, 0.3, 0.4]


def save_of_timm(folder: Path, architecture: str = "resnet18", **arguments: object) -> torch.nn.Module:
    """A classifier for images of 32 pixels. Returns it without its head."""
    arguments = arguments or RESNET
    with torch.random.fork_rng():
        torch.manual_seed(0)
        model = timm.create_model(architecture, num_classes=5, **arguments).eval()
    taken = {"input_size": [3, 32, 32], "mean": MEAN, "std": STD, "classifier": model.pretrained_cfg["classifier"]}
    folder.mkdir()
    config = {"architecture": architecture, "model_args": arguments, "pretrained_cfg": taken}
    (folder / "config.json").write_text(json.dumps(config))
    save_file(model.state_dict(), folder / "model.safetensors")
    model.reset_classifier(0)
    return model


def save_of_transformers(folder: Path, kind: str = "Dinov2Model") -> torch.nn.Module:
    """A vision transformer for images of 32 pixels."""
    import transformers

    made = getattr(transformers, kind)
    sizes = {"hidden_size": 24, "num_hidden_layers": 1, "num_attention_heads": 2, "intermediate_size": 24}
    with torch.random.fork_rng():
        torch.manual_seed(0)
        model = made(made.config_class(image_size=32, patch_size=8, **sizes)).eval()
    model.save_pretrained(folder)
    processor = {"size": {"height": 32, "width": 32}, "image_mean": MEAN, "image_std": STD, "resample": 2}
    (folder / "preprocessor_config.json").write_text(json.dumps(processor))
    return model
