"""Unpacks one frame of a DICOM file. A part of `dicom`.

pydicom (MIT) reads uncompressed pixels, and imagecodecs (BSD) all others. pydicom's own decoders for lossless JPEG are
no choice: pylibjpeg-libjpeg is under the GPL, and GDCM ends the process when a file is damaged.
"""

import struct
from typing import Any

import numpy as np
import numpy.typing as npt

Values = npt.NDArray[Any]

UNKNOWN = "a DICOM file with a rare compression, or a video: export it uncompressed, or save it as PNG"

FRAME_MARKERS = (0xC0, 0xC1, 0xC2, 0xC3, 0xF7)
"""Those that begin the frame header of JPEG and JPEG-LS."""

MAX_SEGMENTS = 1024
"""Before that header."""


class UnknownCompressionError(Exception):
    """No decoder reads this transfer syntax."""


def stored_values(dataset: Any, frame: int, frames: int) -> Values:
    """The values of one of the frames, (rows, columns) or RGB (rows, columns, 3). Raises all kinds of errors."""
    from pydicom import encaps, pixels  # noqa: PLC0415

    if not dataset.file_meta.TransferSyntaxUID.is_compressed:
        return pixels.pixel_array(dataset, index=frame)
    values, is_rgb = _decompressed(encaps.get_frame(dataset.PixelData, frame, number_of_frames=frames), dataset)
    if not is_rgb and dataset.PhotometricInterpretation in ("YBR_FULL", "YBR_FULL_422"):
        return pixels.convert_color_space(values, "YBR_FULL", "RGB")
    return _with_sign(values, dataset)


def _decompressed(data: bytes, dataset: Any) -> tuple[Values, bool]:
    """The values in the bytes of a frame, and whether the decoder has converted them to RGB."""
    import imagecodecs  # noqa: PLC0415
    from pydicom import uid  # noqa: PLC0415

    syntax, shape = dataset.file_meta.TransferSyntaxUID, (dataset.Rows, dataset.Columns, dataset.SamplesPerPixel)
    if syntax == uid.RLELossless:
        return _run_lengths(data, shape, dataset.BitsAllocated), False
    if syntax not in (*uid.JPEGTransferSyntaxes, *uid.JPEGLSTransferSyntaxes, *uid.JPEG2000TransferSyntaxes):
        raise UnknownCompressionError
    is_jpeg_2000 = syntax in uid.JPEG2000TransferSyntaxes
    if (_jpeg_2000_shape(data) if is_jpeg_2000 else _jpeg_shape(data)) != shape:
        raise ValueError("the limit on pixels was checked for another size")
    if is_jpeg_2000:
        return imagecodecs.jpeg2k_decode(data), False
    if b"\xff\xd9" not in data.rstrip(b"\0")[-16:]:
        raise ValueError("libjpeg would fill the missing rows with grey")
    if syntax in uid.JPEGLSTransferSyntaxes:
        return imagecodecs.jpegls_decode(data), False
    if dataset.SamplesPerPixel == 1:
        return imagecodecs.jpeg8_decode(data), False
    is_lossy = syntax in (uid.JPEGBaseline8Bit, uid.JPEGExtended12Bit)
    if is_lossy and (dataset.PhotometricInterpretation != "RGB" or data[6:10] == b"JFIF"):
        return imagecodecs.jpeg8_decode(data), True
    return imagecodecs.jpeg8_decode(data, colorspace="RGB", outcolorspace="RGB"), False  # which converts nothing


def _run_lengths(data: bytes, shape: tuple[int, int, int], bits: int) -> Values:
    """Decode RLE, which has a segment for each byte of each channel, the most significant one first."""
    import imagecodecs  # noqa: PLC0415

    rows, columns, channels = shape
    count, *starts = struct.unpack_from("<16I", data)
    if count != channels * bits // 8:
        raise ValueError("segments are missing")
    planes = []
    for start, end in zip(starts[:count], [*starts[1:count], len(data)], strict=True):
        plane = imagecodecs.packbits_decode(data[start:end], out=rows * columns + 128)  # some writers add padding
        planes.append(np.frombuffer(plane, np.uint8, rows * columns).reshape(rows, columns))
    values = np.stack(planes, axis=2).view(f">u{bits // 8}").astype(f"u{bits // 8}")
    return values[..., 0] if channels == 1 else values


def _jpeg_shape(data: bytes) -> tuple[int, ...]:
    """The rows, columns and channels that JPEG or JPEG-LS declares."""
    at = 2
    for _ in range(MAX_SEGMENTS):
        first, marker, length = struct.unpack_from(">BBH", data, at)
        if first != 0xFF:
            break
        if marker in FRAME_MARKERS:
            return struct.unpack_from(">HHB", data, at + 5)
        at += 1 if marker == 0xFF else 2 + length
    return ()


def _jpeg_2000_shape(data: bytes) -> tuple[int, ...]:
    """The rows, columns and channels that JPEG 2000 declares."""
    right, bottom, left, top, channels = struct.unpack_from(">8x4I16xH", data, data.index(b"\xff\x4f\xff\x51"))
    return bottom - top, right - left, channels


def _with_sign(values: Values, dataset: Any) -> Values:
    """Only the stored bits of the values, as signed numbers if the file says so. Most compressions know no sign."""
    if values.dtype.kind == "i":
        return values
    unused = max(0, 8 * values.itemsize - int(dataset.BitsStored))
    shifted: Values = (values << unused).view(f"{'i' if dataset.PixelRepresentation else 'u'}{values.itemsize}")
    return shifted >> unused
