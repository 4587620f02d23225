"""A plugin of pytest that counts whole runs, and fails the session if a folder of tests/ exceeds its budget.

A count is the same on every machine, unlike seconds. A resumed run counts again, and one in another process does not.
"""

import sys
from collections import Counter, defaultdict
from collections.abc import Iterator
from types import CodeType

import pytest

BUDGETS = {"smoke": 60, "runs": 3600, "releases": 160}
BUDGETS |= dict.fromkeys(("unit", "integration", "contracts", "papers", "project"), 0)
"""Before you raise a number, let the new test share a run or test a smaller part. Other folders are not counted."""
ENTRY = ("quorate.orchestrator.run", "execute")
"""The function that every run goes through."""
TOOL = 3
"""An id of `sys.monitoring` that no debugger, profiler or tool for coverage takes."""

started: list[None] = []
"""An entry for each run since the last report."""


def _count(code: CodeType, _: int) -> object:
    """Watching needs no import and no patch, so it also sees a product that a test imports late."""
    if code.co_name != ENTRY[1] or sys._getframe(1).f_globals.get("__name__") != ENTRY[0]:
        return sys.monitoring.DISABLE
    started.append(None)
    return None


def pytest_configure(config: pytest.Config) -> None:
    sys.monitoring.use_tool_id(TOOL, "whole runs")
    sys.monitoring.register_callback(TOOL, sys.monitoring.events.PY_START, _count)
    sys.monitoring.set_events(TOOL, sys.monitoring.events.PY_START)
    config.add_cleanup(lambda: sys.monitoring.free_tool_id(TOOL))
    if not config.getoption("--exhaustive", False):
        config.pluginmanager.register(Budget())


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Iterator[None]:
    """The report takes the count to the main process of xdist."""
    report = yield
    report.whole_runs = len(started)
    started.clear()
    return report


class Budget:
    def __init__(self) -> None:
        self.runs: dict[str, Counter[str]] = defaultdict(Counter)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        file = report.nodeid.partition("::")[0]
        folder = file.removeprefix("tests/").partition("/")[0]
        if folder in BUDGETS and (count := getattr(report, "whole_runs", 0)):
            self.runs[folder][file] += count

    def exceeded(self) -> list[str]:
        return [folder for folder, runs in self.runs.items() if runs.total() > BUDGETS[folder]]

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self.exceeded() and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        for folder, runs in self.runs.items():
            terminalreporter.line(f"whole runs in tests/{folder}: {runs.total()} of {BUDGETS[folder]}")
        for folder in self.exceeded():
            most = ", ".join(f"{file} ({count})" for file, count in self.runs[folder].most_common(5))
            terminalreporter.line(f"FAILED tests/{folder} exceeds its budget in tests/support/run_budget.py: {most}")
