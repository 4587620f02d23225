"""Ctrl-C and SIGTERM that cannot be lost.

KeyboardInterrupt is raised wherever the process happens to be. There, libraries written in C or Rust turn it into an
error of their own or drop it (pydantic does both while it writes JSON). So a signal is remembered as well.
"""

import signal
import threading
from typing import Any, Self

from quorate.infra.runtime import CheckedStore
from quorate.infra.state_store.stream import Stream

SIGNALS = (signal.SIGINT, signal.SIGTERM)


class Interrupts:
    """While the block runs, a signal or `stop` ends it: at once, or at the next event.

    After that the block ends with KeyboardInterrupt, or with the error given to `stop`, whatever else it raised. Only
    the main thread gets signals, and only those that Python handles already: a shell's `&` ignores SIGINT.
    """

    def __init__(self) -> None:
        self.reason: BaseException | None = None
        self._previous: dict[signal.Signals, Any] = {}

    def __enter__(self) -> Self:
        if threading.current_thread() is threading.main_thread():
            wanted = [number for number in SIGNALS if callable(signal.getsignal(number))]
            self._previous = {n: signal.signal(n, lambda *_: self.stop(KeyboardInterrupt())) for n in wanted}
        return self

    def __exit__(self, *error: object) -> None:
        for number, handler in self._previous.items():
            signal.signal(number, handler)
        if self.reason is not None:
            raise self.reason from None

    def check(self) -> None:
        """Raises KeyboardInterrupt if the block is to end."""
        if self.reason is not None:
            raise KeyboardInterrupt

    def stop(self, reason: BaseException) -> None:
        """End the block with this error. Raises KeyboardInterrupt, which no handler of ordinary errors stops."""
        self.reason = self.reason or reason
        self.check()

    def guard(self, stream: Stream) -> Stream:
        """A stream that takes no entries after a signal: an interrupted task must not be reported as failed."""
        return CheckedStore(stream, self.check, "append", "read")
