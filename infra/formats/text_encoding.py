"""The encoding of a text: by its byte-order mark, or by name."""

import codecs
import io

MARKS = {
    codecs.BOM_UTF8: "utf-8-sig",
    codecs.BOM_UTF32_LE: "utf-32",  # before UTF-16, because this mark begins with that of UTF-16
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
}


def marked_encoding(data: bytes) -> str | None:
    """The encoding according to the byte-order mark, if there is one."""
    return next((name for mark, name in MARKS.items() if data.startswith(mark)), None)


def text_encoding(name: str) -> str:
    """The name, if it is a text encoding that Python knows. Raises ValueError."""
    try:
        io.TextIOWrapper(io.BytesIO(), name)
    except (LookupError, ValueError):
        raise ValueError(f"{name[:40]!r} is not an encoding; use e.g. utf-8, cp1252, utf-16-le, gb18030") from None
    return name
