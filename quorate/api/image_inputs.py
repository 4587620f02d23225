"""Turns the images that a program passes into files, so that they are decoded like those of the run."""

import contextlib
import io
import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import IO, Any

import numpy as np
import numpy.typing as npt
import torch
from PIL import Image

from quorate.pixels.decoding import FORMATS, MAX_FILE_SIZE, decode
from quorate.schemas.errors import DataError

Array = npt.NDArray[Any]
InMemory = Image.Image | bytes | IO[bytes] | Array | torch.Tensor
Images = str | Path | InMemory | Iterable[str | Path | InMemory]

WRITABLE = ("1", "L", "LA", "P", "RGB", "RGBA", "I", "I;16", "I;16B", "F")
MAX_CHANNELS = 4

OVERSHOOT = 0.25
"""How far resizing may have pushed colours beyond 0 to 1."""


def as_files(images: Images, folder: Path) -> Iterator[Path]:
    """The file of each image. Those in memory are written into the folder. Raises DataError."""
    for number, image in enumerate(_each(images)):
        if isinstance(image, str | os.PathLike):
            yield Path(os.path.expanduser(image))  # a file may be called `~a.png`
        else:
            file = folder / f"image-{number}"
            file.write_bytes(encoded(image))
            yield file


def encoded(image: InMemory) -> bytes:
    """An image in memory as the bytes of a file. Raises DataError."""
    try:
        if isinstance(image, bytes | bytearray | memoryview):
            return bytes(image)
        if isinstance(image, Image.Image):
            return _unchanged_file(image) or _saved(image)
        if isinstance(image, np.ndarray | torch.Tensor):
            return _saved(_from_array(_channels_last(image)))
        if hasattr(image, "read"):
            return _content(image)
    except Exception as e:  # Pillow raises all kinds of errors, and an empty one for a closed file
        raise DataError(f"cannot read an image in memory: {str(e) or 'its file is closed'}") from e
    kinds = "a path, an image of Pillow, an array, a tensor, bytes or an open file"
    raise DataError(f"an image is {kinds}, not {type(image).__name__}", hint="of a dataset, pass only the images")


def _each(images: Any) -> Iterable[Any]:
    if isinstance(images, np.ndarray | torch.Tensor):
        is_several = images.ndim in (1, 4)  # paths, or a batch
    else:
        is_file = isinstance(images, str | bytes | bytearray | memoryview) or hasattr(images, "read")
        is_several = isinstance(images, Iterable) and not is_file
    several: Iterable[Any] = images if is_several else [images]
    return several


def _content(file: IO[bytes]) -> bytes:
    """All of an open file, whose position stays where it is."""
    if isinstance(file, io.TextIOBase):
        raise ValueError("its file is open for text; use the mode 'rb'")
    with contextlib.ExitStack() as undo:
        with contextlib.suppress(OSError, AttributeError):  # a stream cannot seek
            position = file.tell()
            file.seek(0)
            undo.callback(file.seek, position)
        return bytes(file.read(MAX_FILE_SIZE + 1))


def _unchanged_file(image: Any) -> bytes | None:
    """The file that an image was opened from, if it still shows the same: Pillow drops bits and tags of deep files."""
    if image.format not in FORMATS:
        return None
    with contextlib.suppress(OSError, ValueError, AttributeError):
        data = _content(image.fp) if image.fp else Path(image.filename).read_bytes()
        with Image.open(io.BytesIO(data), formats=[image.format]) as original:
            return data if _appearance(original) == _appearance(image) else None
    return None


def _appearance(image: Image.Image) -> tuple[object, ...]:
    pixels = image.tobytes()  # first, because loading may change the rest
    return pixels, image.size, image.mode, image.getpalette(), image.info.get("exif"), image.info.get("transparency")


def _saved(image: Image.Image) -> bytes:
    """The image as a file, with the orientation that a camera has recorded. PNG has no floats or negative values."""
    file, exif = io.BytesIO(), image.info.get("exif", b"")
    if image.mode.startswith("I;") and image.mode not in WRITABLE:
        image = Image.fromarray(np.asarray(image).astype(np.int32))
    elif image.mode not in WRITABLE:
        image = image.convert("RGBA" if image.has_transparency_data else "RGB")
    image.save(file, "TIFF" if image.mode in ("I", "F") else "PNG", exif=exif, compress_level=1)
    return file.getvalue()


def _channels_last(image: Array | torch.Tensor) -> Array:
    """The pixels as (H, W, C). If the shape allows both orders, a tensor has its channels first, and an array last."""
    axes = (2, 0)
    if isinstance(image, torch.Tensor):
        image, axes = (image.float() if image.is_floating_point() else image).numpy(force=True), (0, 2)
    if image.ndim == 2:
        return image[:, :, None]
    for axis in axes if image.ndim == 3 else ():
        if image.shape[axis] <= MAX_CHANNELS:
            return np.moveaxis(image, axis, 2)
    raise ValueError(f"its shape {image.shape} is none of (H, W), (H, W, C) and (C, H, W) with 1 to 4 channels")


def _from_array(pixels: Array) -> Image.Image:
    if pixels.shape[2] == 1:
        return _grey(pixels[:, :, 0])
    if pixels.dtype == np.uint8:
        return Image.fromarray(pixels)
    if not np.isfinite(pixels).all() or pixels.min() < -OVERSHOOT:
        raise ValueError("colours must be 0 to 1 or 0 to 255; pass preprocessed images to `result.model`")
    pixels = pixels.clip(0, 1 if pixels.max() <= 1 + OVERSHOOT else None)
    parts = [pixels] if pixels.shape[2] == 3 else [pixels[:, :, :-1], pixels[:, :, -1:]]  # opacity has its own range
    return Image.fromarray(np.dstack([_eight_bits(part) for part in parts]))


def _grey(pixels: Array) -> Image.Image:
    if pixels.dtype in (np.uint8, np.bool_):
        return Image.fromarray(pixels)
    return Image.fromarray(pixels.astype(np.float32 if pixels.dtype.kind == "f" else np.int32, casting="same_kind"))


def _eight_bits(pixels: Array) -> Array:
    """Pillow has deep pixels only in grey, so the channels are decoded side by side as one grey image."""
    decoded = decode(_saved(_grey(pixels.reshape(len(pixels), -1))))
    return np.asarray(decoded.getchannel(0)).reshape(pixels.shape)
