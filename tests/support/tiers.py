"""A plugin of pytest that divides the tests into a fast and a slow tier."""

from collections.abc import Callable, Iterable
from typing import Any

import pytest

Sweep = Callable[[Iterable[Any]], list[Any]]
FEW = 3


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--exhaustive", action="store_true", help="try all points of each sweep, and not only a few")


@pytest.fixture
def sweep(request: pytest.FixtureRequest) -> Sweep:
    """Chooses the points that a test tries: a few, or all with `--exhaustive`. Such a test is in both tiers."""
    return list if request.config.getoption("--exhaustive") else few


def few(points: Iterable[Any]) -> list[Any]:
    """The middle point of each of FEW equal parts."""
    every = list(points)
    return every if len(every) <= FEW else [every[(2 * part + 1) * len(every) // (2 * FEW)] for part in range(FEW)]
