"""What conftest.py does to the other tests: their tiers, their sweeps and their environment."""

import os
import re

import pytest

from quorate.cli.app import COMMANDS
from quorate.infra.plugins import names
from quorate.infra.settings import Settings
from tests.support.isolation import isolate
from tests.support.tiers import TESTS, few, is_slow, read_table, slow_table, stale

TABLE = read_table(["# why", "slow a.py", "  fast test_x[k of n]", "", "fast b.py", "  slow test_x"])
OTHER_TIERS = r"mark\.(slow|stack|compose|published)"
TYPED = re.compile(r'(?:\b(?:quorate|invoke|command)\((?:\w+, )?\[?|"-m", "quorate", )"([a-z-]+)"(?!, "--help")')
"""The command in `quorate("run")`, `invoke(cli, ["run"])` or `[python, "-m", "quorate", "run"]`, without --help."""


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


def fast_sources():
    """The source of each test of the fast tier."""
    table = slow_table()
    for file in TESTS.glob("*/test_*.py"):
        text, name = file.read_text("utf-8"), file.relative_to(TESTS).as_posix()
        if not re.search(rf"(?m)^pytestmark.*{OTHER_TIERS}", text):
            for source in text.split("\n\n\n"):
                test = re.search(r"(?m)^def (test_\w+)", source)
                if test and not is_slow(f"{name}::{test[1]}", table) and not re.search(OTHER_TIERS, source):
                    yield source


def test_every_command_is_typed_in_the_fast_tier():
    typed = {word for source in fast_sources() for word in TYPED.findall(source)}
    assert [command for command in COMMANDS if command not in typed] == []


def test_every_method_is_trained_in_the_fast_tier():
    test = "contracts/test_methods.py::test_three_clients_train_for_two_versions"  # it has a case for each method
    table = slow_table()
    assert any(f"def {test.partition('::')[2]}(" in source for source in fast_sources())
    assert not [name for name in names("quorate.learning.methods") if is_slow(f"{test}[{name}]", table)]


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
