"""The public names of earlier releases.

names.txt has a module and its names on each line: all of the commits 4771cda, ba79307, 23babba (0.5.0), cd28676
(0.6.0) and 771f64a, those without an underscore of 348cb2d (0.8.0) and 52043d5 (0.9.0), and those of 2845863 that
have an equivalent. Of 11a69db (0.10.0) and ae4816b (0.11.0) it has those that the Python reference lists, and the
commands. Of 327ab01f (0.38.0) it has those of the engine.
"""

import importlib
from pathlib import Path
from typing import Any

import pytest

from quorate.infra.state_store.state import FileState
from quorate.schemas.errors import ConfigError, LeaseLost
from tests.support.toys import experiment, paint

pytestmark = pytest.mark.filterwarnings("ignore:.* is now quorate:DeprecationWarning")


def test_no_name_is_missing() -> None:
    lines = map(str.split, Path(__file__).with_name("names.txt").read_text().splitlines())
    released = [(importlib.import_module(module), names) for module, *names in lines]
    assert [(module.__name__, name) for module, names in released for name in names if not hasattr(module, name)] == []


def test_a_star_imports_present_and_renamed_names() -> None:
    found: dict[str, Any] = {}
    exec("from schemas.errors import *\nfrom schemas.log import *", found)
    assert found["ConfigError"] is ConfigError and found["Share"] is found["LedgerEntry"]
    assert "ConfigError" in dir(importlib.import_module("schemas.errors"))


@pytest.mark.parametrize("package", ["quorate.workers.pixels", "quorate.workers.data"])
def test_a_star_imports_the_names_that_a_module_has_lost(package: str) -> None:
    found: dict[str, Any] = {}
    exec(f"from {package}.decoding_processes import *", found)
    assert found["fastest_decoder"]() is found["with_pillow"] and found["read_fastest"] is found["read_resized"]


def test_a_tenure_keeps_others_out_until_it_ends(tmp_path: Path) -> None:
    from orchestrator.tenure import Tenure

    first, second = (Tenure("run", owner, FileState(tmp_path)) for owner in "ab")
    first.begin()
    assert first.due() and first.keep(1)
    with pytest.raises(LeaseLost):
        second.begin()
    first.end()
    second.begin()
    second.end()


def test_carry_out_runs_a_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    from orchestrator.command import carry_out, run

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr("quorate.infra.logs.setup", lambda level: None)  # it would outlast the test
    file = tmp_path / "toy.yaml"
    file.write_text(experiment(paint(tmp_path / "images"), rounds={"floor": 2}).model_dump_json())
    report, folder = carry_out(file, name="a", resume=None, quiet=True, overrides=("rounds.versions=1",))
    assert (report.version, folder.name) == (1, "a")
    assert run(None, name=None, resume="a", as_json=True, overrides=()) == 0


def test_a_replaced_part_of_the_loop_says_what_has_replaced_it() -> None:
    startup_tasks = importlib.import_module("quorate.orchestrator.engine.startup_tasks")
    with pytest.raises(ConfigError, match=r"StartupTasks .* `engine\.core\.start`"):
        startup_tasks.StartupTasks()
