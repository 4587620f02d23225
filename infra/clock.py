"""The two clocks of a run: wall time for real workers, virtual time for a simulation in one process."""

import time
from collections.abc import Callable
from typing import Protocol


class Clock(Protocol):
    """The time of a run, in seconds."""

    def now(self) -> float:
        """The current time. It never goes backwards."""

    def wait(self, until: float) -> None:
        """Let time pass until `until`. A wall clock may return earlier."""

    def restart(self) -> None:
        """Called when a loop begins again in this process."""

    def catch_up(self, moment: float) -> None:
        """Set the clock to at least this moment, which the loop had reached before a restart."""


class WallClock:
    """Unix time, read once and counted on by the monotonic clock: changes of the system's clock do not matter."""

    def __init__(self) -> None:
        self._offset = time.time() - time.monotonic()

    def now(self) -> float:
        """As Clock, in Unix seconds."""
        return self._offset + time.monotonic()

    def wait(self, until: float) -> None:
        """Sleep until then."""
        time.sleep(max(0.0, until - self.now()))

    def restart(self) -> None:
        """Nothing to do for wall time."""

    def catch_up(self, moment: float) -> None:
        """As Clock. Changes something only if the system's clock has been set back since the loop was there."""
        self._offset += max(0.0, moment - self.now())


class VirtualClock:
    """Time that passes only in `wait`: a run of hours takes seconds, and is the same each time."""

    def __init__(self) -> None:
        self._now = 0.0

    def now(self) -> float:
        """Virtual seconds since the start of the run."""
        return self._now

    def wait(self, until: float) -> None:
        """Jump to `until`, unless that has passed already."""
        self._now = max(self._now, until)

    def restart(self) -> None:
        """Go back to the start of the run, from where the loop catches up to its last commit."""
        self._now = 0.0

    def catch_up(self, moment: float) -> None:
        """As Clock."""
        self.wait(moment)


def poll(is_done: Callable[[], bool], within_s: float, every_s: float = 0.05) -> bool:
    """Ask at least once, and again until the answer is yes. Returns False if the wall time is up before that."""
    until = time.monotonic() + within_s
    while not is_done():
        if time.monotonic() >= until:
            return False
        time.sleep(every_s)
    return True
