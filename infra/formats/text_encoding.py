"""Turns the bytes of a user's file into text."""

import codecs
import io
from typing import NamedTuple

import webencodings


class Decoded(NamedTuple):
    """A text without its byte-order mark, and Python's name for the encoding that it had."""

    text: str
    encoding: str


def decode(data: bytes, encoding: str = "utf-8", errors: str = "strict") -> Decoded:
    """Decode as a browser does: a byte-order mark overrules `encoding`. Raises UnicodeDecodeError."""
    text, used = webencodings.decode(data, webencodings.Encoding(encoding, codecs.lookup(encoding)), errors)
    return Decoded(text, used.codec_info.name)


def text_before(error: UnicodeDecodeError) -> str:
    """The text up to the bytes that could not be decoded."""
    return error.object[: error.start].decode(error.encoding, "replace")


def text_encoding(name: str) -> str:
    """The name, if it is a text encoding that Python knows. Raises ValueError."""
    try:
        io.TextIOWrapper(io.BytesIO(), name)
    except LookupError, ValueError:
        raise ValueError(f"{name[:40]!r} is not an encoding; use e.g. utf-8, cp1252, utf-16-le, gb18030") from None
    return name
