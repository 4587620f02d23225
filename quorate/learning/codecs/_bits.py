"""Converts integers to bits and back. Bits are arrays with one byte per bit, the highest first."""

from typing import Any

import numpy as np
from numpy.typing import NDArray

WIDEST = 32


def bits(numbers: NDArray[Any], width: int) -> NDArray[np.uint8]:
    """The lowest `width` bits of each number, at most 32."""
    octets = numbers.astype(">u4").view(np.uint8).reshape(-1, 4)
    return np.unpackbits(octets, axis=1)[:, WIDEST - width :].ravel()


def numbers(bits: NDArray[np.uint8], width: int) -> NDArray[np.int64]:
    """The numbers with these bits, `width` for each."""
    padded = np.zeros((len(bits) // width, WIDEST), np.uint8)
    padded[:, WIDEST - width :] = bits.reshape(-1, width)
    return np.packbits(padded, axis=1).view(">u4").ravel().astype(np.int64)
