"""A plugin of pytest. With `--end-at`, the session ends at that time, and lists the tests that it left out.

The main process of xdist keeps the time. It runs no test, so no test can delay it, and it kills the processes that
do not end within ten seconds. The session fails only if something had failed before.
"""

import math
import signal
import time
from collections.abc import Iterator, Sequence

import pytest

LEFT_OUT = "test-results/left-out.txt"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--end-at", type=int, metavar="SECONDS", help="end the session at this Unix time; needs -n")


def pytest_sessionstart(session: pytest.Session) -> None:
    config = session.config
    if config.getoption("--end-at") is None or hasattr(config, "workerinput"):
        return
    if not config.getoption("numprocesses", None):
        raise pytest.UsageError("--end-at needs a process that runs no test; add -n 1")
    config.pluginmanager.register(TimeLimit(session))


class TimeLimit:
    def __init__(self, session: pytest.Session) -> None:
        self.session = session
        self.collected: Sequence[str] = ()
        self.begun: set[str] = set()
        self.ended: set[str] = set()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtestloop(self) -> Iterator[None]:
        signal.signal(signal.SIGALRM, self.end_session)
        try:
            return (yield)
        finally:
            signal.alarm(0)

    def pytest_xdist_node_collection_finished(self, ids: Sequence[str]) -> None:
        """Start the timer only now, so that even a session that begins too late can name its tests."""
        self.collected = ids
        left_s = self.session.config.getoption("--end-at") - time.time()
        if left_s <= 0:
            self.end_session()
        signal.alarm(math.ceil(left_s))

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        self.begun.add(nodeid)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed or report.when == "teardown":
            self.ended.add(report.nodeid)

    def end_session(self, *_: object) -> None:
        lines = [self.line_of(test) for test in sorted(self.collected) if test not in self.ended]
        path = self.session.config.rootpath / LEFT_OUT
        path.parent.mkdir(exist_ok=True)
        path.write_text("".join(lines), encoding="utf-8")
        status = pytest.ExitCode.TESTS_FAILED if self.session.testsfailed else pytest.ExitCode.OK
        pytest.exit(f"the time is up; {LEFT_OUT} names the {len(lines)} tests that were left out", status)

    def line_of(self, test: str) -> str:
        return f"{test} (interrupted)\n" if test in self.begun else f"{test}\n"
