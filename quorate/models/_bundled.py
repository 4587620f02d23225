"""A CLIP that ships with the project: its weights and its architecture lie in weights/ under its name."""

import json
from pathlib import Path
from typing import ClassVar

from quorate.models._build import Checkpoint
from quorate.models._clip import Clip
from quorate.models._fit import with_fit
from quorate.schemas.base import Frozen

WEIGHTS = Path(__file__).parent / "weights"
MEAN, STD = (0.48145466, 0.4578275, 0.40821073), (0.26862954, 0.26130258, 0.27577711)
"""Preprocessing of the original CLIP, per RGB channel."""


class Bundled(Clip):
    """Needs no download."""

    file: ClassVar[str]
    """Name of its files, without the ending."""

    def __init__(self, params: Frozen) -> None:
        self.params = params

    def find(self) -> Checkpoint:
        """The bundled files."""
        config = WEIGHTS / f"{self.file}.json"
        architecture = json.loads(config.read_text(encoding="utf-8"))
        size = architecture["vision_cfg"]["image_size"]
        preprocess = {"size": size, "mean": MEAN, "std": STD, "interpolation": "bicubic", "resize_mode": "shortest"}
        preprocess = with_fit(preprocess, getattr(self.params, "fit", None))  # a subclass may have other parameters
        return Checkpoint(self.file, config.with_suffix(".safetensors"), architecture, preprocess, config)
