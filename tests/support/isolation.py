"""A plugin of pytest that hides the developer's settings, cache and GPU from the tests and from what they start."""

import os
import shutil
import signal
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

STEERING = ("QUORATE_EXAMPLES", "QUORATE_KILLS", "QUORATE_MATRIX", "QUORATE_SCREENSHOTS")
"""Variables that steer the tests themselves."""
CACHE = "TESTS_SHARED_CACHE"
"""Names the session's cache, also while a test has set QUORATE_CACHE to one of its own."""
MEMORY = Path("/dev/shm")
"""On a slow disk, deleting the files of an earlier session alone takes a minute."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--in-memory", action="store_true", help=f"keep temporary files in {MEMORY}, if it has room")


@pytest.hookimpl(tryfirst=True)  # before pytest reads --basetemp
def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "gpu: is about a GPU; all other tests run with QUORATE_DEVICE=cpu")
    if hasattr(config, "workerinput"):  # a process of xdist inherits the environment
        return
    in_memory = config.getoption("--in-memory") and not config.option.basetemp and has_room(MEMORY)
    patch, session = pytest.MonkeyPatch(), Path(tempfile.mkdtemp(prefix="quorate-", dir=MEMORY if in_memory else None))
    config.add_cleanup(lambda: shutil.rmtree(session, ignore_errors=True))
    config.add_cleanup(patch.undo)
    if config.getoption("numprocesses", None):  # this process runs no test, and cleans up when CI stops it early
        signal.signal(signal.SIGTERM, exit_cleanly)
    if in_memory:
        config.option.basetemp = session / "tmp"
    (session / "cache").mkdir()
    isolate(patch, session / "cache")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Iterator[None]:
    """Let a test with the mark `gpu`, and its fixtures of any scope, choose the device as a user's process does."""
    if not item.get_closest_marker("gpu"):
        return (yield)
    from quorate.compute.device import tested  # only here, because it imports torch

    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("QUORATE_DEVICE", "auto")
        tested.cache_clear()
        try:
            return (yield)
        finally:
            tested.cache_clear()


def exit_cleanly(*_: object) -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # make sends the signal a second time
    pytest.exit("stopped by a signal")


def has_room(folder: Path) -> bool:
    """Whether it has ample room for the 5 GB that both tiers write, and programs may run from it."""
    if not os.access(folder, os.W_OK):
        return False
    return shutil.disk_usage(folder).free > 8 * 2**30 and not os.statvfs(folder).f_flag & os.ST_NOEXEC


def isolate(patch: pytest.MonkeyPatch, cache: Path) -> None:
    """Remove all settings, force the CPU, and set the cache. Downloaded weights stay in Hugging Face's cache."""
    for name in list(os.environ):
        if name.upper().startswith("QUORATE_") and name not in STEERING:
            patch.delenv(name)
    patch.setenv("QUORATE_CACHE", str(cache))
    patch.setenv("QUORATE_DEVICE", "cpu")
    patch.setenv(CACHE, str(cache))
