"""Features cached by releases that ignored transparency, orientation and all bits beyond the eighth.

Most images had the same pixels then, so their features are still right.
"""

import io
from pathlib import Path

import numpy as np
from PIL import Image

from quorate.pixels.decoding import is_plain, open_image
from quorate.pixels.image_files import decode, read
from quorate.schemas.base import digest
from quorate.schemas.errors import DataError


def legacy_key(content_digest: str) -> str:
    """The key under which those releases cached the feature of an image."""
    return f"image:{content_digest}"


def is_reusable(path: Path, content_digest: str) -> bool:
    """Whether the image with this content had the same pixels then. False for a file that is not an image."""
    try:
        data = read(path)
        with open_image(io.BytesIO(data)) as image:
            same = is_plain(image) or _legacy_rgb(image).tobytes() == decode(path, data).tobytes()
            return same and digest(data) == content_digest
    except (DataError, ValueError, OSError):
        return False  # the error is reported when the image is encoded


def _legacy_rgb(image: Image.Image) -> Image.Image:
    if image.mode.startswith("I;16"):
        image = Image.fromarray((np.asarray(image).astype(np.uint16) >> 8).astype(np.uint8))
    return image.convert("RGB")
