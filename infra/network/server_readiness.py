"""Waits for a server that answers that it is starting.

One that does not answer at all is not waited for, because its address may be wrong.
"""

from collections.abc import Callable

from tenacity import RetryCallState, Retrying, retry_if_exception, stop_after_delay, wait_fixed

STARTING_S = 30.0
"""How long to wait for a server that is starting."""
EVERY_S = 1.0
"""Seconds between two attempts."""

Notify = Callable[[str], None]
"""Shows a line to the user."""


def ignore(line: str) -> None:
    """Do nothing with the line."""


def wait_until_ready[T](ask: Callable[[], T], is_starting: Callable[[Exception], bool], name: str, notify: Notify) -> T:
    """What `ask` returns, called again as long as `is_starting` is true of its error. Raises the last error.

    name: of the server, for `notify`.
    """

    def announce(state: RetryCallState) -> None:
        if state.attempt_number == 1:
            notify(f"{name} is not ready yet; waiting for it, at most {STARTING_S:g} s")

    retrying = Retrying(
        retry=retry_if_exception(lambda error: isinstance(error, Exception) and is_starting(error)),
        wait=wait_fixed(EVERY_S),
        stop=stop_after_delay(STARTING_S),
        before_sleep=announce,
        reraise=True,
    )
    return retrying(ask)
