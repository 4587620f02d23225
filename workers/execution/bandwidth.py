"""Measures the bandwidth to the object store during a transfer, and explains when it is too low for a deadline.

A refused transfer costs the client its update, so a connection that is slow for a moment gets the benefit of the doubt.
"""

import math
import time

from quorate.schemas.errors import ConnectionTooSlow

MAX_PAUSE_S = 1.0
"""The longest pause counts only this long, because it may be a stall. Others count fully: a slow line has many."""
POSSIBLE_SPEEDUP, DOUBT_S = 2.0, 6.0
"""How many times faster a connection may still become, if it was measured for so many seconds. The doubt then fades."""
MIN_MEASURED_S, MIN_MEASURED_SHARE, MAX_MEASURED_S = 3.0, 0.1, 30.0
"""How long to measure before judging: this share of the time available, between these seconds."""
MARGIN = 1.25
"""How much longer than the transfers alone a deadline should be: for the work between them, and varying bandwidth."""


class BandwidthMeter:
    """The bandwidth of one transfer, which has `within_s` seconds.

    At first, bytes only fill the buffers on the way, and a proxy takes megabytes. So it sets a mark whenever the
    measured time has doubled, and counts from the last mark but one.
    """

    _bytes: int
    _updated_at: float
    _stalled_s: float
    _marks: tuple[tuple[float, int], tuple[float, int]]

    def __init__(self, within_s: float) -> None:
        self._min_measured_s = max(MIN_MEASURED_S, min(MIN_MEASURED_SHARE * within_s, MAX_MEASURED_S))
        self._start(time.monotonic())

    def update(self, transferred: int) -> None:
        """Note how many bytes have been transferred in all. Fewer than before mean that the transfer restarted."""
        now = time.monotonic()
        if transferred < self._bytes:
            self._start(now)
        if self._measured_s > 2 * self._marks[1][0]:
            self._marks = self._marks[1], (self._measured_s, self._bytes)
        self._stalled_s = max(self._stalled_s, now - self._updated_at - MAX_PAUSE_S)
        self._updated_at, self._bytes = now, transferred

    @property
    def rate(self) -> float | None:
        """Bytes per second; None while it is too early to tell."""
        seconds, moved = self._measured_s - self._marks[0][0], self._bytes - self._marks[0][1]
        return moved / seconds if moved and seconds and self._measured_s >= self._min_measured_s else None

    def can_transfer(self, size: int, within_s: float) -> bool:
        """Whether `size` bytes might be transferred in that time, as far as is known."""
        speedup = 1 + (POSSIBLE_SPEEDUP - 1) * DOUBT_S / max(DOUBT_S, self._measured_s)
        return self.rate is None or size <= speedup * self.rate * within_s

    @property
    def _measured_s(self) -> float:
        return self._updated_at - self._started_at - self._stalled_s

    def _start(self, now: float) -> None:
        self._started_at = self._updated_at = now
        self._bytes, self._stalled_s, self._marks = 0, 0.0, ((0.0, 0), (0.0, 0))


def too_slow(size: int, rate: float, deadline_s: float, key: str, other_s: float) -> ConnectionTooSlow:
    """The error for `size` bytes that cannot be transferred before the deadline at `rate` bytes per second.

    key: the experiment's key for the deadline. other_s: what else the task needs time for.
    """
    needed_s, speed = size / rate, f"{_round(8 * rate / 1e6, 2)} Mbit per second"
    return ConnectionTooSlow(
        f"transferring {_round(size / 1e6, 3)} MB takes about {_round(needed_s, 2)} s at {speed}, "
        f"but the deadline is {deadline_s:g} s",
        hint=f"raise {key} to at least {_round_up(MARGIN * (other_s + needed_s))}",
    )


def _round(value: float, digits: int) -> str:
    return f"{float(f'{value:.{digits}g}'):g}"


def _round_up(seconds: float) -> int:
    step = int(10 ** max(0, len(str(int(seconds))) - 2))
    return math.ceil(seconds / step) * step
