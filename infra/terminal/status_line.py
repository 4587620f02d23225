"""Shows that work goes on: on a terminal a display that is redrawn in place, elsewhere a line now and then.

rich draws the display and its bars. The reminders are ours, because `rich.progress` writes nothing to a log or a pipe
until the work has ended.
"""

import contextlib
import os
import sys
import threading
import time
from abc import ABC, abstractmethod
from typing import Self

from rich.console import Console, RenderableType
from rich.live import Live
from rich.text import Text

from quorate.infra.terminal.formatting import plain

FIRST_S, GROWTH = 5.0, 3.0
"""Seconds of silence before the first reminder, and the factor by which each further interval is longer."""

LONG_S, LOADING_S = 15.0, 60.0
"""Seconds before the first reminder while data are read, and while a library is loaded. An error that is found sooner
is then the only line."""


class LiveDisplay(ABC):
    """A display that is redrawn in place while the block runs, on a terminal.

    Elsewhere it prints a line after 5 s of silence, and then after 15, 45 and 135 s.
    """

    def __init__(self, console: Console, first_s: float = FIRST_S) -> None:
        self.console, self.first_s = console, first_s
        self.live: Live | None = None
        if console.is_terminal and not console.quiet and not in_notebook():
            self.live = Live(console=console, get_renderable=self.render, refresh_per_second=4, transient=True)
        self.stopped = threading.Event()
        self.reminder = threading.Thread(target=self._remind_until_stopped, daemon=True)
        self.restart_silence()

    @abstractmethod
    def render(self) -> RenderableType:
        """The current display."""

    def remind(self) -> None:
        """Print that the work goes on."""
        self.console.print(self.render())

    def restart_silence(self) -> None:
        """Count the silence from now on, because something was printed."""
        self.silent_since, self.wait_s = time.monotonic(), self.first_s

    def remind_if_due(self) -> None:
        """Print a reminder if the silence is long enough."""
        if time.monotonic() - self.silent_since >= self.wait_s:
            self.wait_s *= GROWTH
            self.remind()

    def __enter__(self) -> Self:
        self.restart_silence()
        (self.live or self.reminder).start()
        return self

    def __exit__(self, *error: object) -> None:
        self.stopped.set()
        (self.live.stop if self.live else self.reminder.join)()

    def _remind_until_stopped(self) -> None:
        while not self.stopped.wait(1.0):
            with contextlib.suppress(OSError):  # the terminal may have been closed, but the work goes on
                self.remind_if_due()


class Status(LiveDisplay):
    """A line that says what is being done and for how long. `text` may change while the block runs."""

    def __init__(self, console: Console, text: str, first_s: float = LONG_S) -> None:
        self.text, self.started = text, time.monotonic()
        super().__init__(console, first_s)

    def render(self) -> Text:
        """The current line."""
        return Text(f"{plain(self.text)} ({time.monotonic() - self.started:.0f} s)")


def in_notebook() -> bool:
    """Whether this process is a kernel, or was started by one, as with `!quorate run`.

    The output of a Jupyter cell claims to be a terminal, but cannot redraw lines.
    """
    return "JPY_PARENT_PID" in os.environ or type(sys.stderr).__module__.startswith("ipykernel")
