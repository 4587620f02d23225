"""Images as part of a model's tensors, for any backbone. A float32 holds the 24 bits of one pixel exactly."""

from collections.abc import Sequence
from pathlib import Path

import numpy as np
import torch
from PIL import Image, ImageOps

from quorate.models._base import Backbone
from quorate.pixels.image_files import decode, read

SHIFTS = np.array([16, 8, 0], dtype=np.int32)
"""Of red, green and blue, in bits."""


def pack(paths: Sequence[Path], side: int) -> torch.Tensor:
    """The middle square of each image file: float32 (N, side, side). Raises DataError."""
    squares = (np.asarray(ImageOps.fit(decode(path, read(path)), (side, side)), dtype=np.int32) for path in paths)
    return torch.from_numpy(np.stack([(rgb << SHIFTS).sum(axis=2).astype(np.float32) for rgb in squares]))


def unpack(packed: torch.Tensor, backbone: Backbone) -> torch.Tensor:
    """The images, preprocessed for a backbone: float32 (N, 3, H, W), on the CPU."""
    squares = ((image[:, :, None] >> SHIFTS).astype(np.uint8) for image in packed.cpu().int().numpy())
    return torch.stack([backbone.preprocess(Image.fromarray(rgb)) for rgb in squares])
