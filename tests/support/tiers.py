"""A plugin of pytest that divides the tests into a fast and a slow tier.

A test is slow if it has the mark `slow`, or if tests/slow.txt says so.

Long tests are sampled. The fixture `sweep` gives a few of a test's points, or all with `--exhaustive`. `--sample SEED`
chooses these points at random, and keeps `count` of the slow cases of a test with the mark `sample(count)`.
"""

import functools
import random
import re
import shlex
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

import pytest

Sweep = Callable[[Iterable[Any]], list[Any]]
TESTS = Path(__file__).parents[1]
FEW = 3


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--exhaustive", action="store_true", help="try all points of each sweep, and not only a few")
    parser.addoption("--sample", metavar="SEED", help="choose points of sweeps and cases of long tests by this seed")


@pytest.hookimpl(tryfirst=True)  # before -m selects
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    table = slow_table()
    for item in items:
        if is_slow(item.nodeid.removeprefix("tests/"), table):
            item.add_marker("slow")
        if "sweep" in getattr(item, "fixturenames", ()):
            item.add_marker("sweep")
    if seed := seed_of(config):
        left_out = outside_sample(items, seed)
        config.hook.pytest_deselected(items=left_out)
        gone = set(left_out)
        items[:] = [item for item in items if item not in gone]


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if not (seed := seed_of(config)):
        return
    for report in terminalreporter.stats.get("failed", ()):
        if {"sweep", "sample"} & set(report.keywords):
            terminalreporter.write_line(f"to repeat this sample: pytest --sample={seed} {shlex.quote(report.nodeid)}")


def seed_of(config: pytest.Config) -> str | None:
    """The seed of the sample, if one is to be drawn."""
    return None if config.getoption("--exhaustive") else config.getoption("--sample")


def outside_sample(items: Sequence[pytest.Item], seed: str) -> list[pytest.Item]:
    """Of each test with the mark `sample(count)`, all but `count` of the slow cases."""
    families = defaultdict(list)
    for item in items:
        if (mark := item.get_closest_marker("sample")) and item.get_closest_marker("slow"):
            families[item.nodeid.partition("[")[0], mark.args[0]].append(item)
    left_out = []
    for (test, count), cases in families.items():
        random.Random(f"{seed} {test}").shuffle(cases)
        left_out += cases[count:]
    return left_out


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
    if seed := seed_of(request.config):
        return functools.partial(drawn, seed=f"{seed} {request.node.nodeid}")
    return list if request.config.getoption("--exhaustive") else few


def drawn(points: Iterable[Any], seed: str) -> list[Any]:
    """A random point of each of FEW equal parts."""
    every, generator = list(points), random.Random(seed)
    parts = (every[part * len(every) // FEW : (part + 1) * len(every) // FEW] for part in range(FEW))
    return [generator.choice(part) for part in parts if part]


def few(points: Iterable[Any]) -> list[Any]:
    """The middle point of each of FEW equal parts."""
    every = list(points)
    return every if len(every) <= FEW else [every[(2 * part + 1) * len(every) // (2 * FEW)] for part in range(FEW)]
