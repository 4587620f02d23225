"""A plugin of pytest that hides the developer's settings and cache from the tests and from what they start."""

import os
import tempfile
from pathlib import Path

import pytest

STEERING = ("QUORATE_EXAMPLES", "QUORATE_KILLS", "QUORATE_MATRIX", "QUORATE_SCREENSHOTS")
"""Variables that steer the tests themselves."""
CACHE = "TESTS_SHARED_CACHE"
"""Names the session's cache, also while a test has set QUORATE_CACHE to one of its own."""


def pytest_configure(config: pytest.Config) -> None:
    if hasattr(config, "workerinput"):  # a process of xdist inherits the environment
        return
    patch, cache = pytest.MonkeyPatch(), tempfile.TemporaryDirectory(prefix="quorate-cache-")
    config.add_cleanup(cache.cleanup)
    config.add_cleanup(patch.undo)
    isolate(patch, Path(cache.name))


def isolate(patch: pytest.MonkeyPatch, cache: Path) -> None:
    """Remove all settings, and set the cache. Downloaded weights are in Hugging Face's cache, which stays."""
    for name in list(os.environ):
        if name.upper().startswith("QUORATE_") and name not in STEERING:
            patch.delenv(name)
    patch.setenv("QUORATE_CACHE", str(cache))
    patch.setenv(CACHE, str(cache))


def share_drawings(cache: Path) -> None:
    """Let a test's own cache use the images of `shapes` that the session has drawn already."""
    drawn = Path(os.environ[CACHE], "shapes")
    drawn.mkdir(exist_ok=True)
    cache.mkdir(exist_ok=True)
    (cache / "shapes").symlink_to(drawn)
