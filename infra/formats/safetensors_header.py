"""Reads the header of safetensors bytes without torch.

The library gives no metadata for bytes, and its `safe_open` imports numpy, which adds about 0.15 s to a command.
"""

import json
from pathlib import Path

from quorate.infra.disk.files import open_regular
from quorate.schemas.errors import CodecError

LARGEST = 100_000_000
"""Bytes of the largest header, as in the library safetensors."""


def read_header(data: bytes) -> tuple[set[str], dict[str, str]]:
    """The names of the tensors, and the metadata. Raises CodecError for anything but safetensors."""
    try:
        size = int.from_bytes(data[:8], "little")
        header = json.loads(data[8 : 8 + size])
        fields = header.get("__metadata__", {})
        return header.keys() - {"__metadata__"}, {str(k): str(v) for k, v in fields.items()}
    except (ValueError, AttributeError, RecursionError) as e:
        raise CodecError(f"not safetensors: {str(e)[:200]}") from None


def read_metadata(path: Path) -> dict[str, str]:
    """The metadata of a file, whose tensors are not read. Raises OSError, CodecError."""
    return read_names_and_metadata(path)[1]


def read_names_and_metadata(path: Path) -> tuple[set[str], dict[str, str]]:
    """As `read_header`, for a file. Raises OSError, CodecError."""
    with open_regular(path) as file:
        start = file.read(8)
        return read_header(start + file.read(min(int.from_bytes(start, "little"), LARGEST)))
