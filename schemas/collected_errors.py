"""Lets a check of many files or rows continue after an error: to report several at once, or to pass over them.

A site at the level `noise` passes over them, because a failure would tell the coordinator of a single image.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from quorate.schemas.base import set_to
from quorate.schemas.errors import DataError

MOST = 100
"""The number of errors at which a check stops."""

FURTHER_S = 3.0
"""How long a check continues after its first error, because the user should not have to wait for a million files."""

_COLLECTED: ContextVar[list[DataError] | None] = ContextVar("collected", default=None)
_SKIPPED: ContextVar[list[DataError] | None] = ContextVar("skipped", default=None)


@contextmanager
def collect_errors() -> Iterator[list[DataError]]:
    """In this block, checks add their errors to the list instead of raising them, and use the valid items."""
    errors: list[DataError] = []
    with set_to(_COLLECTED, errors):
        yield errors


class ErrorCollector:
    """Collects the errors of a check of many items:

    errors = ErrorCollector()
    for row in rows:
        with errors.collecting():
            check(row)
    errors.raise_errors()
    """

    def __init__(self) -> None:
        self.errors: list[DataError] = []
        self.until = float("inf")

    @contextmanager
    def collecting(self) -> Iterator[None]:
        """Collect a DataError raised in this block, after `raise_if_enough`."""
        self.raise_if_enough()
        try:
            yield
        except DataError as e:
            self.add(e)

    def add(self, error: DataError) -> None:
        """Collect an error."""
        if not self.errors:
            self.until = time.monotonic() + FURTHER_S
        self.errors += [error, *error.others]

    def raise_if_enough(self) -> None:
        """Raise all errors if there are MOST, or after FURTHER_S."""
        if self.errors and (len(self.errors) >= MOST or time.monotonic() > self.until):
            self.raise_errors(complete=False)

    def raise_errors(self, *, complete: bool = True) -> None:
        """Raise the first error, if any, with the others attached. complete: whether every item was checked."""
        collected = _COLLECTED.get()
        if collected is not None and complete:
            collected += self.errors
            self.errors = []
        if self.errors:
            first, *others = self.errors
            first.others, first.complete = tuple(others), complete and all(e.complete for e in self.errors)
            for error in others:
                error.others = ()
            raise first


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
