"""A plugin of pytest that divides the tests into a fast and a slow tier.

A test is slow if it has the mark `slow`, or if tests/slow.txt says so.

The fixture `sweep` gives a test three of its points, always the same ones, or all with `--exhaustive`.
"""

import functools
import re
import zlib
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

import pytest

Sweep = Callable[[Iterable[Any]], list[Any]]
TESTS = Path(__file__).parents[1]
FEW = 3


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--exhaustive", action="store_true", help="try all points of each sweep, and not only a few")


@pytest.hookimpl(tryfirst=True)  # before -m selects
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    table = slow_table()
    for item in items:
        if is_slow(item.nodeid.removeprefix("tests/"), table):
            item.add_marker("slow")
        if "sweep" in getattr(item, "fixturenames", ()):
            item.add_marker("sweep")


def pytest_report_header() -> list[str]:
    return [f"tests/slow.txt names what is gone: {name}" for name in stale(slow_table())]


def slow_table() -> dict[str, bool]:
    return read_table((TESTS / "slow.txt").read_text(encoding="utf-8").splitlines())


def read_table(lines: Sequence[str]) -> dict[str, bool]:
    """Whether each named file, test or case is slow. An indented line names a test of the file above it."""
    table, file = {}, ""
    for line in lines:
        if found := re.fullmatch(r"( *)(slow|fast) +(.+)", line):
            indented, tier, name = found.groups()
            file = file if indented else name
            table[f"{file}::{name}" if indented else file] = tier == "slow"
        elif line and not line.startswith("#"):
            raise pytest.UsageError(f"tests/slow.txt: a line must begin with slow or fast: {line}")
    return table


def is_slow(case: str, table: dict[str, bool]) -> bool:
    """What the table says of the case, or else of its test, or else of its file."""
    names = (case, case.partition("[")[0], case.partition("::")[0])
    return next((table[name] for name in names if name in table), False)


def stale(table: dict[str, bool]) -> list[str]:
    """The names whose file or function does not exist."""

    def exists(name: str) -> bool:
        file, *inside = name.partition("[")[0].split("::")
        path = TESTS / file
        return path.is_file() and (
            not inside or bool(re.search(rf"(?m)^(def |class )?{inside[0]}\b", path.read_text("utf-8")))
        )

    return [name for name in table if not exists(name)]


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
