"""The share of the encoding time in which the backbone works: JPEG files through ViT-B/32, nothing cached.

benchmarks/gpu.py measures this. Other benchmarks use the random weights and the JPEG files too.
"""

import json
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np
import torch
from PIL import Image

from benchmarks.machine import Where
from quorate.compute.tensors import pack
from quorate.data.encoding.features import Features
from quorate.infra.plugins import with_defaults
from quorate.models._base import Backbone
from quorate.pixels.image_files import decode, read
from quorate.schemas.base import Frozen

MODEL = "ViT-B-32"
"""open_clip's name."""


class Encode(Frozen):
    """seconds: of all images, from files to kept features; busy_s: of it inside the backbone.

    decode_s: what reading, decoding and resizing them takes one thread that does nothing else. threads: of torch.
    """

    where: Where
    images: int
    threads: int
    device: str
    seconds: float
    busy_s: float
    decode_s: float


class Timed:
    """A backbone that adds up the seconds of its encoding of images."""

    def __init__(self, inner: Backbone) -> None:
        self.inner: Backbone = with_defaults(inner, Backbone)
        self.busy_s = 0.0
        self.fingerprint, self.dim, self.scale = inner.fingerprint, inner.dim, inner.scale  # builds the model
        self.transform = self.inner.transform
        self.image_batch = self.inner.image_batch

    @property
    def takes_bytes(self) -> bool:
        return self.inner.takes_bytes

    def preprocess(self, image: Image.Image) -> torch.Tensor:
        return self.inner.preprocess(image)

    def encode_images(self, batch: torch.Tensor) -> torch.Tensor:
        began = time.perf_counter()
        rows = self.inner.encode_images(batch)
        self.busy_s += time.perf_counter() - began
        return rows

    def encode_texts(self, texts: Sequence[str]) -> torch.Tensor:
        return self.inner.encode_texts(texts)


def measured(where: Where, backbone: Backbone, paths: Sequence[Path], cache: Path) -> Encode:
    """Encode these files with nothing cached; then read and decode them once more in one thread."""
    from quorate.compute import device  # noqa: PLC0415

    Features(backbone, cache / "first").images(paths)  # warms the tower up, and starts the decoding processes
    timed: Any = Timed(backbone)
    began = time.perf_counter()
    found = Features(timed, cache).images(paths)
    seconds = time.perf_counter() - began
    if found.encodes != len(paths):
        raise RuntimeError(f"{found.encodes} of {len(paths)} images were encoded")
    began = time.perf_counter()
    for path in paths:
        timed.preprocess(decode(path, read(path)))
    return Encode(
        where=where, images=len(paths), threads=torch.get_num_threads(), device=device.best().type,
        seconds=seconds, busy_s=timed.busy_s, decode_s=time.perf_counter() - began,
    )  # fmt: skip


def photos(folder: Path, count: int, side: int) -> list[Path]:
    """Different JPEG files of blurred noise, about as large as photographs."""
    folder.mkdir()
    draw = np.random.default_rng(0)
    for i in range(count):
        coarse = Image.fromarray(draw.integers(0, 256, (side // 8 + 1, side // 8 + 1, 3), dtype=np.uint8))
        coarse.resize((side, side), Image.Resampling.BICUBIC).save(folder / f"{i:05}.jpg", quality=90)
    return sorted(folder.iterdir())


def random_weights(folder: Path, name: str = MODEL) -> Path:
    """A folder of the architecture as open_clip makes it, without a download."""
    from quorate.models._build import library  # noqa: PLC0415

    torch.manual_seed(0)
    tensors = library().create_model(name).state_dict()
    folder.mkdir()
    (folder / "open_clip_model.safetensors").write_bytes(pack({k: t.clone() for k, t in tensors.items()}))
    (folder / "open_clip_config.json").write_text(
        json.dumps({"model_cfg": library().get_model_config(name)}), encoding="utf-8"
    )
    return folder
