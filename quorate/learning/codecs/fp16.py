"""Half precision."""

import torch

from quorate.compute.tensors import Tensors, check_dtypes
from quorate.schemas.base import Frozen, Plugin

LARGEST = torch.finfo(torch.float16).max
"""65504. Larger numbers are clipped; error feedback sends the rest with the next update."""


class Fp16(Plugin):
    """float16: 2 bytes per number, relative error at most 2^-11, absolute error below 2^-24 near zero."""

    when = (
        "To halve the uploads of a method that averages, such as `fedavg`. Methods that need exact sums refuse it, "
        "including the default, `logistic`. FedCLIP cannot use its preset `narrow` with it."
    )
    costs = "Hardly any time. Owners keep the rounding errors as private state, which is as large as the update."
    sends = "Up: 2 bytes per number. Down: float32, as with every codec."
    lossless = False

    class Params(Frozen):
        """No parameters."""

    def encode(self, tensors: Tensors, generator: torch.Generator) -> Tensors:
        """Each tensor in half precision. nan and infinity stay, so that the update is rejected."""
        return {k: torch.where(t.isfinite(), t.clamp(-LARGEST, LARGEST), t).half() for k, t in tensors.items()}

    def decode(self, packed: Tensors, most: int | None = None) -> Tensors:
        """Each tensor in float32. Raises CodecError if one is not float16."""
        return {k: t.float() for k, t in check_dtypes(packed, torch.float16).items()}
