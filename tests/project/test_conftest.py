"""What conftest.py does to the other tests: their sweeps, their environment and their budget of whole runs."""

import os
import subprocess
import sys

import pytest

from tests.support.isolation import isolate
from tests.support.product import Settings
from tests.support.run_budget import BUDGETS
from tests.support.sources import ROOT
from tests.support.sweeps import few

STARTS_RUNS = """
import pytest

def test_it():
    from quorate.orchestrator.run import execute

    for _ in range({count}):
        with pytest.raises(AttributeError):
            execute(None, None, "r", print)
"""


def test_a_short_sweep_takes_early_middle_and_late_points():
    assert few(range(12), offset=2) == [2, 6, 10]
    assert few("ab", offset=2) == ["a", "b"]
    assert {point for offset in range(4) for point in few(range(11), offset)} == set(range(11))


def test_a_sweep_has_the_same_points_at_every_commit(sweep, pytestconfig):
    assert sweep(range(300)) == (list(range(300)) if pytestconfig.getoption("--exhaustive") else [83, 183, 283])


def test_settings_are_hidden_and_what_steers_tests_stays(monkeypatch, tmp_path):
    monkeypatch.setenv("QUORATE_BUS", "redis://127.0.0.1:1")
    monkeypatch.setenv("QUORATE_KILLS", "5")
    isolate(monkeypatch, tmp_path)
    assert "QUORATE_BUS" not in os.environ and os.environ["QUORATE_KILLS"] == "5"
    assert Settings().cache == tmp_path


def test_a_folder_with_too_many_whole_runs_fails_the_session(tmp_path):
    for folder, count in {"unit": 1, "smoke": BUDGETS["smoke"]}.items():
        (tmp_path / "tests" / folder).mkdir(parents=True)
        (tmp_path / "tests" / folder / f"test_{folder}.py").write_text(STARTS_RUNS.format(count=count))
    (tmp_path / "pytest.ini").touch()
    pytest_here = [sys.executable, "-P", "-m", "pytest", "-p", "tests.support.run_budget", "-n", "1"]
    done = subprocess.run(pytest_here, cwd=tmp_path, capture_output=True, text=True, check=False)
    failures = [line for line in done.stdout.splitlines() if line.startswith("FAILED")]
    assert done.returncode == pytest.ExitCode.TESTS_FAILED and "2 passed" in done.stdout
    assert len(failures) == 1 and "tests/unit/test_unit.py (1)" in failures[0]


def test_a_target_of_the_makefile_runs_each_folder_of_tests():
    folders = {file.relative_to(ROOT).parts[1] for file in ROOT.glob("tests/*/**/test_*.py")}
    assert {f"tests/{folder}" for folder in folders} <= set((ROOT / "Makefile").read_text().split())
