"""Reads the header of safetensors without torch."""

import json
from pathlib import Path

from safetensors import SafetensorError, safe_open

from quorate.infra.disk.files import open_regular
from quorate.schemas.errors import CodecError


def read_header(data: bytes) -> tuple[set[str], dict[str, str]]:
    """The names of the tensors, and the metadata. Raises CodecError for anything but safetensors.

    The library has no call for this: `safe_open` takes only a path, and `deserialize` drops the metadata.
    """
    try:
        size = int.from_bytes(data[:8], "little")
        header = json.loads(data[8 : 8 + size])
        fields = header.get("__metadata__", {})
        return header.keys() - {"__metadata__"}, {str(k): str(v) for k, v in fields.items()}
    except (ValueError, AttributeError, RecursionError) as e:
        raise CodecError(f"not safetensors: {str(e)[:200]}") from None


def read_metadata(path: Path) -> dict[str, str]:
    """The metadata of a file, whose tensors are not read. Raises OSError, CodecError."""
    try:
        with open_regular(path), safe_open(path, "numpy") as file:  # the library would wait for a pipe
            return file.metadata() or {}
    except SafetensorError as e:
        raise CodecError(f"not safetensors: {str(e)[:200]}") from None
