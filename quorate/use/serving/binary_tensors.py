"""The binary form of tensors, an extension of the Open Inference Protocol that Triton's clients use by default.

A body is JSON, followed by the bytes of the tensors. Numbers are little-endian. Each element of the datatype BYTES
follows its length, which takes four bytes.
"""

import re
import struct
from collections.abc import Iterator, Sequence
from typing import Any

EXTENSION = "binary_tensor_data"
HEADER = "Inference-Header-Content-Length"
"""The header that says how long the JSON is."""

_LENGTH = struct.Struct("<I")
_FORMATS = {"FP32": "f", "BOOL": "?"}


def split(body: bytes, json_length: str) -> tuple[bytes, memoryview]:
    """The JSON of a body, and the bytes after it. json_length: the value of the header. Raises ValueError."""
    if not re.fullmatch(r"[0-9]{1,12}", json_length) or not 0 < int(json_length) <= len(body):
        raise ValueError(f"{HEADER} must be the length of the JSON that begins the body of {len(body):,} bytes")
    return body[: int(json_length)], memoryview(body)[int(json_length) :]


def elements(data: memoryview) -> Iterator[bytes]:
    """Those of a tensor of the datatype BYTES. Raises ValueError."""
    while data:
        if len(data) < _LENGTH.size or (end := _LENGTH.size + _LENGTH.unpack_from(data)[0]) > len(data):
            raise ValueError("the binary data is truncated, or an image does not follow its length in four bytes")
        yield bytes(data[_LENGTH.size : end])
        data = data[end:]


def packed(datatype: str, values: Sequence[Any]) -> bytes:
    """The bytes of a flat tensor. The values of BYTES are texts."""
    if datatype == "BYTES":
        return b"".join(_LENGTH.pack(len(text)) + text for text in map(str.encode, values))
    return struct.pack(f"<{len(values)}{_FORMATS[datatype]}", *values)
