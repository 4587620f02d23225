"""What the tags of DICOM files say about a collection: who is shown, and which files are no scans."""

from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from quorate.data._opened_once import remembered
from quorate.data.findings import Finding, left_out
from quorate.data.images import ListedImage
from quorate.pixels import image_files
from quorate.pixels.dicom import _Tags
from quorate.schemas.errors import DataError

NEVER_DICOM = frozenset({".png", ".jpg", ".jpeg", ".webp", ".bmp", ".gif", ".tif", ".tiff", ".avif", ".heic"})
"""Files that are not opened to look for tags."""


def tags_of(path: Path) -> _Tags | None:
    """The tags of a DICOM file; None for any other file."""
    return None if path.suffix.lower() in NEVER_DICOM else _read_tags(path)


@remembered
def _read_tags(path: Path) -> _Tags | None:
    with suppress(DataError):  # the task that needs the image reports it
        return image_files._dicom_tags(path)
    return None


def without_extras(listed: Sequence[ListedImage]) -> tuple[list[ListedImage], tuple[Finding, ...]]:
    """The images without localizers, screenshots and segmentations, and a note on each kind that is left out.

    A class that has nothing else keeps them, because they are then what its owner wants to recognise.
    """
    kinds = _kinds([tags_of(image.path) for image in listed])
    with_scans = {image.label for image, kind in zip(listed, kinds, strict=True) if not kind}
    kept, extras = [], defaultdict(list)
    for image, kind in zip(listed, kinds, strict=True):
        if kind and image.label in with_scans:
            extras[kind].append(str(image.path))
        else:
            kept.append(image)
    return kept, tuple(note for kind, paths in sorted(extras.items()) for note in left_out(paths, f"DICOM {kind}"))


def _kinds(files: Sequence[_Tags | None]) -> list[str]:
    """Many collections consist of converted pictures. But beside the scans of its study, one is a screenshot."""
    scanned = {tags.study for tags in files if tags and tags.study and not (tags.kind or tags.is_capture)}

    def kind(tags: _Tags) -> str:
        return tags.kind or ("screenshots" if tags.is_capture and tags.study in scanned else "")

    return [kind(tags) if tags else "" for tags in files]
