"""The transform in two halves gives the pixels of open_clip's own, bit for bit."""

from typing import Any

import numpy as np
import pytest
import torch
from open_clip.transform import PreprocessCfg, image_transform_v2
from PIL import Image

from quorate.pixels.image_transform import ImageTransform

OPENAI: dict[str, Any] = {
    "size": 32, "mean": (0.481, 0.457, 0.408), "std": (0.268, 0.261, 0.275),
    "resize_mode": "shortest", "interpolation": "bicubic",
}  # fmt: skip
PAD = {"resize_mode": "longest"}
CHANGES = [{}, {"size": 224}, {"resize_mode": "squash"}, {"interpolation": "bilinear"}, PAD, PAD | {"size": 224}]


@pytest.mark.parametrize("changes", CHANGES)
@pytest.mark.parametrize("size", [(500, 500), (640, 427), (61, 300), (32, 33), (32, 32), (1, 1), (7, 1)])
def test_it_does_what_open_clip_does(changes: dict[str, Any], size: tuple[int, int]) -> None:
    pixels = np.random.default_rng(0).integers(0, 256, (size[1], size[0], 3), dtype=np.uint8)
    ours = ImageTransform.of(OPENAI | changes)
    theirs = image_transform_v2(PreprocessCfg(**(OPENAI | changes)), is_train=False)
    assert ours is not None
    found = ours.scaled(ours.resized(Image.fromarray(pixels)))
    assert torch.equal(torch.from_numpy(found), theirs(Image.fromarray(pixels)))


@pytest.mark.parametrize("changes", [PAD | {"fill_color": 255}, {"interpolation": "random"}, {"size": (32, 48)}])
def test_a_transform_that_it_does_not_know_is_left_to_open_clip(changes: dict[str, Any]) -> None:
    assert ImageTransform.of(OPENAI | changes) is None


def test_a_padded_image_keeps_at_least_one_row() -> None:
    transform = ImageTransform.of(OPENAI | PAD)
    assert transform is not None
    assert transform.resized(Image.new("RGB", (200, 1), "white"))[0, :, 0].tolist() == [0] * 15 + [255] + [0] * 16
