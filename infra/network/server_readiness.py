"""Waits for a server that answers that it is starting.

One that does not answer at all is not waited for, because its address may be wrong.
"""

import time
from collections.abc import Callable
from typing import TypeVar

STARTING_S = 30.0
"""How long to wait for a server that is starting."""
EVERY_S = 1.0
"""Seconds between two attempts."""

T = TypeVar("T")
Notify = Callable[[str], None]
"""Shows a line to the user."""


def ignore(line: str) -> None:
    """Do nothing with the line."""


def wait_until_ready(ask: Callable[[], T], is_starting: Callable[[Exception], bool], name: str, notify: Notify) -> T:
    """What `ask` returns, called again as long as `is_starting` is true of its error. Raises the last error.

    name: of the server, for `notify`.
    """
    until, notified = time.monotonic() + STARTING_S, False
    while True:
        try:
            return ask()
        except Exception as e:
            if not is_starting(e) or time.monotonic() >= until:
                raise
        if not notified:
            notify(f"{name} is not ready yet; waiting for it, at most {STARTING_S:g} s")
            notified = True
        time.sleep(EVERY_S)
