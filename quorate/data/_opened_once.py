"""Lets several readings of the same files open each file only once."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import wraps
from typing import Any, TypeVar, cast

from quorate.schemas.base import set_to

K = TypeVar("K")
T = TypeVar("T")

_RESULTS: ContextVar[dict[tuple[object, str], Any] | None] = ContextVar("results", default=None)


@contextmanager
def remembering_files() -> Iterator[None]:
    """In this block, files are assumed not to change."""
    outer = _RESULTS.get()
    with set_to(_RESULTS, {} if outer is None else outer):
        yield


def remembered(read: Callable[[K], T]) -> Callable[[K], T]:
    """A function of files whose results `remembering_files` keeps by its argument's text. Errors are not kept."""

    @wraps(read)
    def cached(path: K) -> T:
        results = _RESULTS.get()
        if results is None:
            return read(path)
        key = read, str(path)  # a text is hashed and compared much faster
        if key not in results:
            results[key] = read(path)
        return cast(T, results[key])

    return cached
