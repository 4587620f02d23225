"""Eight bits per number."""

import torch

from quorate.compute.tensors import Tensors, below, check_dtypes
from quorate.schemas.base import Frozen, Plugin
from quorate.schemas.errors import CodecError

LEVELS = 127
"""Codes are in -127..127, so that a number and its negative have the same rounding error."""

CODES, SCALE = "codes/", "scale/"


class Int8(Plugin):
    """int8 with one scale per tensor, max|x| / 127: 1 byte per number, and an error of at most half the scale.

    Rounding is deterministic. The owner keeps the errors and adds them to its next update (error feedback), so nothing
    is lost over several updates. Small numbers in a tensor with a large one are sent last.
    """

    when = "Uploads are expensive: it sends a quarter of the bytes of `raw`."
    costs = "Hardly any time. Owners keep the rounding errors as private state, which is as large as the update."
    sends = "Up: 1 byte per number, and one scale per tensor. Down: float32."
    lossless = False
    paper = "Seide et al., 1-Bit Stochastic Gradient Descent, Interspeech 2014 (error feedback; one bit there)"
    deviations = ("eight bits instead of one, and one scale per tensor instead of a mean per column",)

    class Params(Frozen):
        """No parameters."""

    def encode(self, tensors: Tensors, generator: torch.Generator) -> Tensors:
        """For each tensor `codes/<name>`, int8, and `scale/<name>`, float32: nan if the tensor is not finite."""
        packed: Tensors = {}
        for name, t in tensors.items():
            scale = _scale(t)
            regular = bool(scale > 0)  # if not, the tensor is all zeros or not finite, which the scale shows
            codes = (t / scale).round().clamp(-LEVELS, LEVELS) if regular else torch.zeros_like(t)
            packed |= {CODES + name: codes.to(torch.int8), SCALE + name: scale}
        return packed

    def decode(self, packed: Tensors, most: int | None = None) -> Tensors:
        """Each tensor in float32. Raises CodecError for other names, dtypes or shapes than those of `encode`."""
        codes, scales = below(CODES, packed), below(SCALE, packed)
        if set(packed) != {prefix + name for name in codes for prefix in (CODES, SCALE)}:
            raise CodecError("there must be codes and a scale for each tensor, and nothing else")
        check_dtypes(codes, torch.int8)
        check_dtypes(scales, torch.float32)
        if any(scale.shape != () for scale in scales.values()):
            raise CodecError("a scale is not a single number")
        return {name: codes[name].float() * scales[name] for name in codes}


def _scale(t: torch.Tensor) -> torch.Tensor:
    """max|x| / 127 as a float32 scalar; 0 for an empty tensor, nan if a number is not finite."""
    if not t.numel():
        return torch.zeros(())
    largest = t.abs().max()  # nan if any number is nan
    return largest / LEVELS if bool(largest.isfinite()) else torch.full((), torch.nan)
