"""Copies the modules that read images into an export, where they work without Quorate."""

from pathlib import Path
from types import ModuleType

from quorate.pixels import (
    bit_depth,
    decoding,
    dicom,
    dicom_compression,
    dicom_display,
    folder_walk,
    image_transform,
    jpeg_reduction,
    other_formats,
)

PARTS = (
    bit_depth,
    dicom,
    dicom_compression,
    dicom_display,
    folder_walk,
    image_transform,
    jpeg_reduction,
    other_formats,
)
"""The modules that `decoding` imports, and the one that makes the input of an ONNX model."""


def write(folder: Path, min_side: int = 0) -> None:
    """Write the package `decoding` into a folder: the module of that name, with its parts.

    min_side: that of the run, which becomes the default of the copy's `decode`.
    """
    package = folder / "decoding"
    package.mkdir()
    source = _source(decoding).replace("\nMIN_SIDE = 0\n", f"\nMIN_SIDE = {min_side}\n")
    (package / "__init__.py").write_text(source, encoding="utf-8")
    for part in PARTS:
        (package / Path(str(part.__file__)).name).write_text(_source(part), encoding="utf-8")


def _source(module: ModuleType) -> str:
    """The text of a module, with relative imports of the others."""
    text = Path(str(module.__file__)).read_text(encoding="utf-8")
    return text.replace(f"from {decoding.__package__}.", "from .").replace(f"from {decoding.__package__} ", "from . ")
