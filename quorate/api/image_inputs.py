"""The one reader of the images that a program passes. It turns them into files, which are decoded like those of a run.

`each_image` finds the single images in an argument, and `image_file` reads one.
"""

import contextlib
import io
import os
import zipfile
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import IO, Any

import numpy as np
import numpy.typing as npt
import torch
from PIL import Image

from quorate.api.hugging_face import PlainDataset, is_hugging_face, with_arrays
from quorate.api.turned_images import named_file, refuse_turned
from quorate.api.user_warnings import warn
from quorate.data.datasets._library_files import is_library_path, read_library_file
from quorate.pixels import image_files
from quorate.pixels.decoding import FORMATS, MAX_FILE_SIZE, SUFFIXES, decode, find_images
from quorate.pixels.folder_walk import SYSTEM_FILES
from quorate.schemas.errors import DataError

Array = npt.NDArray[Any]
InMemory = Image.Image | bytes | IO[bytes] | Array | torch.Tensor | Mapping[str, Any]
Images = str | Path | InMemory | Iterable[str | Path | InMemory]

WRITABLE = ("1", "L", "LA", "P", "RGB", "RGBA", "I", "I;16", "I;16B", "F")
MAX_CHANNELS = 4

MIN_SIDE = 16
"""A shorter last axis more likely holds channels than the columns of a stack, unless the images are square."""

OVERSHOOT = 0.25
"""How far resizing may have pushed colours beyond 0 to 1."""

NOISE, MOST_OVERSHOT = 0.02, 1 / 3
"""Resizing overshoots only at edges, so at most this share of the pixels is more than NOISE below 0."""

MOST_DEVIATIONS = 16
"""Normalised pixels are no brighter than this."""

REMOVE_NORMALIZE = "remove Normalize from the transform, or divide floats from 0 to 255 by 255"


@dataclass(frozen=True)
class ImageFile:
    """path: that of its file, if it has one. is_original: it is known to be a file of the user's, unchanged."""

    data: bytes
    path: Path | None = None
    is_original: bool = True


@contextlib.contextmanager
def temporary_files(images: Images) -> Iterator[list[Path]]:
    """The file of each image, for the time of the block. Raises DataError."""
    with TemporaryDirectory(prefix="quorate-") as folder:
        yield list(as_files(images, Path(folder)))


def as_files(images: Images, folder: Path) -> Iterator[Path]:
    """The file of each image. Those in memory are written into the folder. Raises DataError.

    The path of a folder stands for the images in it, sorted by their paths.
    """
    for number, image in enumerate(each_image(images)):
        path = as_file(image, folder / f"image-{number}")
        files, _ = find_images([path])
        if not files:
            raise DataError(f"there is no image in {path}")
        yield from files


def as_file(image: Any, spare: Path) -> Path:
    """Return the image's own file, or else write it to the spare path. Raises DataError."""
    if path := _path(_unwrapped(image)):
        return path
    spare.write_bytes(encoded(image))
    return spare


def each_image(images: Any) -> Iterator[Any]:
    """The single images in an argument. An item of a list is always one image, or a zip file. Raises DataError."""
    if isinstance(images, zipfile.ZipFile):
        yield from _in_archive(images)
        return
    for image in _items(images):
        path = _path(image)
        yield from _zipped(path) if path and path.suffix.lower() == ".zip" and zipfile.is_zipfile(path) else [image]


def encoded(image: InMemory) -> bytes:
    """One image as the bytes of a file. Raises DataError, also if it shows the file that it names turned."""
    found = image_file(image)
    item = image if isinstance(image, Mapping) else {"image": image}
    if not found.is_original and (file := named_file(item.get("image"), item)):
        refuse_turned(item.get("image"), found.data, file)
    return found.data


def image_file(image: Any, *, is_strict: bool = False) -> ImageFile:
    """Read one image. is_strict: refuse all floats beyond 0 to 1, as a run must. Raises DataError."""
    stored_path = image.get("path") if isinstance(image, Mapping) else None
    image = _unwrapped(image)
    if path := _path(image):
        return ImageFile(image_files.read(path), path)
    try:
        if (data := _original(image)) is not None:
            has_file = isinstance(image, Image.Image | zipfile.Path)  # other bytes may have been encoded anew
            name = getattr(image, "filename", None) if isinstance(image, Image.Image) else stored_path
            return ImageFile(data, Path(os.fsdecode(name))) if name else ImageFile(data, is_original=has_file)
        if isinstance(image, Image.Image):
            return ImageFile(_saved(image), is_original=False)
        if _is_array(image):
            pixels = _in_range(_channels_last(image), is_strict=is_strict)
            return ImageFile(_saved(_from_array(pixels)), is_original=False)
    except DataError, MemoryError, Warning:
        raise
    except Exception as e:  # Pillow raises all kinds of errors, and an empty one for a closed file
        raise DataError(f"cannot read an image in memory: {str(e) or 'its file is closed'}") from e
    kinds = "a path, an image of Pillow, an array, a tensor, bytes or an open file"
    raise DataError(f"an image is {kinds}, not {type(image).__name__}", hint="of a dataset, pass only the images")


def is_data_frame(value: Any) -> bool:
    """Whether this is a table of pandas or polars."""
    return hasattr(value, "columns") and (hasattr(value, "iloc") or hasattr(value, "to_dicts"))


def _items(images: Any) -> Iterable[Any]:
    if is_hugging_face(images):
        return PlainDataset(images).images()
    if hasattr(images, "column_name"):  # a column of such a dataset
        return map(with_arrays, images)
    if hasattr(images, "to_pylist"):  # the same in the format `arrow`
        return map(with_arrays, images.to_pylist())
    if is_data_frame(images):
        raise DataError("a DataFrame is not a list of images", hint="pass its column of images")
    if isinstance(images, Mapping):
        return _of_mapping(images)
    if _is_array(images):
        stack: Iterable[Any] = images if _is_stack(images) else [images]
        return stack
    is_file = isinstance(images, str | bytes | bytearray | memoryview) or hasattr(images, "read")
    return images if isinstance(images, Iterable) and not is_file else [images]


def _of_mapping(images: Mapping[str, Any]) -> Iterable[Any]:
    """A row or a slice of a dataset, one stored image, or a dict whose keys are paths."""
    if "image" in images:
        return _items(with_arrays(images["image"]))
    if any(map(is_hugging_face, images.values())):
        raise DataError("these are several splits", hint=f"pass one, as in dataset[{next(iter(images))!r}]")
    return [images] if _is_stored(images) else images


def _is_array(image: Any) -> bool:
    """Also true for those of JAX and TensorFlow."""
    return hasattr(image, "__array__") and hasattr(image, "shape")


def _is_stack(array: Any) -> bool:
    """Whether the first axis counts images. Warns if the shape allows both readings."""
    shape = tuple(array.shape)
    if len(shape) != 3:
        return len(shape) in (1, 4)  # paths, or a batch
    first, rows, columns = shape
    axis = _channel_axis(array)
    if axis == 0 and first in (2, 4):
        warn(
            f"the shape {shape} is read as one image whose last channel is the opacity; "
            f"pass list(images) for {first} grey images, or [image] for one"
        )
    is_stack = axis is None and (columns >= MIN_SIDE or first != rows == columns)
    if is_stack and rows != columns and (first == rows or columns < min(first, rows)):
        warn(
            f"the shape {shape} is read as {first} grey images of {rows} x {columns} pixels; pass list(images) if that "
            f"is right, or else choose one or three of the {columns} channels"
        )
    return is_stack


def _zipped(path: Path) -> Iterator[zipfile.Path]:
    """The images in a zip file, sorted by name. Raises DataError."""
    try:
        archive = zipfile.ZipFile(path)
    except (OSError, zipfile.BadZipFile) as e:
        raise DataError(f"cannot read {path}: {e}") from None
    with archive:
        yield from _in_archive(archive)


def _in_archive(archive: zipfile.ZipFile) -> list[zipfile.Path]:
    names = sorted(filter(_is_image_name, archive.namelist()))
    if not names:
        raise DataError(f"there is no image in {archive.filename or 'the zip file'}")
    return [zipfile.Path(archive, name) for name in names]


def _is_image_name(name: str) -> bool:
    return os.path.splitext(name)[1].lower() in SUFFIXES and not any(map(SYSTEM_FILES.fullmatch, name.split("/")))


def _is_stored(image: Mapping[str, Any]) -> bool:
    """Whether this is an image as Hugging Face stores it."""
    return "bytes" in image or "path" in image


def _unwrapped(image: Any) -> Any:
    """The image itself, if this is an item of a dataset or an image that Hugging Face has stored. Raises DataError."""
    if not isinstance(image, Mapping):
        return image
    if "image" in image:
        return _unwrapped(image["image"])
    if not _is_stored(image):
        return image
    path = image.get("path")
    return image.get("bytes") or (read_library_file(str(path)) if is_library_path(path) else path)


def _path(image: Any) -> Path | None:
    return Path(os.path.expanduser(image)) if isinstance(image, str | os.PathLike) else None  # `~a.png` is a name


def _original(image: Any) -> bytes | None:
    """The bytes of the file that an image in memory has, if it has one."""
    if isinstance(image, bytes | bytearray | memoryview):
        return bytes(image)
    if isinstance(image, Image.Image):
        return _unchanged_file(image)
    if isinstance(image, zipfile.Path):
        with image.open("rb") as file:
            return file.read(MAX_FILE_SIZE + 1)
    return _content(image) if hasattr(image, "read") else None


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


def _channel_axis(image: Any) -> int | None:
    """Of three axes. If the shape allows both orders, a tensor has its channels first, and an array last."""
    axes = (0, 2) if isinstance(image, torch.Tensor) else (2, 0)
    return next((axis for axis in axes if image.shape[axis] <= MAX_CHANNELS), None)


def _channels_last(image: Any) -> Array:
    """The pixels as (H, W, C). Raises DataError."""
    if isinstance(image, torch.Tensor):
        pixels = (image.float() if image.is_floating_point() else image).numpy(force=True)
    else:
        pixels = np.asarray(image)
    if pixels.ndim == 2:
        return pixels[:, :, None]
    if pixels.ndim == 3 and (axis := _channel_axis(image)) is not None:
        return np.moveaxis(pixels, axis, 2)
    message = f"the shape {pixels.shape} is none of (H, W), (H, W, C) and (C, H, W) with 1 to 4 channels"
    raise DataError(message, hint="if these are several images, make each an item of its own, as list(images) does")


def _in_range(pixels: Array, *, is_strict: bool) -> Array:
    """The pixels without what resizing has pushed beyond 0 to 1. Warns of normalised ones, or raises DataError.

    Grey floats may be measurements of any range, as in a TIFF file, so only a run refuses them.
    """
    is_colour = pixels.shape[2] > 1
    if pixels.dtype.kind != "f" and not (is_colour and pixels.min() < 0):
        return pixels
    if not is_strict and np.isnan(pixels).all():  # a run refuses any NaN
        raise DataError("all pixels of an image are NaN", hint="check the transform, or leave the image out")
    low, high = float(pixels.min()), float(pixels.max())
    is_unit = -OVERSHOOT <= low <= high <= 1 + OVERSHOOT
    message = (
        f"the pixels of an image range from {low:.3g} to {high:.3g}, not from 0 to 1, so they seem to be normalised; "
        "the backbone normalises images itself, and doing that twice would distort them"
    )
    if (is_strict and not is_unit) or (is_colour and not -OVERSHOOT <= low <= high < np.inf):
        hint = "" if is_strict else "; `result.model` takes preprocessed images"
        raise DataError(message, hint=REMOVE_NORMALIZE + hint)
    if _seems_normalised(pixels, low, high):
        warn(f"some images seem to be normalised, which distorts them for the backbone; {REMOVE_NORMALIZE}")
    if is_unit:
        return pixels.clip(0, 1)
    return pixels.clip(0, None) if is_colour else pixels


def _seems_normalised(pixels: Array, low: float, high: float) -> bool:
    """Whether floats are neither from 0 to 1, nor from 0 to 255, nor measurements such as those of a CT scanner."""
    if low < -OVERSHOOT:
        return low >= -255 and high <= 255
    if high > 1 + OVERSHOOT:
        return high <= MOST_DEVIATIONS and bool((pixels % 1).any())
    return low < -NOISE and bool((pixels < -NOISE).mean() > MOST_OVERSHOT)


def _from_array(pixels: Array) -> Image.Image:
    if pixels.shape[2] == 1:
        return _grey(pixels[:, :, 0])
    if pixels.dtype == np.uint8:
        return Image.fromarray(pixels)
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
