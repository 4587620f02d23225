"""A run that was begun with its parameters as they were typed goes on with the same ones as its plugins take them."""

from pathlib import Path

import pytest

from quorate import ConfigError
from quorate.orchestrator.experiment.loader import normalised
from quorate.plugin import Choice
from tests.support.embedded import Fuse, Killed, ignore, runtime
from tests.support.product import plan
from tests.support.product import run as runs
from tests.support.small_runs import small
from tests.support.toys import paint


def test_a_run_with_numbers_stored_as_text_goes_on(tmp_path: Path) -> None:
    # Commit 2845863 stored the text 1e-3, as YAML 1.1 reads it.
    typed = small(paint(tmp_path / "images")).model_copy(
        update={"method": Choice(name="fedclip", params={"lr": "1e-3", "batch": 8.0})}
    )
    taken = normalised(typed)
    assert taken.method.params == {"lr": 0.001, "batch": 8}
    with pytest.raises(Killed):
        runs.execute(plan(typed), runtime(tmp_path, Fuse(12)), "r", ignore)
    other = taken.model_copy(update={"method": Choice(name="fedclip", params={"lr": 0.002, "batch": 8})})
    with pytest.raises(ConfigError, match="exists with another experiment"):
        runs.execute(plan(other), runtime(tmp_path), "r", ignore)
    assert runs.execute(plan(taken), runtime(tmp_path), "r", ignore).report.status == "finished"
