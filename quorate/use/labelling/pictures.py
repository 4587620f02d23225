"""The pictures of the page: each image as the model's decoder gives it, in a file that a browser shows unchanged."""

from dataclasses import dataclass
from pathlib import Path

from quorate.pixels import image_files
from quorate.pixels.image_transform import ImageTransform
from quorate.pixels.previews import picture_file

LONGEST_SIDE = 2048
"""A larger image is shrunk to this many pixels."""

LOSSLESS_PIXELS = 1024**2
"""A larger image is sent as a JPEG, because a PNG would be slow to make and to send through a tunnel."""


@dataclass(frozen=True)
class Picture:
    """content: a file without metadata. header: of the original.

    crop: the shares that the model cuts off at the top, right, bottom and left; None if it sees the whole image.
    """

    content: bytes
    media_type: str
    header: image_files.Header
    crop: tuple[float, float, float, float] | None


def picture_of(path: Path, transform: ImageTransform | None) -> Picture:
    """The picture of an image file. transform: the backbone's, if it is known. Raises DataError."""
    header = image_files.header(path)
    shorter, longer = sorted((header.width, header.height))
    image = image_files.decode(path, image_files.read(path), max(1, LONGEST_SIDE * shorter // longer))
    crop = _crop(transform, (header.width, header.height)) if transform else None
    if image.width * image.height <= LOSSLESS_PIXELS:
        return Picture(picture_file(image, LONGEST_SIDE, "PNG", compress_level=1), "image/png", header, crop)
    return Picture(picture_file(image, LONGEST_SIDE, "JPEG", quality=95, subsampling=0), "image/jpeg", header, crop)


def _crop(transform: ImageTransform, sides: tuple[int, int]) -> tuple[float, float, float, float] | None:
    (width, height), (left, top, right, bottom) = transform.size_and_crop(sides)
    gaps = top / height, 1 - right / width, 1 - bottom / height, left / width
    return gaps if any(gaps) else None
