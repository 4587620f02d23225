"""What conftest.py does to the other tests: their tiers, their sweeps and their environment."""

import os

import pytest

from quorate.infra.settings import Settings
from tests.support.isolation import isolate
from tests.support.tiers import few, is_slow, read_table, stale

TABLE = read_table(["# why", "slow a.py", "  fast test_x[k of n]", "", "fast b.py", "  slow test_x"])


@pytest.mark.parametrize(
    ("case", "slow"),
    [
        ("a.py::test_y", True),
        ("a.py::test_x[fedbuff]", True),
        ("a.py::test_x[k of n]", False),
        ("b.py::test_x[1]", True),
        ("b.py::test_xy", False),
        ("c.py::test_x", False),
    ],
)
def test_the_most_specific_line_decides(case, slow):
    assert is_slow(case, TABLE) == slow


def test_a_line_without_a_tier_is_refused():
    with pytest.raises(pytest.UsageError, match="must begin with slow or fast"):
        read_table(["a.py"])


def test_a_line_for_a_test_that_is_gone_is_noticed():
    lines = ["fast unit/test_tiers.py", "  slow test_the_most_specific_line_decides[1]", "  slow test_x", "slow a.py"]
    assert stale(read_table(lines)) == ["unit/test_tiers.py::test_x", "a.py"]


def test_a_short_sweep_takes_early_middle_and_late_points():
    assert few(range(12)) == [2, 6, 10]
    assert few("ab") == ["a", "b"]


def test_settings_are_hidden_and_what_steers_tests_stays(monkeypatch, tmp_path):
    monkeypatch.setenv("QUORATE_BUS", "redis://127.0.0.1:1")
    monkeypatch.setenv("QUORATE_KILLS", "5")
    isolate(monkeypatch, tmp_path)
    assert "QUORATE_BUS" not in os.environ and os.environ["QUORATE_KILLS"] == "5"
    assert Settings().cache == tmp_path
