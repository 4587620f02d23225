"""The heat map of a small image, from the scores of copies in which parts are hidden. It needs no gradient.

Hiding a window (Zeiler and Fergus, arXiv 1311.2901) misses evidence that the rest of the image repeats. So each window
is also shown alone.
"""

from collections.abc import Callable

import torch
from torch.nn import functional

GRID, WINDOW = 8, 2
"""The patches along a side of the image, and of a window."""


def occlusion_heat(score: Callable[[torch.Tensor], torch.Tensor], pixels: torch.Tensor) -> torch.Tensor:
    """For each patch (GRID, GRID), how much more the windows on it score alone than the image does without them.

    The mean is 0. score: from images (B, 3, H, W) to numbers (B,). Hidden parts get the image's mean colour.
    """
    windows, colour = _windows(), pixels.mean(dim=(1, 2), keepdim=True)
    is_inside = functional.interpolate(windows[:, None], pixels.shape[1:]).bool()
    gains = score(pixels.where(is_inside, colour)) - score(pixels.where(~is_inside, colour))
    heat = (gains[:, None, None] * windows).sum(dim=0) / windows.sum(dim=0)
    return heat - heat.mean()


def _windows() -> torch.Tensor:
    """A mask (GRID, GRID) for each place of the window."""
    offsets = torch.arange(GRID) - torch.arange(GRID - WINDOW + 1)[:, None]
    strips = ((offsets >= 0) & (offsets < WINDOW)).float()
    return torch.einsum("ay,bx->abyx", strips, strips).flatten(0, 1)
