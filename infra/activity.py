"""What this process is busy with. Long steps report it, and other threads read it for the log and the display.

Another thread can also stop the work, which then ends at its next report or check.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from math import ceil

from quorate.schemas.activity import Activity, Work
from quorate.schemas.withdrawals import Withdrawn


@dataclass
class _Latest:
    is_tracked: bool = False
    is_stopped: bool = False
    report: tuple[Work, int, int, float | None] | None = None
    batches: int = 0


_LATEST = _Latest()


@contextmanager
def tracking() -> Iterator[None]:
    """Keep the latest report of any thread while the block runs. Outside such a block, reports are dropped."""
    _LATEST.is_tracked, _LATEST.report = True, None
    try:
        yield
    finally:
        _LATEST.is_tracked = _LATEST.is_stopped = False


def stop() -> None:
    """Let every check raise, in all threads, until the block of `tracking` ends."""
    _LATEST.is_stopped = _LATEST.is_tracked


def check() -> None:
    """Raise Withdrawn if the work was stopped. Long loops call this where they can end without harm."""
    if _LATEST.is_stopped:
        raise Withdrawn


def advance() -> None:
    """Count a finished batch or step, from any thread. It shows that the GPU does not hang."""
    _LATEST.batches += 1


def batches() -> int:
    """A number that grows with each `advance`."""
    return _LATEST.batches


def report(work: Work, done: int = 0, total: int = 0, left_s: float | None = None) -> None:
    """Note that this work goes on, until the next report. total: 0 if it is not known. Raises Withdrawn.

    left_s: how long the rest will take. It does not count down, because the run takes any change as progress.
    """
    check()
    advance()
    _LATEST.report = work, done, total, left_s


@contextmanager
def meanwhile(work: Work) -> Iterator[None]:
    """Report a step within other work. After the block, the report before it holds again. Raises Withdrawn."""
    before = _LATEST.report
    report(work)
    try:
        yield
    finally:
        _LATEST.report = before


def counting[T](work: Work, items: Iterable[T], total: int) -> Iterator[T]:
    """The items, with a report before each. After the last, the work before them goes on, without a count."""
    before = _LATEST.report
    for done, item in enumerate(items):
        report(work, done, total)
        yield item
    _LATEST.report = before[0] if before else work, 0, 0, None


def current() -> Activity | None:
    """The latest report, if there is one."""
    if not (_LATEST.is_tracked and (latest := _LATEST.report)):
        return None
    work, done, total, left_s = latest
    percent = min(100, 100 * done // total) if total else None
    return Activity(work=work, percent=percent, left_s=None if left_s is None else min(ceil(left_s), 10**9))
