"""The feature cache of format 1, which ignored transparency, orientation and all bits beyond the eighth.

A feature is still right if its image has the same pixels today. Most have.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from PIL import Image


def stored_key(content_digest: str) -> str:
    """Return the key of an image's feature."""
    return f"image:{content_digest}"


def encoded_pixels(image: "Image.Image") -> "Image.Image":
    """Return the pixels from which that feature was computed."""
    import numpy as np  # noqa: PLC0415  the schemas load neither library
    from PIL import Image  # noqa: PLC0415

    if image.mode.startswith("I;16"):
        image = Image.fromarray((np.asarray(image).astype(np.uint16) >> 8).astype(np.uint8))
    return image.convert("RGB")
