"""NF4, four bits per weight: the frozen weights of QLoRA (Dettmers et al., arXiv 2305.14314, section 3, appendix E)."""

import torch
from torch import nn

LEVELS = (-1.0, -0.69619, -0.52507, -0.39492, -0.28444, -0.18477, -0.09105, 0.0,
          0.07958, 0.16093, 0.24611, 0.33792, 0.44071, 0.56262, 0.72296, 1.0)  # fmt: skip
"""The values that a weight can have, in units of its block's scale."""
PAIRS = torch.tensor([[LEVELS[byte & 15], LEVELS[byte >> 4]] for byte in range(256)])
"""The two levels that a byte stands for. Looking up both at once takes a quarter of the time."""
BLOCK, SCALE_BLOCK = 64, 256
"""Weights that share a scale, and scales that share a step."""


def quantise(weights: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
    """Round each of n weights to the nearest level of its block, whose scale is the largest absolute value in it.

    Returns the levels' indices, two in each byte, uint8 (ceil(n / 2)), and the scales, float32 (ceil(n / 64)).
    """
    flat = weights.detach().flatten()
    blocks = nn.functional.pad(flat, (0, -len(flat) % BLOCK)).view(-1, BLOCK)
    scales = blocks.abs().amax(dim=1)
    relative = blocks / scales.clamp(min=torch.finfo(scales.dtype).tiny)[:, None]
    levels = relative.new_tensor(LEVELS)
    indices = torch.bucketize(relative, (levels[1:] + levels[:-1]) / 2).to(torch.uint8).flatten()
    used = len(flat) + len(flat) % 2
    return indices[0:used:2] | indices[1:used:2] << 4, scales


def dequantise(codes: torch.Tensor, scales: torch.Tensor, shape: torch.Size) -> torch.Tensor:
    """The rounded weights, float32, in this shape."""
    levels = PAIRS.to(codes.device).index_select(0, codes.int()).flatten()
    blocks = nn.functional.pad(levels, (0, -len(levels) % BLOCK)).view(-1, BLOCK)
    return (blocks * scales[:, None]).flatten()[: shape.numel()].view(shape)


def quantise_scales(scales: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor, torch.Tensor]:
    """Double quantisation: 8 bits for the difference between each scale and their mean.

    Returns the differences in steps, int8 (S), the step of each block, float32 (ceil(S / 256)), and the mean.
    """
    mean = scales.mean()
    blocks = nn.functional.pad(scales - mean, (0, -len(scales) % SCALE_BLOCK)).view(-1, SCALE_BLOCK)
    steps = blocks.abs().amax(dim=1) / 127
    codes = (blocks / steps.clamp(min=torch.finfo(steps.dtype).tiny)[:, None]).round().to(torch.int8)
    return codes.flatten()[: len(scales)], steps, mean


def dequantise_scales(codes: torch.Tensor, steps: torch.Tensor, mean: torch.Tensor) -> torch.Tensor:
    """The rounded scales, float32."""
    return codes * steps.repeat_interleave(SCALE_BLOCK)[: len(codes)] + mean


class Nf4Weight(nn.Module):
    """A frozen tensor that takes 4.127 bits per weight. A call returns it in float32. Its state_dict is empty."""

    codes: torch.Tensor
    scales: torch.Tensor
    steps: torch.Tensor
    mean: torch.Tensor

    def __init__(self, weight: torch.Tensor) -> None:
        super().__init__()
        codes, scales = quantise(weight)
        packed = (codes, *quantise_scales(scales))
        for name, tensor in zip(("codes", "scales", "steps", "mean"), packed, strict=True):
            self.register_buffer(name, tensor, persistent=False)
        self.shape = weight.shape

    def forward(self) -> torch.Tensor:
        """The rounded weights."""
        return dequantise(self.codes, dequantise_scales(self.scales, self.steps, self.mean), self.shape)
