"""The words of a name, by which the rules of `groups` compare files and cells."""

import os
import re
from functools import lru_cache

from quorate.pixels.decoding import SUFFIXES
from quorate.schemas.names import reading

WORD = re.compile(r"\d+|[^\W\d_]+")


@lru_cache(maxsize=2**16)
def words(text: str) -> str:
    """A text without case, separators and leading zeros: `Slide_007` becomes `slide 7`."""
    return " ".join(word.lstrip("0") or "0" for word in WORD.findall(reading(text)))


def stem(name: str) -> str:
    """A name without the extension of an image."""
    start, extension = os.path.splitext(name)
    return start if extension.lower() in SUFFIXES else name
