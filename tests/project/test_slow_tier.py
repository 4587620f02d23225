"""The order and the time limit of the slow tier, on a small project of its own."""

import os
import subprocess
import sys
import time

import pytest

from tests.support import changed_first
from tests.support.changed_first import LAST_RELEASE, Checkout, deal, order_files, read_checkout
from tests.support.sources import ROOT
from tests.support.time_limit import LEFT_OUT

PLUGINS = ("xdist.plugin", "tests.support.changed_first", "tests.support.time_limit")
FAR_AWAY = f"--end-at={int(time.time()) + 86400}"
NOTES_ITS_TURN = """
import os, pytest

@pytest.mark.parametrize("case", ["one", "two", "unwanted"])
def test_it(case):
    with open(os.environ["PYTEST_XDIST_WORKER"], "a") as turns:
        print(__name__, file=turns)
"""
HANGS = """
import signal, threading

def test_first():
    assert {passes}

def test_hangs():
    signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    threading.Event().wait()

def test_last():
    pass
"""
RINGS_WHEN_IT_HANGS = """
import os, signal, pytest

@pytest.hookimpl(trylast=True)
def pytest_runtest_logstart(nodeid):
    if nodeid.endswith("hangs") and "PYTEST_XDIST_WORKER" not in os.environ:
        assert 0 < signal.alarm(0) <= 86400, "the timer was set"
        signal.raise_signal(signal.SIGALRM)
"""


def run_pytest(folder, *arguments):
    env = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", *(f"-p{name}" for name in PLUGINS), "-ra", *arguments]
    return subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True, check=False)


def git(folder, *arguments):
    author = ("-c", "user.name=test", "-c", "user.email=test@example.org")
    subprocess.run(["git", *author, *arguments], cwd=folder, env={"PATH": os.environ["PATH"]}, check=True)


@pytest.fixture
def project(tmp_path):
    """Eight test files. Since the release, c was changed in a commit, and h is new and not committed."""
    for letter in "abcdefg":
        (tmp_path / f"test_{letter}.py").write_text(NOTES_ITS_TURN)
    git(tmp_path, "init")
    git(tmp_path, "add", ".")
    git(tmp_path, "commit", "-m", "release")
    git(tmp_path, "tag", LAST_RELEASE)
    for letter in "ch":
        (tmp_path / f"test_{letter}.py").write_text(NOTES_ITS_TURN + "# changed")
    git(tmp_path, "commit", "-am", "change")
    return tmp_path


def test_changed_files_come_first_and_any_other_is_next_at_some_commit():
    orders = {"".join(order_files(list("dcba"), Checkout(str(commit), ["c", "gone"]))) for commit in range(20)}
    assert orders == {"cabd", "cbda", "cdab"}


@pytest.mark.parametrize(
    ("files", "shares"),
    [
        ("aa b cc", ["aabcc"]),
        ("aaa b cc d e", ["aaad", "bcce"]),
        ("a b ccc", ["bc", "acc"]),
        ("a", ["", "", "a"]),
        ("", ["", ""]),
    ],
)
def test_each_share_begins_with_the_first_files_and_keeps_files_whole_if_they_fit(files, shares):
    assert deal([list(tests) for tests in files.split()], len(shares)) == list("".join(shares))


def test_git_names_the_changed_and_the_new_files(project):
    assert read_checkout(project).changed == ["test_c.py", "test_h.py"]


def test_without_the_release_the_order_still_turns(project, monkeypatch):
    monkeypatch.setattr(changed_first, "LAST_RELEASE", "0" * 40)
    checkout = read_checkout(project)
    assert checkout.commit and checkout.changed == ["test_h.py"]


@pytest.mark.parametrize("has_git", [True, False])
def test_without_history_the_order_is_that_of_the_names(has_git, tmp_path, monkeypatch):
    if not has_git:
        monkeypatch.setenv("PATH", str(tmp_path))
    assert order_files(list("cab"), read_checkout(tmp_path)) == list("abc")


def test_both_processes_begin_with_a_changed_file_and_with_enough_time_all_tests_run(project):
    done = run_pytest(project, "-n2", "--dist=worksteal", "--changed-first", "-k", "not unwanted", FAR_AWAY)
    assert done.returncode == 0 and "16 passed" in done.stdout
    beginnings = sorted((project / process).read_text().split()[:2] for process in ("gw0", "gw1"))
    assert beginnings == [["test_c", "test_c"], ["test_h", "test_h"]]
    assert not (project / LEFT_OUT).exists()


@pytest.mark.parametrize("passes", [True, False])
def test_the_limit_ends_a_test_that_hangs_and_keeps_the_result_of_earlier_ones(passes, tmp_path):
    (tmp_path / "test_a.py").write_text(HANGS.format(passes=passes))
    (tmp_path / "conftest.py").write_text(RINGS_WHEN_IT_HANGS)
    done = run_pytest(tmp_path, "-n1", "--junitxml=times.xml", FAR_AWAY)
    assert done.returncode == (0 if passes else 1)
    assert ("FAILED test_a.py::test_first" in done.stdout) != passes
    assert (tmp_path / LEFT_OUT).read_text() == "test_a.py::test_hangs (interrupted)\ntest_a.py::test_last\n"
    assert "test_first" in (tmp_path / "times.xml").read_text()


def test_a_session_that_begins_too_late_names_its_tests(tmp_path):
    (tmp_path / "test_a.py").write_text(HANGS.format(passes=True))
    assert run_pytest(tmp_path, "-n1", "--end-at=0").returncode == 0
    assert "test_a.py::test_last" in (tmp_path / LEFT_OUT).read_text()


@pytest.mark.parametrize(("variables", "limits"), [([], []), (["SLOW_TIER_ENDS_AT=5"], ["--end-at=5"])])
def test_make_sets_a_limit_only_if_it_is_given_one(variables, limits):
    command = ["make", "--dry-run", "test-slow", *variables]
    words = subprocess.check_output(command, cwd=ROOT, env={"PATH": os.environ["PATH"]}, text=True).split()
    assert "--changed-first" in words
    assert [word for word in words if word.startswith("--end-at")] == limits
