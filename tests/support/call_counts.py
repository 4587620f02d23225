"""Measures work in function calls, which unlike seconds do not depend on the machine."""

import cProfile
import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count


@contextmanager
def at_most_calls(limit: int) -> Iterator[None]:
    """Fail if this thread calls more functions in the block. Those written in C count too."""
    with cProfile.Profile() as profile:
        yield
    calls = sum(entry.callcount for entry in profile.getstats())
    assert calls <= limit, f"{calls} calls"


@contextmanager
def ctrl_c_at(step: int) -> Iterator[None]:
    """Raise KeyboardInterrupt after so many calls of C functions. A timer would replace that of pytest-timeout."""
    steps = count()

    def interrupt(frame: object, event: str, function: object) -> None:
        if event == "c_return" and next(steps) == step:
            raise KeyboardInterrupt

    gc.disable()  # Python ignores an exception in a callback of the garbage collector
    sys.setprofile(interrupt)
    try:
        yield
    finally:
        sys.setprofile(None)
        gc.enable()
