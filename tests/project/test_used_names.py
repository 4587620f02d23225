"""No new run gets the name of a deleted run that had sites."""

import pytest

from quorate import ConfigError
from quorate.orchestrator.launching import run_names
from quorate.orchestrator.service import submission
from quorate.orchestrator.storage import _used_names
from tests.support.product import Spool, connect, plan, settings
from tests.support.toys import experiment


@pytest.fixture
def jan(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    _used_names.add("jan")
    return experiment(sites=("north", "south")).model_copy(update={"name": "jan"})


def test_a_run_takes_the_next_name_and_refuses_the_old_one(jan):
    runtime = connect(settings.read())
    with run_names.free_name(runtime, "jan") as name:
        assert name == "jan-2"
    with pytest.raises(ConfigError, match="its sites still know that name"):
        run_names.next_attempt(runtime, jan, "jan")


def test_a_submission_takes_the_next_name_and_refuses_the_old_one(jan):
    with pytest.raises(ConfigError, match="its sites still know that name"):
        submission.submit(Spool(), plan(jan), "jan")
    assert submission.submit(Spool(), plan(jan), None)[0].name == "jan-2"
