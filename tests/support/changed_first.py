"""A plugin of pytest. With `--changed-first`, the test files that changed since the last release run first.

The order turns with the commit, so runs that are ended early do not always leave out the same files.
"""

import subprocess
import zlib
from pathlib import Path
from typing import Any, NamedTuple

import pytest

LAST_RELEASE = "c5c30ad1"
"""The last commit of the last release. Change it when the next release begins."""


class Checkout(NamedTuple):
    commit: str
    changed: list[str]


CHECKOUT = pytest.StashKey[Checkout]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--changed-first", action="store_true", help="begin with the files changed since the last release")


def pytest_configure(config: pytest.Config) -> None:
    """Only the main process asks git, because all processes of xdist must find the same order."""
    if not config.getoption("--changed-first"):
        return
    if hasattr(config, "workerinput"):
        config.stash[CHECKOUT] = Checkout(*config.workerinput["checkout"])
    else:
        config.stash[CHECKOUT] = read_checkout(config.rootpath)


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: Any) -> None:
    node.workerinput["checkout"] = tuple(node.config.stash.get(CHECKOUT, ()))


def pytest_report_header(config: pytest.Config) -> list[str]:
    if CHECKOUT not in config.stash:
        return []
    if not git(config.rootpath, "cat-file", "-t", LAST_RELEASE):
        return [f"changed test files cannot come first: this checkout lacks the commit {LAST_RELEASE}"]
    return [f"test files that changed since {LAST_RELEASE} come first: {len(config.stash[CHECKOUT].changed)}"]


@pytest.hookimpl(trylast=True)  # after -m has selected
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if CHECKOUT not in config.stash:
        return
    by_file: dict[str, list[pytest.Item]] = {}
    for item in items:
        by_file.setdefault(item.nodeid.partition("::")[0], []).append(item)
    files = order_files(list(by_file), config.stash[CHECKOUT])
    processes = getattr(config, "workerinput", {}).get("workercount", 1)
    items[:] = deal([by_file[file] for file in files], processes)


def git(folder: Path, *arguments: str) -> str:
    """What git prints, or nothing if it fails or is missing."""
    try:
        return subprocess.check_output(["git", *arguments], cwd=folder, text=True, stderr=subprocess.DEVNULL)
    except OSError, subprocess.CalledProcessError:
        return ""


def read_checkout(folder: Path) -> Checkout:
    """The commit, and the test files that are changed or new. What git cannot tell stays empty."""
    changed = git(folder, "diff", "--name-only", "--relative", LAST_RELEASE, "--", "*test_*.py")
    untracked = git(folder, "ls-files", "--others", "--exclude-standard", "--", "*test_*.py")
    return Checkout(git(folder, "rev-parse", "HEAD").strip(), (changed + untracked).splitlines())


def order_files(files: list[str], checkout: Checkout) -> list[str]:
    """The changed files, then the others. The commit chooses where in the alphabet they begin."""
    start = zlib.crc32(checkout.commit.encode()) % max(len(files), 1)
    by_name = sorted(files)
    turned = by_name[start:] + by_name[:start]
    return sorted(turned, key=lambda file: file not in checkout.changed)


def deal(files: list[list[Any]], processes: int) -> list[Any]:
    """The tests of these files, arranged so that every process begins with the first files.

    `--dist worksteal` cuts the list into equal shares, and gives one to each process. So each file goes to the
    share that has the most room. A file is divided only if it fits into none.
    """
    total = sum(map(len, files))
    room = [(total + process) // processes for process in range(processes)]
    shares: list[list[Any]] = [[] for _ in room]
    for tests in files:
        rest = tests
        while rest:
            process = room.index(max(room))
            taken, rest = rest[: room[process]], rest[room[process] :]
            shares[process] += taken
            room[process] -= len(taken)
    return [test for share in shares for test in share]
