"""Decodes an image file to RGB pixels, 8 bits per channel, as browsers and other viewers show it.

- A photo is upright: the orientation that the camera recorded (EXIF) is applied.
- Transparent areas are white, and not the colour that is stored there. To the bundled CLIP the background hardly
  matters: of 900 drawings without one it recognises 94 % on white, 95 % on black.
- Colour profiles are not applied: for a photo of 12 megapixels that takes as long as decoding and shrinking it.
- Of an animation, or of a file with several pages, the first picture is used.
- More than 8 bits per channel become 8: see `bit_depth`. DICOM has its own rules: see `dicom`.

The format is detected from the content of a file, not from its name. Files of the operating system are ignored.

Depends only on Pillow and numpy, and on the extras for DICOM and HEIC: `quorate export` copies this module and its
parts beside an exported model, so that images are read there as they were in training.
"""

import importlib
import io
import logging
import math
import os
import re
import struct
import warnings
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path
from typing import BinaryIO, cast

import numpy as np
from PIL import Image, ImageFile, UnidentifiedImageError

from quorate.pixels import bit_depth, dicom, folder_walk, jpeg_reduction, other_formats
from quorate.pixels.dicom import _Tags
from quorate.pixels.folder_walk import SIDE_FILES

FORMATS = ("PNG", "JPEG", "WEBP", "BMP", "GIF", "TIFF", "AVIF", "HEIF", "PPM")
"""The formats that Pillow decodes. Its other decoders are not used, because some start programs."""

FORMAT_NAMES = "png, jpeg, webp, bmp, gif, tiff, avif, ppm, heic, dicom"
"""All formats, for messages. The last two need an extra."""

SIGNATURES = {b"\xff\xd8\xff": "JPEG", b"\x89PNG": "PNG", b"II*\0": "TIFF", b"MM\0*": "TIFF", b"II+\0": "TIFF"}
"""First bytes of formats of which Pillow cannot read every variant."""

SUFFIXES = frozenset(
    {".png", ".apng", ".jpg", ".jpeg", ".jpe", ".jfif", ".webp", ".bmp", ".dib", ".gif", ".tif", ".tiff", ".avif"}
    | {".heic", ".heif", ".ppm", ".pgm", ".pbm", ".pnm", ".dcm", ".dicom", ".dic", ".ima"}
)
"""Suffixes of images, where files are not opened."""

MAX_PIXELS = 89_478_485
"""Of one image: the number at which Pillow begins to warn of a decompression bomb. 268 MB of RGB."""

MAX_FILE_SIZE = 128 * 2**20
"""Bytes of one file."""

MAX_HEADER_SIZE = 16 * 2**20
"""Bytes before the pixels, e.g. EXIF. Pillow joins them in quadratic time: a second for this size."""

MAX_HEADER_READS = 4096
"""An ordinary header takes some dozens of reads; a hundred megabytes of tiny parts would take a minute."""

MAX_READS = 2**18
"""Reads of a whole file: enough for a PNG of the largest size in parts of 2 kB."""

MAX_ASPECT_RATIO = 200
"""CLIP scales the short side up, so the long side of a very narrow image would become huge."""

DECODER_BYTES = 16
"""About the most memory that a decoder needs for each pixel."""

WEBP_SIZES = {
    b"WEBPVP8 ": ((208, 14), (224, 14)),
    b"WEBPVP8L": ((168, 14), (182, 14)),
    b"WEBPVP8X": ((192, 24), (216, 24)),
}
"""By the kind of file, the first bit of its width and height, and their numbers of bits (RFC 9649)."""

MIN_SIDE = 0
"""The default of `decode`. In an export it is that of the run, so that every program gets the pixels of training."""

ORIENTATION = 0x0112
TILE = 0x0142, 0x0143
"""_Tags of EXIF and TIFF."""

TO_UPRIGHT = {
    2: Image.Transpose.FLIP_LEFT_RIGHT,
    3: Image.Transpose.ROTATE_180,
    4: Image.Transpose.FLIP_TOP_BOTTOM,
    5: Image.Transpose.TRANSPOSE,
    6: Image.Transpose.ROTATE_270,
    7: Image.Transpose.TRANSVERSE,
    8: Image.Transpose.ROTATE_90,
}
"""What makes an image upright, by its EXIF orientation."""

START = 512
"""The number of first bytes that tell the format of a file."""

MAX_PAGES = 10_000
"""Pages of a TIFF stack are counted up to this number."""

LOGGERS = ("PIL.TiffImagePlugin", "pydicom", "pydicom.pixels.utils", "pydicom.pixels.decoders.base")
"""They are silent while a file is read here. They would write a line for each odd file, pydicom's with tag values."""

_is_reading = ContextVar("is_reading", default=False)
for _name in LOGGERS:
    logging.getLogger(_name).addFilter(lambda _: not _is_reading.get())


def decode(data: bytes, min_side: int = MIN_SIDE) -> Image.Image:
    """The RGB image in the bytes of a file. Raises ValueError with the reason if there is none, and MemoryError.

    min_side: a JPEG is decoded at a half, a quarter or an eighth of its size if both sides keep so many pixels. With 0
    it keeps its size.
    """
    with open_image(io.BytesIO(data)) as image, _value_errors(image.width * image.height):
        jpeg_reduction.reduce(image, data, min_side)
        if is_plain(image):
            image.load()
            return image if image.mode == "RGB" else image.convert("RGB")  # which copies each pixel
        turn = TO_UPRIGHT.get(_orientation(image))
        rgb = _on_white(bit_depth.eight_bits(image, data, open_image))
        return rgb.transpose(turn) if turn is not None else rgb


def find_images(paths: Iterable[str | Path]) -> tuple[list[Path], list[Path]]:
    """These files, with folders replaced by all images in them, sorted; and the other files in those folders."""
    others = list[Path]()
    return [image for path in paths for image in walk_images(Path(path), others.append)], others


def walk_images(path: Path, leave_out: Callable[[Path], object]) -> Iterator[Path]:
    """The file itself, or the images in a folder, sorted, one by one. leave_out: is called with each other file.

    A folder that cannot be read is among the images, so that it is reported like a damaged one. An image with the
    name of a side file counts, because training without a layout reads it.
    """
    if not os.path.isdir(path):
        yield path
        return
    for entry in folder_walk.walk(path):
        if entry.kind == "file" and not (counts_as_image(path, entry.path) or is_image(path / entry.path)):
            leave_out(path / entry.path)
        elif entry.kind != "ignored":
            yield path / entry.path


def counts_as_image(root: Path, path: str) -> bool:
    """Whether a file below a folder is an image. The name decides where it can, so that a damaged one is reported."""
    if os.path.splitext(path)[1].lower() in SUFFIXES:
        return True
    return not SIDE_FILES.fullmatch(path) and is_image(root / path)


def is_image(path: Path) -> bool:
    """Whether a file begins like an image, whatever its name. Raises only MemoryError.

    True also for DICOM and HEIC that cannot be read here, so that decoding names the cause.
    """
    start = b""
    try:
        if not os.path.isfile(path):  # reading a pipe could block forever
            return False
        with path.open("rb") as file:
            start = _start(file)
            with open_image(file):
                return True
    except dicom.NoImageError:
        return False
    except (OSError, ValueError):
        return dicom.is_dicom(start) or _is_heic(start)


def verify(data: bytes) -> None:
    """Check that all pixels are there. A JPEG is decoded at an eighth of its size, which takes a fifth of the time.

    Raises ValueError with the reason if this is not a whole image.
    """
    decode(data, min_side=1)


@contextmanager
def open_image(file: BinaryIO) -> Iterator[ImageFile.ImageFile]:
    """The image in a file, with its header read but no pixels yet. Raises ValueError with the reason."""
    with _quiet():
        limited, start = _LimitedFile(file), _start(file)
        is_dicom = dicom.is_dicom(start)
        image = dicom.DicomImage(file, _limit_dicom, MAX_FILE_SIZE) if is_dicom else _open_with_pillow(limited, start)
        with image:
            limited.max_reads, limited.max_bytes = MAX_READS, MAX_FILE_SIZE  # for the pixels
            _refuse_odd_sizes(*image.size)
            _refuse_large_tiles(image)
            _refuse_slow_ppm(image)
            bit_depth.separate_planes(image)
            _scale_transparent_grey(image)
            yield image


def patient_id(file: BinaryIO) -> str:
    """DICOM's PatientID; empty if there is none, or if this is another format. Raises ValueError with the reason."""
    with _quiet():
        return dicom.patient_id(file, _limit_dicom, MAX_FILE_SIZE) if dicom.is_dicom(_start(file)) else ""


def _dicom_tags(file: BinaryIO) -> _Tags | None:
    """Some tags of a DICOM file; None for another format. Raises ValueError with the reason."""
    with _quiet():
        return dicom._tags(file, _limit_dicom, MAX_FILE_SIZE) if dicom.is_dicom(_start(file)) else None


def shown_size(image: ImageFile.ImageFile) -> tuple[int, int]:
    """The width and height of an open image when it is upright."""
    return (image.height, image.width) if _orientation(image) in (5, 6, 7, 8) else image.size


def count_frames(image: ImageFile.ImageFile) -> int:
    """The frames of an open DICOM file, or the pages of a TIFF stack up to MAX_PAGES; 1 for other formats."""
    if isinstance(image, dicom.DicomImage):
        return image.n_frames
    pages = 1
    with suppress(Exception):  # EOFError after the last page; a damaged page does no harm, because it is not used
        while image.format == "TIFF" and pages < MAX_PAGES:
            image.seek(pages)
            pages += 1
    return pages


def is_plain(image: ImageFile.ImageFile) -> bool:
    """Whether Pillow's own conversion to RGB is all that is needed, as with most files."""
    simple = image.mode in ("RGB", "L", "P", "1", "CMYK", "YCbCr", "LAB") and not bit_depth.is_deep(image)
    return simple and not image.has_transparency_data and _orientation(image) not in TO_UPRIGHT


class _LimitedFile:
    """A file with a limit on reads, because Pillow parses part by part in Python, and a file may be all tiny parts."""

    def __init__(self, file: BinaryIO) -> None:
        self.file, self.reads, self.bytes = file, 0, 0
        self.max_reads, self.max_bytes = MAX_HEADER_READS, MAX_HEADER_SIZE
        self.seek, self.tell = file.seek, file.tell

    def read(self, size: int = -1) -> bytes:
        """Like `read` of a file. Raises OSError also beyond the limits."""
        data = self.file.read(min(size, self.max_bytes + 1))  # a damaged length would reserve as much memory
        self.reads += 1
        self.bytes += len(data) if size >= 0 else 0  # a decoder that reads everything at once does its own parsing
        if self.reads > self.max_reads or self.bytes > self.max_bytes:
            raise OSError("too many parts besides its pixels")
        return data

    def fileno(self) -> int:
        """Like that of a file in memory. With a descriptor, a decoder could read past the limits."""
        raise io.UnsupportedOperation("fileno")


@contextmanager
def _quiet() -> Iterator[None]:
    """Ignore warnings, which a process may have made errors. In threads, `catch_warnings` would leave them off."""
    token = _is_reading.set(True)
    filters = cast(list[object], warnings.filters)
    filters.insert(0, ignore := ("ignore", None, Warning, None, 0))
    try:
        yield
    finally:
        with suppress(ValueError):
            filters.remove(ignore)
        _is_reading.reset(token)


@contextmanager
def _value_errors(pixels: int) -> Iterator[None]:
    """Turn each error of a decoder into a ValueError with the reason, unless the memory for so many pixels is lacking.

    Several decoders report a lack of memory as if the file were damaged.
    """
    try:
        yield
    except MemoryError:
        raise
    except Exception as e:  # decoders raise all kinds of errors for damaged files
        e.__traceback__ = None  # it can form a reference cycle, which keeps the bytes of the file
        np.empty(DECODER_BYTES * min(pixels, MAX_PIXELS), np.uint8)  # only reserved, and never used
        raise ValueError(" ".join(str(e).split())[:200] or type(e).__name__) from None


def _webp_pixels(start: bytes) -> int:
    """The pixels that a WebP file declares; 0 for other formats, which take no memory for them when they are opened."""
    places = WEBP_SIZES.get(start[8:16], ())
    header = int.from_bytes(start[:32], "little")
    sides = [(header >> first) % 2**bits + 1 for first, bits in places]
    return math.prod(sides) if sides else 0


def _start(file: BinaryIO) -> bytes:
    start = file.read(START)
    file.seek(0)
    return start


def _limit_dicom(file: BinaryIO) -> BinaryIO:
    """The header of DICOM has far more parts than others: some for each frame."""
    limited = _LimitedFile(file)
    limited.max_reads, limited.max_bytes = MAX_READS, 2 * MAX_FILE_SIZE  # pydicom reads some parts twice
    return cast(BinaryIO, limited)


def _open_with_pillow(file: _LimitedFile, start: bytes) -> ImageFile.ImageFile:
    with _value_errors(_webp_pixels(start)):
        with suppress(UnidentifiedImageError):
            return Image.open(cast(BinaryIO, file), formats=_formats(start))
        if reason := other_formats.reason(cast(BinaryIO, file), start):
            raise ValueError(reason)
    kind = "HEIC" if _is_heic(start) else next((n for first, n in SIGNATURES.items() if start.startswith(first)), "")
    why = f"damaged, or a rare kind of {kind} (save it as PNG)" if kind else f"not an image ({FORMAT_NAMES})"
    raise ValueError(why)


def _is_heic(start: bytes) -> bool:
    return start[4:8] == b"ftyp" and re.search(b"hei[cxms]|hev[cxms]", start[8:40]) is not None


def _formats(start: bytes) -> list[str]:
    """Those of FORMATS that Pillow can read here. Raises ValueError for a HEIC photo if it cannot."""
    Image.init()
    if _is_heic(start) and "HEIF" not in Image.OPEN:
        try:
            heif = importlib.import_module("pillow_heif")
        except ImportError:
            raise ValueError("a HEIC photo: pip install pillow-heif, or save it as JPEG") from None
        heif.register_heif_opener()
    return [name for name in FORMATS if name in Image.OPEN]


def _refuse_odd_sizes(width: int, height: int) -> None:
    if width * height > MAX_PIXELS:
        raise ValueError(f"{width} x {height} pixels are too many (at most {MAX_PIXELS})")
    if max(width, height) > MAX_ASPECT_RATIO * min(width, height):
        raise ValueError(f"{width} x {height} pixels are too narrow (at most {MAX_ASPECT_RATIO} : 1)")


def _refuse_large_tiles(image: Image.Image) -> None:
    """Refuse a small TIFF that consists of one large tile, because a tile is unpacked whole."""
    width, height = (int(np.max(bit_depth.tiff_tags(image).get(tag, 1))) for tag in TILE)
    if width * height > MAX_PIXELS:
        raise ValueError(f"a tile of {width} x {height} pixels is too large (at most {MAX_PIXELS})")


def _refuse_slow_ppm(image: ImageFile.ImageFile) -> None:
    """Pillow decodes these variants in Python, pixel by pixel: minutes for a large file."""
    if image.format == "PPM" and image.tile[0].codec_name != "raw":
        raise ValueError("PPM or PGM that is text, or has an unusual largest value: save it as PNG")


def _orientation(image: Image.Image) -> int:
    """The EXIF orientation, or 1. Pillow's own reader copies each value, and a damaged file has endless ones."""
    exif = (image.info.get("exif") or b"").removeprefix(b"Exif\0\0")
    order = "<" if exif[:2] == b"II" else ">"
    try:
        (start,) = struct.unpack_from(f"{order}I", exif, 4)
        (count,) = struct.unpack_from(f"{order}H", exif, start)
        for entry in range(start + 2, start + 2 + 12 * count, 12):
            tag, _, _, value = struct.unpack_from(f"{order}HHIH", exif, entry)
            if tag == ORIENTATION:
                return int(value)
    except struct.error:
        pass  # truncated: viewers show the image unturned
    return 1


def _on_white(image: Image.Image) -> Image.Image:
    if not image.has_transparency_data:
        return image.convert("RGB")
    colours = image.convert("RGBA")
    page = Image.new("RGB", image.size, "white")
    page.paste(colours, mask=colours.getchannel("A"))
    return page


def _scale_transparent_grey(image: ImageFile.ImageFile) -> None:
    """Scale the grey level that means transparent. With 2 or 4 bits, Pillow before 13.1 scales only the pixels."""
    transparent, levels = image.info.get("transparency"), {"L;2": 3, "L;4": 15}.get(bit_depth.raw_mode(image))
    if levels and isinstance(transparent, int) and transparent <= levels:
        image.info["transparency"] = transparent * 255 // levels
