"""What this process is busy with. Long steps report it, and other threads read it for the log and the display."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TypeVar

from quorate.schemas.activity import Activity, Work

T = TypeVar("T")


@dataclass
class _Latest:
    is_tracked: bool = False
    report: tuple[Work, int, int] | None = None


_LATEST = _Latest()


@contextmanager
def tracking() -> Iterator[None]:
    """Keep the latest report of any thread while the block runs. Outside such a block, reports are dropped."""
    _LATEST.is_tracked, _LATEST.report = True, None
    try:
        yield
    finally:
        _LATEST.is_tracked = False


def report(work: Work, done: int = 0, total: int = 0) -> None:
    """Note that this work goes on, until the next report. total: 0 if it is not known."""
    _LATEST.report = work, done, total


def counting(work: Work, items: Iterable[T], total: int) -> Iterator[T]:
    """The items, with a report before each."""
    for done, item in enumerate(items):
        report(work, done, total)
        yield item


def current() -> Activity | None:
    """The latest report, if there is one."""
    if not (_LATEST.is_tracked and (latest := _LATEST.report)):
        return None
    work, done, total = latest
    return Activity(work=work, percent=min(100, 100 * done // total) if total else None)
