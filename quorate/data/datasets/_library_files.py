"""Reads the images that only Hugging Face's library can open, such as `zip://0.png::/data/images.zip`."""

from quorate.pixels.decoding import MAX_FILE_SIZE
from quorate.schemas.errors import DataError


def is_library_path(path: object) -> bool:
    """Whether the path of an image in a data set names something other than a local file."""
    return isinstance(path, str) and "://" in path


def read_library_file(path: str) -> bytes:
    """Return the bytes of such an image. Raises DataError."""
    try:
        from datasets.utils.file_utils import xopen  # noqa: PLC0415

        with xopen(path, "rb") as file:
            data = bytes(file.read(MAX_FILE_SIZE + 1))
    except Exception as e:  # archives and file systems raise all kinds of errors
        raise DataError(f"cannot read {path}: {type(e).__name__}: {e}", hint="load the data set again") from None
    if len(data) > MAX_FILE_SIZE:
        raise DataError(f"cannot read {path}: it has more than {MAX_FILE_SIZE:,} bytes")
    return data
