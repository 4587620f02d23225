"""No compression."""

import torch

from quorate.compute.tensors import Tensors, check_dtypes
from quorate.schemas.base import Frozen, Plugin


class Raw(Plugin):
    """float32, unchanged: 4 bytes per number."""

    when = "The numbers must arrive exactly, like those of `ridge`, or traffic costs nothing."
    costs = "Nothing."
    sends = "Up: 4 bytes per number."
    lossless = True

    class Params(Frozen):
        """No parameters."""

    def encode(self, tensors: Tensors, generator: torch.Generator) -> Tensors:
        """The tensors themselves."""
        return dict(tensors)

    def decode(self, packed: Tensors, most: int | None = None) -> Tensors:
        """The tensors themselves. Raises CodecError if one is not float32."""
        return check_dtypes(packed, torch.float32)
