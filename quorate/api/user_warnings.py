"""Python's own warnings, which appear once for each line of a program, however often it runs."""

import inspect
import warnings

BETWEEN = ("quorate", "contextlib")
"""The packages whose frames lie between a user's call and a warning."""


def warn(text: str) -> None:
    """Issue a UserWarning that points at the user's own line."""
    frame = inspect.currentframe()
    level = 1
    while frame and frame.f_globals.get("__name__", "").partition(".")[0] in BETWEEN:
        frame = frame.f_back
        level += 1
    warnings.warn(text, stacklevel=level)
