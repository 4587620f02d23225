"""A plugin of pytest with the fixture `sweep`. A test gets three of its points, or all with `--exhaustive`."""

import functools
import zlib
from collections.abc import Callable, Iterable
from typing import Any

import pytest

Sweep = Callable[[Iterable[Any]], list[Any]]
FEW = 3


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--exhaustive", action="store_true", help="try all points of each sweep, and not only a few")


@pytest.hookimpl(tryfirst=True)  # before -m selects
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if "sweep" in getattr(item, "fixturenames", ()):
            item.add_marker("sweep")


@pytest.fixture
def sweep(request: pytest.FixtureRequest) -> Sweep:
    """Chooses the points that a test tries: a few, or all with `--exhaustive`."""
    if request.config.getoption("--exhaustive"):
        return list
    return functools.partial(few, offset=zlib.crc32(request.node.name.encode()))


def few(points: Iterable[Any], offset: int) -> list[Any]:
    """One point of each of FEW equal parts. Each case of a test has its own offset, so together they try more."""
    every = list(points)
    parts = (every[part * len(every) // FEW : (part + 1) * len(every) // FEW] for part in range(FEW))
    return [part[offset % len(part)] for part in parts if part]
