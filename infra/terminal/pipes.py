"""Lets a command finish its work, and write its files, when the reader of its output has left, as `head` does."""

import io
import os
import stat
from contextlib import suppress
from typing import TYPE_CHECKING, TextIO

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

STDOUT, STDERR = 1, 2

_needed: set[int] = set()
"""The descriptors without whose reader the command is of no use."""


class _Pipe(io.FileIO):
    def write(self, data: "ReadableBuffer", /) -> int:
        try:
            return super().write(data)
        except BrokenPipeError:
            if self.fileno() in _needed:
                _needed.clear()  # the command ends now, and may say more on its way out
                raise
            return memoryview(data).nbytes


def outliving_reader(stream: TextIO) -> TextIO:
    """The stream, or for a pipe one like it that drops what nobody reads."""
    if not (isinstance(stream, io.TextIOWrapper) and _is_pipe(stream)):
        return stream
    stream.flush()
    pipe = _Pipe(stream.fileno(), "w", closefd=False)
    pipe.name = stream.name
    return io.TextIOWrapper(
        pipe if stream.write_through else io.BufferedWriter(pipe),  # `python -u` has no buffer
        stream.encoding,
        stream.errors,
        line_buffering=stream.line_buffering,
        write_through=stream.write_through,
    )


def end_with_reader(*descriptors: int) -> None:
    """For a long command that only prints: let it end with BrokenPipeError when nobody reads one of these."""
    _needed.update(descriptors)


def _is_pipe(stream: TextIO) -> bool:
    """Some shells, and ssh, use sockets as pipes."""
    with suppress(OSError, ValueError):  # a stream in memory has no descriptor
        mode = os.fstat(stream.fileno()).st_mode
        return stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode)
    return False
