"""A plugin of pytest that runs the most important test files first, and skips what is left at `--stop-at`."""

import random
import subprocess
import time
from pathlib import Path

import pytest

NEVER_SKIPPED = ("tests/releases/", "tests/contracts/")
RECENT_COMMITS = 20


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--stop-at", type=float, metavar="UNIX_TIME", help="skip the tests that have not begun by then")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.getoption("--stop-at") is not None:
        changed, seed = recently_changed(config.rootpath), config.getoption("--sample")
        items.sort(key=lambda item: rank(item.nodeid.partition("::")[0], changed, seed))


@pytest.hookimpl(tryfirst=True)  # before any fixture
def pytest_runtest_setup(item: pytest.Item) -> None:
    stop_at = item.config.getoption("--stop-at")
    if stop_at is not None and time.time() >= stop_at and not item.nodeid.startswith(NEVER_SKIPPED):
        pytest.skip("not run, because the time is up")


def rank(file: str, changed: set[str], seed: str | None) -> tuple[bool, bool, float]:
    """Return a sort key: the files that are never skipped, then the changed ones, then the rest, each shuffled."""
    return not file.startswith(NEVER_SKIPPED), file not in changed, random.Random(f"{seed} {file}").random()


def recently_changed(root: Path) -> set[str]:
    """Return the files that the last commits have changed; none outside a repository."""
    command = ["git", "log", f"-{RECENT_COMMITS}", "--no-merges", "--format=", "--name-only"]
    return set(subprocess.run(command, cwd=root, capture_output=True, text=True, check=False).stdout.splitlines())
