"""Turns the stored values of a DICOM frame into 8 bits per channel, as a viewer shows them. A part of `dicom`.

Grey values take these steps (DICOM PS3.3, C.11):

1. The modality LUT, or the rescale slope and intercept.
2. The first VOI LUT, or else the first window. Without both, up to 8 unsigned bits keep their brightness; of all others
   the lowest value in the frame is black and the highest white, padding aside.
3. MONOCHROME1 is inverted.

Overlays, shutters and the pixel aspect ratio are not applied.
"""

from typing import Any

import numpy as np
import numpy.typing as npt

Values = npt.NDArray[Any]

COLOURS = ("RGB", "YBR_FULL", "YBR_FULL_422", "YBR_ICT", "YBR_RCT")
"""Photometric interpretations that are RGB when they are unpacked."""

PADDINGS = ("PixelPadding", "FloatPixelPadding", "DoubleFloatPixelPadding")
"""How the tags begin that name a value without data, and the other end of a range of such values."""


class UnknownColoursError(Exception):
    """The file has a photometric interpretation, or a kind of palette, that is not read."""


def is_grey(dataset: Any) -> bool:
    """Whether the image is shown in grey."""
    return dataset.PhotometricInterpretation in ("MONOCHROME1", "MONOCHROME2")


def shown(stored: Values, dataset: Any, frame: int) -> npt.NDArray[np.uint8]:
    """The pixels of a frame, grey (rows, columns) or RGB (rows, columns, 3). Raises all kinds of errors."""
    if is_grey(dataset):
        return _grey(stored, dataset, frame)
    if dataset.PhotometricInterpretation in COLOURS:
        return (stored >> max(0, int(dataset.BitsStored) - 8)).astype(np.uint8)
    if "RedPaletteColorLookupTableData" not in dataset:  # a segmented palette can unpack to any size
        raise UnknownColoursError
    return np.stack([_palette_channel(stored, dataset, name) for name in ("Red", "Green", "Blue")], axis=2)


def _grey(stored: Values, dataset: Any, frame: int) -> npt.NDArray[np.uint8]:
    if stored.itemsize > 2:
        return _grey_levels(stored, dataset, frame)
    bits = stored.astype(np.uint16)  # each value that occurs is computed once, which saves time and memory
    occurs, table = np.zeros(2**16, bool), np.zeros(2**16, np.uint8)
    occurs[bits] = True
    table[occurs] = _grey_levels(np.flatnonzero(occurs).astype(stored.dtype), dataset, frame)
    levels: npt.NDArray[np.uint8] = table[bits]
    return levels


def _grey_levels(stored: Values, dataset: Any, frame: int) -> npt.NDArray[np.uint8]:
    values = _rescaled(stored, _of_frame(dataset, frame, "PixelValueTransformationSequence"), dataset)
    voi = _of_frame(dataset, frame, "FrameVOILUTSequence")
    if voi.get("VOILUTSequence"):
        lut = voi.VOILUTSequence[0]
        levels = _look_up(values, lut.LUTDescriptor, lut.LUTData, dataset) * (255 / (2 ** lut.LUTDescriptor[2] - 1))
    elif (window := _window(voi)) is not None:
        from pydicom.pixels import apply_windowing  # noqa: PLC0415

        levels = apply_windowing(values, window)
    elif stored.dtype.kind == "u" and dataset.BitsStored <= 8:
        levels = stored * (255 / (2**dataset.BitsStored - 1))
    else:
        levels = _stretched(values, ~_is_padding(stored, dataset))
    grey: npt.NDArray[np.uint8] = np.nan_to_num(levels).clip(0, 255).round().astype(np.uint8)
    return 255 - grey if dataset.PhotometricInterpretation == "MONOCHROME1" else grey


def _is_padding(stored: Values, dataset: Any) -> Values:
    found = np.zeros(stored.shape, bool)
    for name in PADDINGS:
        value, limit = dataset.get(f"{name}Value"), dataset.get(f"{name}RangeLimit")
        if isinstance(value, int | float):
            lowest, highest = sorted((value, limit if isinstance(limit, int | float) else value))
            found |= (stored >= lowest) & (stored <= highest)
    return found


def depends_on_other_padding(dataset: Any, frame: int) -> bool:
    """Whether a frame has no window, and other padding than one `PixelPaddingValue`."""
    voi = _of_frame(dataset, frame, "FrameVOILUTSequence")
    names = ("PixelPaddingRangeLimit", *(f"{name}Value" for name in PADDINGS[1:]))
    return any(name in dataset for name in names) and not voi.get("VOILUTSequence") and _window(voi) is None


def _of_frame(dataset: Any, frame: int, keyword: str) -> Any:
    """The item of a functional group that holds for a frame. Only enhanced files have these; else the dataset."""
    for name, index in (("PerFrameFunctionalGroupsSequence", frame), ("SharedFunctionalGroupsSequence", 0)):
        groups = dataset.get(name) or ()
        if index < len(groups) and groups[index].get(keyword):
            return groups[index].get(keyword)[0]
    return dataset


def _rescaled(stored: Values, modality: Any, dataset: Any) -> Values:
    """The values in the unit of the modality, such as Hounsfield units."""
    values = stored.astype(np.float64)
    if modality.get("ModalityLUTSequence"):
        lut = modality.ModalityLUTSequence[0]
        return _look_up(values, lut.LUTDescriptor, lut.LUTData, dataset).astype(np.float64)
    return values * float(modality.get("RescaleSlope") or 1) + float(modality.get("RescaleIntercept") or 0)


def _window(voi: Any) -> Any:
    """A dataset with which pydicom maps the first window to 0 to 255; None if there is no valid window."""
    from pydicom import Dataset  # noqa: PLC0415

    centre, width = (np.array(voi.get(name), float).ravel()[0] for name in ("WindowCenter", "WindowWidth"))
    if not (np.isfinite(centre + width) and width > 0):
        return None
    window = Dataset()
    window.PhotometricInterpretation, window.BitsStored, window.PixelRepresentation = "MONOCHROME2", 8, 0
    window.WindowCenter, window.WindowWidth = float(centre), float(width)
    function = voi.get("VOILUTFunction") or "LINEAR"
    window.VOILUTFunction = "LINEAR_EXACT" if function == "LINEAR" and width < 1 else function
    return window


def _stretched(values: Values, counts: Values) -> Values:
    """From 0 for the lowest of the values that count to 255 for the highest."""
    counted = values[counts & np.isfinite(values)]
    lowest, highest = (counted.min(), counted.max()) if counted.size else (0.0, 0.0)
    stretched: Values = (values - lowest) * (255 / (highest - lowest) if highest > lowest else 0)
    return stretched


def _palette_channel(stored: Values, dataset: Any, name: str) -> npt.NDArray[np.uint8]:
    descriptor, data = (dataset.get(f"{name}PaletteColorLookupTable{part}") for part in ("Descriptor", "Data"))
    channel = _look_up(stored.astype(np.int32), descriptor, data, dataset)
    return (channel >> 8 if descriptor[2] == 16 or channel.max() > 255 else channel).astype(np.uint8)


def _look_up(values: Values, descriptor: Any, data: Any, dataset: Any) -> Values:
    """Apply a LUT. pydicom's functions do the same, but overflow if a LUT of 8 bits has more than 256 entries."""
    entries, first = descriptor[0] % 2**16 or 2**16, descriptor[1]
    if isinstance(data, bytes):
        order = "<" if dataset.file_meta.TransferSyntaxUID.is_little_endian else ">"
        data = np.frombuffer(data, f"{order}u2" if len(data) >= 2 * entries else "u1", entries)
    found: Values = np.array(data, np.uint16, ndmin=1)[(values - first).clip(0, entries - 1).astype(np.uint16)]
    return found
