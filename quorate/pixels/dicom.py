"""Reads a DICOM file as an image of Pillow. A part of `decoding`; needs the extra `dicom`.

Of several frames the middle one is used, because the first slice of a volume is often empty. `dicom_display` has the
rules for grey levels and colours.

Tags identify patients, and errors leave a site. So no error of a library is passed on: it could quote a tag.
"""

import io
import re
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, BinaryIO, Self

from PIL import ImageFile

from quorate.pixels import dicom_compression, dicom_display

PREAMBLE = 132
"""Bytes before the first element, including `DICM`."""

WITHOUT_PREAMBLE = re.compile(rb"\x08\0[\0\x05\x08\x16]\0([A-Z]{2}.\0|[^\0]\0\0\0)", re.DOTALL)
"""Old files begin with one of the first elements of group 8."""

DIRECTORY = b"1.2.840.10008.1.3.10"
"""The class of a DICOMDIR."""

PIXEL_TAGS = (0x7FE00008, 0x7FE00009, 0x7FE00010)
"""Pixel data as floats, doubles and integers."""

MAX_ITEMS = 2**17
"""Items in the sequences of a header. pydicom parses them in Python when they are first used."""

NOT_INSTALLED = "a DICOM file: pip install pydicom imagecodecs (the extra `dicom`), or save it as PNG"
DAMAGED = "a DICOM file that is damaged, truncated or has too many parts: export it again, or save it as PNG"

Limit = Callable[[BinaryIO], BinaryIO]
"""Puts a limit on the reads of a file."""


_SEGMENTATION, _CAPTURE = "1.2.840.10008.5.1.4.1.1.66.", "1.2.840.10008.5.1.4.1.1.7."
"""How the classes of segmentations and of secondary captures begin."""

_IMAGE_TYPES = {
    "localizers": {"LOCALIZER", "SCOUT", "TOPOGRAM"},
    "screenshots": {"SCREEN SAVE", "SCREENSAVE", "SCREENSHOT", "DOSE_INFO", "DOSE REPORT", "CT_SOM5 PROT"},
}
"""Values of ImageType."""


@dataclass(frozen=True, repr=False, slots=True)
class _Tags:
    """The tags that say whom a file shows, and what kind of picture it is. An empty text is a missing tag.

    kind: what the file is if it is no scan. is_capture: it is a secondary capture.
    """

    patient: str
    issuer: str
    study: str
    series: str
    kind: str
    is_capture: bool

    @classmethod
    def of(cls, dataset: Any) -> Self:
        """The tags in a data set of pydicom."""

        def text(name: str) -> str:
            return str(dataset.get(name) or "").strip()

        types = dataset.get("ImageType") or ()
        types = {str(name).strip().upper() for name in ([types] if isinstance(types, str) else types)}
        kind = next((kind for kind, names in _IMAGE_TYPES.items() if names & types), "")
        sop_class = f"{text('SOPClassUID')}."
        is_segmentation = sop_class.startswith(_SEGMENTATION) or text("Modality") == "SEG"
        return cls(
            patient=text("PatientID"),
            issuer=text("IssuerOfPatientID"),
            study=text("StudyInstanceUID"),
            series=text("SeriesInstanceUID"),
            kind="segmentations" if is_segmentation else kind,
            is_capture=sop_class.startswith(_CAPTURE),
        )


class DicomError(ValueError):
    """A reason that quotes no tag."""


class NoImageError(DicomError):
    """The file is DICOM, but has no pixels."""


def is_dicom(start: bytes) -> bool:
    """Whether a file with these first bytes is DICOM."""
    return _has_preamble(start) or WITHOUT_PREAMBLE.match(start) is not None


def patient_id(file: BinaryIO, limit: Limit, max_bytes: int) -> str:
    """The PatientID of a DICOM file; empty if it has none. Raises DicomError."""
    return _tags(file, limit, max_bytes).patient


def _tags(file: BinaryIO, limit: Limit, max_bytes: int) -> _Tags:
    """Raises DicomError."""
    with _without_tags():
        return _Tags.of(_Reader(file, limit, max_bytes).dataset)


class DicomImage(ImageFile.ImageFile):
    """One frame with 8 bits per channel. Only the header is read until it is loaded. Raises DicomError.

    max_bytes: of a deflated file when it is unpacked.
    """

    format = "DICOM"

    def __init__(self, file: BinaryIO, limit: Limit, max_bytes: int) -> None:
        if DIRECTORY in file.read(512):
            raise NoImageError("a DICOMDIR, which only lists other files: leave it out")
        with _without_tags():
            self._reader = _Reader(file, limit, max_bytes)
            self.n_frames = max(1, int(self._reader.dataset.get("NumberOfFrames") or 1))
            self._is_loaded = False
            super().__init__(file)

    def _open(self) -> None:
        dataset = self._reader.dataset
        if not self._reader.has_pixels and "Rows" not in dataset:
            raise NoImageError("a DICOM file without an image, such as a report, or a truncated one: leave it out")
        if not self._reader.has_pixels or dataset.SamplesPerPixel not in (1, 3):
            raise DicomError(DAMAGED)
        self._size = int(dataset.Columns), int(dataset.Rows)
        self._mode = "L" if dicom_display.is_grey(dataset) else "RGB"

    def load(self) -> Any:
        """Unpack the middle frame."""
        if not self._is_loaded:
            with _without_tags():
                pixels = self._pixels(self.n_frames // 2)
            self.fp, self._is_loaded = io.BytesIO(pixels), True
            self.tile = [ImageFile._Tile("raw", (0, 0, *self.size), 0, self.mode)]
        return super().load()

    def depends_on_other_padding(self) -> bool:
        """Whether a range of padding, or a padding of floats, can change the brightness. Raises DicomError."""
        with _without_tags():
            return dicom_display.depends_on_other_padding(self._reader.dataset, self.n_frames // 2)

    def _pixels(self, frame: int) -> bytes:
        dataset = self._reader.read_pixel_data()
        stored = dicom_compression.stored_values(dataset, frame, self.n_frames)
        shown = dicom_display.shown(stored, dataset, frame)
        if shown.shape != (self.height, self.width, *([3] if self.mode == "RGB" else [])):
            raise DicomError(DAMAGED)
        return shown.tobytes()


class _Reader:
    """Reads the header of a file into `dataset`, and later the pixel data.

    pydicom's `dcmread` would unpack a deflated file of any size.
    """

    def __init__(self, file: BinaryIO, limit: Limit, max_bytes: int) -> None:
        self._file, self.has_pixels = limit(file), False
        meta = self._read_meta()
        self._syntax = meta.TransferSyntaxUID
        if not self._syntax.is_transfer_syntax:
            raise DicomError(dicom_compression.UNKNOWN)
        if self._syntax.is_deflated:
            self._file = limit(io.BytesIO(_inflated(file.read(max_bytes), max_bytes)))
        self.dataset = self._read(self._is_at_pixels)
        self.dataset.file_meta = meta
        if _count_items(self.dataset) > MAX_ITEMS:
            raise DicomError(DAMAGED)

    def read_pixel_data(self) -> Any:
        """The dataset with the pixel data of all frames, still compressed."""
        self.dataset.update(self._read(lambda tag, *_: tag not in PIXEL_TAGS))
        return self.dataset

    def _read_meta(self) -> Any:
        from pydicom import FileMetaDataset, filereader, uid  # noqa: PLC0415

        self._file.seek(0)
        if not _has_preamble(self._file.read(PREAMBLE + 2)):
            self._file.seek(4)
            is_explicit = self._file.read(2).isupper()
            meta = FileMetaDataset()
            meta.TransferSyntaxUID = uid.ExplicitVRLittleEndian if is_explicit else uid.ImplicitVRLittleEndian
            self._file.seek(0)
            return meta
        self._file.seek(PREAMBLE)
        return FileMetaDataset(filereader.read_dataset(self._file, False, True, stop_when=lambda t, *_: t.group != 2))

    def _read(self, stop_when: Callable[..., bool]) -> Any:
        from pydicom.filereader import read_dataset  # noqa: PLC0415

        return read_dataset(self._file, self._syntax.is_implicit_VR, self._syntax.is_little_endian, stop_when=stop_when)

    def _is_at_pixels(self, tag: int, *_: object) -> bool:
        self.has_pixels = tag in PIXEL_TAGS
        return self.has_pixels


def _has_preamble(start: bytes) -> bool:
    return start[PREAMBLE - 4 : PREAMBLE + 2] == b"DICM\x02\0"


def _inflated(data: bytes, max_bytes: int) -> bytes:
    inflated = zlib.decompressobj(-zlib.MAX_WBITS).decompress(data, max_bytes + 1)
    if len(inflated) > max_bytes:
        raise DicomError(f"a DICOM file that has more than {max_bytes} bytes when it is unpacked: save it as PNG")
    return inflated


def _count_items(dataset: Any) -> int:
    """The items of the sequences that pydicom has not parsed yet, by their tag in either byte order."""
    count = 0
    for value in (element.value for element in dataset.values()):
        if isinstance(value, bytes):
            count += value.count(b"\xfe\xff\0\xe0") + value.count(b"\xff\xfe\xe0\0")
        elif getattr(value, "is_undefined_length", False):
            count += sum(map(_count_items, value))
    return count


@contextmanager
def _without_tags() -> Iterator[None]:
    """Turn each error into a DicomError with a text of our own."""
    try:
        yield
    except (DicomError, MemoryError):
        raise
    except ImportError:
        raise DicomError(NOT_INSTALLED) from None
    except dicom_compression.UnknownCompressionError:
        raise DicomError(dicom_compression.UNKNOWN) from None
    except dicom_display.UnknownColoursError:
        raise DicomError("a DICOM file with a rare kind of colours: save it as PNG") from None
    except Exception:
        raise DicomError(DAMAGED) from None
