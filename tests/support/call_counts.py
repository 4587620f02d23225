"""Measures work in function calls, which unlike seconds do not depend on the machine."""

import cProfile
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def at_most_calls(limit: int) -> Iterator[None]:
    """Fail if this thread calls more functions in the block. Those written in C count too."""
    with cProfile.Profile() as profile:
        yield
    calls = sum(entry.callcount for entry in profile.getstats())
    assert calls <= limit, f"{calls} calls"
