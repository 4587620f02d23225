"""Lets several readings of the same files open each file only once."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import wraps
from typing import Any, TypeVarTuple, cast

from quorate.schemas.base import set_to

Arguments = TypeVarTuple("Arguments")

_RESULTS: ContextVar[dict[tuple[object, ...], Any] | None] = ContextVar("results", default=None)


@contextmanager
def remembering_files() -> Iterator[None]:
    """In this block, files are assumed not to change."""
    outer = _RESULTS.get()
    with set_to(_RESULTS, {} if outer is None else outer):
        yield


def remembered[*Arguments, T](read: Callable[[*Arguments], T]) -> Callable[[*Arguments], T]:
    """A function of files whose results `remembering_files` keeps by its arguments' texts. Errors are not kept."""

    @wraps(read)
    def cached(*arguments: *Arguments) -> T:
        results = _RESULTS.get()
        if results is None:
            return read(*arguments)
        key = read, *map(str, arguments)  # a text is hashed and compared much faster
        if key not in results:
            results[key] = read(*arguments)
        return cast(T, results[key])

    return cached
