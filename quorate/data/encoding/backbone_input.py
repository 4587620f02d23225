"""Reads image files as the input of a backbone."""

from pathlib import Path

import torch

from quorate.models._base import Backbone
from quorate.pixels.decoding_processes import Reader, read_resized
from quorate.pixels.image_files import decode, read
from quorate.schemas.base import digest


def min_side(backbone: Backbone) -> int:
    """The shortest side that reduced decoding keeps for a backbone; 0 if it is off."""
    return backbone.transform.min_side if backbone.transform else 0


def read_input(path: Path, backbone: Backbone, reader: Reader = read_resized) -> tuple[str, torch.Tensor]:
    """The sha256 of an image file, and what `preprocess` makes of the image, float32 (3, H, W). Raises DataError.

    reader: does the work, if it can do that of this backbone.
    """
    if (transform := getattr(backbone, "transform", None)) is None:  # a plugin need not inherit from Backbone
        data = read(path)
        return digest(data), backbone.preprocess(decode(path, data))
    content, pixels = reader(path, transform)
    return content, torch.from_numpy(transform.scaled(pixels))


def read_for_encoding(path: Path, backbone: Backbone, reader: Reader) -> tuple[str, torch.Tensor]:
    """The same as `read_input`, but uint8 for a backbone that scales its images itself."""
    # The class must say so: a plugin may pass unknown names on to another backbone, and still expect floats.
    if backbone.transform and hasattr(type(backbone), "takes_bytes") and backbone.takes_bytes:
        content, pixels = reader(path, backbone.transform)
        return content, torch.from_numpy(pixels)
    return read_input(path, backbone, reader)
