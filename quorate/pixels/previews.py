"""Decodes files for a quick look at them, within a limit on the work, and encodes pictures for pages."""

import io
from pathlib import Path

from PIL import Image

from quorate.pixels import image_files
from quorate.schemas.errors import DataError


class Previews:
    """work: how many bytes and decoded pixels it may take together. The time grows with both."""

    def __init__(self, work: int) -> None:
        self._left = work

    @property
    def is_spent(self) -> bool:
        """Whether the work is used up. The caller should then stop."""
        return self._left <= 0

    def read(self, path: Path, side: int) -> Image.Image | None:
        """The image, of a JPEG only as large as needed for so many pixels a side. None if it cannot be read."""
        try:
            data = image_files.read(path)
            self._left -= len(data)
            image = image_files.decode(path, data, side)
        except DataError:  # `quorate check` reports it
            return None
        self._left -= image.width * image.height
        return image


def picture_file(image: Image.Image, side: int, kind: str, **options: int) -> bytes:
    """Shrink an image in place, and return it as a file without metadata. kind, options: as Pillow takes them."""
    file = io.BytesIO()
    image.thumbnail((side, side))
    image.info.clear()
    image.save(file, kind, **options)
    return file.getvalue()
