"""A run that has failed before version 0 has a report, but no model."""

from pathlib import Path

import pytest

import quorate
from quorate import ConfigError
from quorate.orchestrator.outcome import summary
from tests.support.command_line import Quorate, cli
from tests.support.product import run_folder
from tests.support.summary_events import STARTED, make_event
from tests.support.toys import written

__all__ = ["cli"]


@pytest.fixture(autouse=True)
def failed_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    events = [STARTED, make_event("finished", 600.0, 0, status="failed", reason="no answer from the pool")]
    run_folder.save(run_folder.Outcome(summary.build_report("r", events, None), events, {}, None), written())


@pytest.mark.parametrize("name", ["r", "runs/r"])
def test_load_gives_its_report(name: str) -> None:
    result = quorate.load(name)
    assert (result.folder, result.details.status) == (Path("runs/r").absolute(), "failed")
    assert "failed" in repr(result)


def test_its_model_is_refused_with_the_command_that_says_why(cli: Quorate) -> None:
    Path("a.png").touch()
    done = cli("predict", "r", "a.png")
    assert done.code == 2 and "quorate report r" in done.err and run_folder.ADAPTER not in done.err
    assert "no answer from the pool" in cli("report", "r").out
    with pytest.raises(ConfigError, match="run r "):
        quorate.load("r").predict("a.png")
