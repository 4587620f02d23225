import atexit
import gc
import os
import signal
import sysconfig
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import given, strategies

from quorate.infra import telemetry
from tests.stack.browser import browser
from tests.stack.servers import redis_server, s3_server

__all__ = ["browser", "redis_server", "s3_server"]

pytest.register_assert_rewrite("tests.support")
pytest_plugins = [
    "tests.support.isolation",
    "tests.support.snapshots",
    "tests.support.sweeps",
    "tests.support.run_budget",
    "tests.support.fixed_inputs",
    "tests.support.shared_fits",
]

telemetry.turn_off()  # tests import the libraries before Quorate

# A shell that starts the tests in the background makes them ignore Ctrl-C, and so would whom they start.
signal.signal(signal.SIGINT, signal.default_int_handler)

# `make` does not activate the environment, but tests type `quorate` as the documentation does.
os.environ["PATH"] = os.pathsep.join([sysconfig.get_path("scripts"), *os.get_exec_path()])

# Only `quorate` is installed, and the processes that tests start also import from `tests` and `benchmarks`.
os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [os.environ.get("PYTHONPATH"), str(Path(__file__).parents[1])]))


@given(strategies.none())
def _register_random(_: None) -> None:
    """Hypothesis looks for references to its generator at its first test. `gc.freeze` hides them."""


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Keep the garbage collector from scanning the imported libraries again and again."""
    _register_random()
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()
        atexit.register(gc.unfreeze)  # or nanobind reports leaks


@pytest.fixture(scope="module", autouse=True)
def _short_collections() -> None:
    """Freeze what earlier test modules have left behind, so that garbage collections stay short."""
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True)
def _default_folder_of_weights() -> None:
    """A command with a site's file sets this variable, and one that ends early in this process leaves it behind."""
    os.environ.pop("QUORATE_WEIGHTS", None)
