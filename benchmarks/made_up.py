"""Makes a large set of images without encoding any: tiny files, and a cache with made-up features of SigLIP's size.

An image is a point in a hidden space, near the centre of its class and shifted by its owner. All seven parts of its
feature are noisy views of that point. So the features are correlated and the classes overlap, as real ones do. The
accuracies only serve to compare models with each other.
"""

import json
import math
from collections.abc import Sequence
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np
import torch
from PIL import Image
from safetensors.torch import save_file
from torch.nn import functional

from quorate.data.encoding._statistics import image_features
from quorate.data.encoding.features import Features
from quorate.infra.plugins import load
from quorate.learning.inference._familiar import BLANK
from quorate.schemas.experiment import Model

WIDTH, PARTS, HIDDEN = 768, 7, 192
AT_ONCE = 1000
LABELS = "labels.npy"
"""The owner and the class of each image, in the order of `files`. It is written last."""


def prepare(folder: Path, images_per_owner: Sequence[int], classes: int) -> None:
    """Write `data/site-N/kind-K/`, `tower/` and `cache/` into the folder, unless they are there."""
    if (folder / LABELS).exists():
        return
    random = np.random.default_rng(0)
    owners = np.repeat(np.arange(len(images_per_owner)), images_per_owner)
    mixes = random.dirichlet([3.0] * classes, size=len(images_per_owner))
    labels = np.concatenate([random.choice(classes, n, p=mix) for n, mix in zip(images_per_owner, mixes, strict=True)])
    _write_tower(folder / "tower")
    space, plain = HiddenSpace(len(images_per_owner), classes), features_in(folder)
    wide, paths = image_features(plain, with_statistics=True), files(folder, owners, labels)
    for start in range(0, len(paths), AT_ONCE):
        some = slice(start, start + AT_ONCE)
        for path in paths[some]:
            path.parent.mkdir(parents=True, exist_ok=True)
            Image.fromarray(random.integers(256, size=(12, 12, 3), dtype=np.uint8)).save(path)
        rows = space.features(owners[some], labels[some]).half().numpy()
        wide.cache.write({wide._key(path): row.tobytes() for path, row in zip(paths[some], rows, strict=True)})
    with mock.patch.object(plain.backbone, "encode_texts", return_value=space.texts()):
        plain.texts([f"kind-{label}" for label in range(classes)], Model().prompts)
    plain.scale()
    wide.images(BLANK)  # as a run does when it first encodes
    np.save(folder / LABELS, np.stack([owners, labels]))


def files(folder: Path, owners: Any, labels: Any) -> list[Path]:
    """Return the file of each image. Numbers in a row would look like the frames of a video, so names are random."""
    random, places = np.random.default_rng(1), zip(owners, labels, strict=True)
    return [folder / f"data/site-{owner}/kind-{label}/{random.bytes(8).hex()}.png" for owner, label in places]


def backbone(folder: Path) -> dict[str, Any]:
    """Return what an experiment needs as `model.backbone`."""
    as_cached = {"precision": "fp32", "reduced_decoding": False}  # others would not find the made-up features
    return {"name": "open_clip", "params": {"weights": str(folder.absolute() / "tower"), **as_cached}}


def features_in(folder: Path) -> Features:
    """Return the features of the folder's tower, with its cache."""
    choice = Model.model_validate({"backbone": backbone(folder)}).backbone
    return Features(load("quorate.models", choice), folder.absolute() / "cache")


class HiddenSpace:
    """The centres of the classes, the shifts of the owners, and the views that make features of a point."""

    def __init__(self, owners: int, classes: int) -> None:
        self._generator = torch.Generator().manual_seed(0)
        self._scales = functional.normalize(torch.arange(1.0, HIDDEN + 1).rsqrt(), dim=0)
        self._views = self._scales[:, None] * self._normal(HIDDEN, PARTS * WIDTH)
        self._mean = 3 * self._normal(PARTS * WIDTH)
        self._centres = (0.12 + 0.055 * math.log(classes)) * self._normal(classes, HIDDEN)
        self._shifts = 0.4 * self._normal(owners, 1, HIDDEN) + 0.1 * self._normal(owners, classes, HIDDEN)

    def features(self, owners: Any, labels: Any) -> torch.Tensor:
        """Return the raw features of new images: (N, PARTS * WIDTH)."""
        points = self._centres[labels] + self._shifts[owners, labels] + self._normal(len(labels), HIDDEN)
        return self._mean + (points @ self._views).tanh() + 0.3 * self._normal(len(labels), PARTS * WIDTH)

    def texts(self) -> torch.Tensor:
        """Return a text for each class that points roughly at its centre, so that zero-shot is better than chance."""
        roughly = self._centres + 0.2 * self._normal(*self._centres.shape)
        directions = functional.normalize(roughly / self._scales**2 @ self._views[:, :WIDTH], dim=1)
        common = functional.normalize(self._mean[:WIDTH], dim=0)
        return directions + (1 - directions @ common)[:, None] * common

    def _normal(self, *shape: int) -> torch.Tensor:
        return torch.randn(*shape, generator=self._generator)


def _write_tower(folder: Path) -> None:
    """A CLIP with random weights that is as wide as SigLIP, and otherwise tiny."""
    import open_clip  # noqa: PLC0415 (takes seconds)

    vision = {"image_size": 16, "patch_size": 8, "layers": 4, "width": WIDTH, "mlp_ratio": 0.125}
    text = {"context_length": 32, "vocab_size": 49408, "width": 8, "heads": 2, "layers": 1}
    config = {"embed_dim": WIDTH, "vision_cfg": vision, "text_cfg": text}
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "open_clip_config.json").write_text(json.dumps({"model_cfg": config}), encoding="utf-8")
    torch.manual_seed(0)
    model = open_clip.CLIP(**config, init_logit_scale=math.log(117))
    save_file(model.state_dict(), folder / "open_clip_model.safetensors")
