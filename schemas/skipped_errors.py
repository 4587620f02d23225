"""Lets a reader pass over the errors that concern a single file or row.

A site at the level `noise` reads in this way, because a failure would tell the coordinator of that one image.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from quorate.schemas.base import set_to
from quorate.schemas.errors import DataError

_SKIPPED: ContextVar[list[DataError] | None] = ContextVar("skipped", default=None)


@contextmanager
def skipping_errors() -> Iterator[list[DataError]]:
    """In this block, readers leave out what they cannot use, and add the reasons to the list."""
    errors: list[DataError] = []
    with set_to(_SKIPPED, errors):
        yield errors


def is_skipping() -> bool:
    """Whether the caller is in such a block."""
    return _SKIPPED.get() is not None


def raise_or_skip(error: DataError) -> None:
    """Raise an error about one file or row. If this returns, the caller must leave that one out."""
    if (skipped := _SKIPPED.get()) is None:
        raise error
    skipped.append(error.with_traceback(None))


@contextmanager
def skippable() -> Iterator[None]:
    """Apply `raise_or_skip` to a DataError of this block."""
    try:
        yield
    except DataError as e:
        raise_or_skip(e)
