"""Progress of encoding images: reported after each chunk to a listener, or else now and then in the log.

`Progress` tells the heartbeats how far the whole work is.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass

import structlog

from quorate.infra import activity
from quorate.schemas.base import set_to

REPORT_EVERY_S = 10.0
"""Seconds of encoding between two reports that are written down."""

log = structlog.get_logger()


@dataclass(frozen=True)
class Step:
    """The number of images just encoded, the seconds this took, and how many files of their owner are left.

    cached: files that needed no encoding, since the step before. is_kept: the cache works, so the work is not lost.
    """

    encoded: int
    seconds: float
    left: int
    cached: int = 0
    is_kept: bool = True


Listener = Callable[[Step], None]

_LISTENER: ContextVar[Listener | None] = ContextVar("listener", default=None)


def reporting_to(listener: Listener) -> AbstractContextManager[None]:
    """In this block and this thread, send progress to `listener` instead of the log."""
    return set_to(_LISTENER, listener)


class Progress:
    """How far the encoding of `total` files is. It may take several calls, and several tasks.

    later: the files that follow those of the call under way.
    """

    def __init__(self, total: int) -> None:
        self.total, self.later = total, 0
        self._done, self._seconds = 0, 0.0
        self._timed_from: int | None = None

    def add(self, step: Step) -> None:
        """Report a step. Raises Withdrawn."""
        self._done = max(self._done, self._position(step.left))
        if self._timed_from is None:  # cached files before the first new one say nothing about the rest
            self._timed_from = self._done - step.encoded
        self._seconds += step.seconds
        self.show()

    def begin(self, left: int) -> None:
        """Report that images are being encoded, while so many files of this call are left. Raises Withdrawn."""
        self._done = max(self._done, self._position(left))
        self.show()

    def skip(self, left: int) -> None:
        """Report that files needed no encoding, and so many of this call are left. Raises Withdrawn."""
        if self._timed_from is None or self._position(left) < self._done:
            activity.report("reading features", self._position(left), self.total, self.left_s)
        else:
            self.begin(left)

    def show(self) -> None:
        """Report what is known. Raises Withdrawn."""
        activity.report("encoding images", self._done, self.total, self.left_s)

    @property
    def left_s(self) -> float | None:
        """The time for the rest, if as many of its files are cached as so far. None before the first step."""
        if self._timed_from is None:
            return None
        return self._seconds * (self.total - self._done) / max(1, self._done - self._timed_from)

    def _position(self, left: int) -> int:
        return max(0, self.total - self.later - left)


_WHOLE: ContextVar[Progress | None] = ContextVar("whole", default=None)


@contextmanager
def as_part_of(whole: Progress, later: int) -> Iterator[None]:
    """In this block and this thread, encoding is part of a larger work, of which `later` files follow."""
    whole.later = later
    with set_to(_WHOLE, whole):
        yield


def progress_of(files: int) -> Progress:
    """The progress to which a call for so many files contributes."""
    return _WHOLE.get() or Progress(files)


class EncodingRate:
    """Images encoded in total, and how many per second since the last report."""

    def __init__(self) -> None:
        self.encoded, self._count, self._seconds = 0, 0, 0.0

    def add(self, step: Step) -> None:
        """Count one step."""
        self.encoded += step.encoded
        self._count += step.encoded
        self._seconds += step.seconds

    @property
    def per_second(self) -> float:
        """Images per second since the last report."""
        return self._count / max(self._seconds, 1e-9)

    def is_due(self) -> bool:
        """Whether REPORT_EVERY_S of encoding have passed since the last report."""
        return self._seconds >= REPORT_EVERY_S

    def reported(self) -> None:
        """Start counting again after a report."""
        self._count, self._seconds = 0, 0.0


def report(step: Step, rate: EncodingRate) -> None:
    """Pass a step to this thread's listener; without one, add it to the rate and log that when it is due."""
    if listener := _LISTENER.get():
        listener(step)
    else:
        log_if_due(step, rate)


def log_if_due(step: Step, rate: EncodingRate, total: int | None = None) -> None:
    """Add a step to the rate, and log the progress when it is due. total: of all files, if the step is about them."""
    rate.add(step)
    if rate.is_due():
        whole = {} if total is None else {"done": total - step.left, "total": total}
        speed = {"per_second": round(rate.per_second, 1), "left_s": round(step.left / rate.per_second)}
        log.info("encoding images", **whole, encoded=rate.encoded, left=step.left, **speed)
        rate.reported()
