"""Classifies images that are in memory. It writes no file and does not use the feature cache.

The steps are those that a file takes through `Features.images`, so that on a CPU the answers have the same bits.
"""

from collections.abc import Sequence

import torch

from quorate.data.encoding.backbone_input import min_side
from quorate.learning.inference.classifier import Answer, Classifier, Unreadable
from quorate.models._reproducible import one_by_one
from quorate.pixels.decoding import decode


def pixels_of(model: Classifier, data: bytes) -> torch.Tensor | Unreadable:
    """The backbone's input for the bytes of an image file, float32 (3, H, W), or why there is none."""
    backbone = model.features.backbone
    try:
        image = decode(data, min_side(backbone))
    except ValueError as e:
        return Unreadable(str(e))
    if transform := backbone.transform:
        return torch.from_numpy(transform.scaled(transform.resized(image)))
    return backbone.preprocess(image)


def answers_to_pixels(model: Classifier, images: Sequence[torch.Tensor]) -> list[Answer | Unreadable]:
    """An answer for each result of `pixels_of`. It does not depend on the other images."""
    inputs = torch.stack(list(images))
    if model.module.cached:
        with one_by_one():
            inputs = model._image_features.backbone.encode_images(inputs).half().float()
    return [_answer(model, row) for row in torch.split(inputs, 1)]  # in a batch, the module would round differently


def _answer(model: Classifier, row: torch.Tensor) -> Answer | Unreadable:
    if not bool(row.isfinite().all()):
        return Unreadable("the backbone's feature of it is not finite in half precision")
    return model._answers_to(row)[0]
