"""Only the numbers that are not zero."""

import math

import numpy as np
import torch

from quorate.compute.tensors import Tensors, check_dtypes
from quorate.schemas.base import Frozen, Plugin
from quorate.schemas.errors import CodecError

MASK, SHAPE, VALUES = "mask/", "shape/", "values/"


class Sparse(Plugin):
    """float32 for each number that is not zero, and one bit for every number that says whether it is."""

    when = "The method sends many zeros, as `pfedmac` does with `sent` below 1."
    costs = "Hardly any time."
    sends = "Up: 4 bytes per number that is not zero, and 1 bit per number. Down: float32."
    lossless = True

    class Params(Frozen):
        """No parameters."""

    def encode(self, tensors: Tensors, generator: torch.Generator) -> Tensors:
        """For each tensor `mask/<name>` and `shape/<name>`, as bytes in int8, and `values/<name>`, float32."""
        packed: Tensors = {}
        for name, t in tensors.items():
            flat = t.flatten()
            mask = np.packbits((flat != 0).numpy()).view(np.int8)
            shape = np.array(t.shape, dtype="<i8").view(np.int8)
            packed |= {MASK + name: torch.from_numpy(mask), SHAPE + name: torch.from_numpy(shape)}
            packed[VALUES + name] = flat[flat != 0]
        return packed

    def decode(self, packed: Tensors, most: int | None = None) -> Tensors:
        """Each tensor in float32. Raises CodecError for anything that `encode` never makes."""
        names = [k.removeprefix(VALUES) for k in packed if k.startswith(VALUES)]
        if set(packed) != {prefix + name for name in names for prefix in (MASK, SHAPE, VALUES)}:
            raise CodecError("there must be a mask, a shape and values for each tensor, and nothing else")
        values = check_dtypes({name: packed[VALUES + name] for name in names}, torch.float32)
        check_dtypes({k: t for k, t in packed.items() if not k.startswith(VALUES)}, torch.int8)
        shapes = {name: _shape(packed[SHAPE + name]) for name in names}
        if most is not None and sum(map(math.prod, shapes.values())) > most:
            raise CodecError(f"more than {most} numbers")
        return {name: _spread(values[name], packed[MASK + name], shapes[name]) for name in names}


def _shape(packed: torch.Tensor) -> tuple[int, ...]:
    if packed.dim() != 1 or len(packed) % 8:
        raise CodecError("a shape is not a list of whole numbers")
    shape = tuple(packed.numpy().copy().view("<i8").tolist())
    if any(side < 0 for side in shape):
        raise CodecError("a shape has a negative side")
    return shape


def _spread(values: torch.Tensor, mask: torch.Tensor, shape: tuple[int, ...]) -> torch.Tensor:
    count = math.prod(shape)
    if mask.dim() != 1 or len(mask) != -(-count // 8):  # before anything of this size is made
        raise CodecError("a mask does not fit its shape")
    chosen = torch.from_numpy(np.unpackbits(mask.numpy().view(np.uint8), count=count)).bool()
    if values.dim() != 1 or len(values) != int(chosen.sum()):
        raise CodecError("the values do not fit their mask")
    flat = torch.zeros(count)
    flat[chosen] = values
    try:
        return flat.reshape(shape)
    except RuntimeError:  # an empty tensor with a side that is too long
        raise CodecError("a shape is too large") from None
