"""A failed run is recognised by its stored code, so its message may be reworded."""

from math import inf

import pytest

import quorate
from quorate import AggregationError, Cancelled, QuorumError, RunFailed
from quorate.orchestrator.engine.core import errors
from quorate.orchestrator.storage.more_versions import is_resumable
from quorate.schemas.migrations import causes as stored_causes
from tests.support.hospitals import Federation, Trouble, federated, painted
from tests.support.toys import experiment, paint


def test_the_codes_stay_as_they_are_stored():
    codes = [error.code for error in (RunFailed, QuorumError, AggregationError, Cancelled)]
    assert codes == ["cannot_proceed", "too_few_updates", "merge_failed", "cancelled"]


@pytest.mark.parametrize(
    ("reason", "code", "can_go_on"),
    [
        ("any words", "too_few_updates", True),
        ("any words", "cannot_proceed", True),
        ("run r: the merge has failed", "merge_failed", False),
        ("version 2 of run r got 1 updates", "", True),  # as releases up to 0.8 stored them
        ("run r: no answer from south", "", True),
        ("version 2 is not finite", "", False),
    ],
)
def test_the_code_decides_and_the_wording_only_without_one(reason, code, can_go_on):
    final = stored_causes.ending({"status": "failed", "reason": reason, "code": code})
    assert is_resumable(final["code"]) == can_go_on


def test_a_run_goes_on_after_a_failure_in_other_words(tmp_path, monkeypatch):
    monkeypatch.setattr(errors, "too_few_updates", lambda *_: QuorumError("nobody came"))
    sites = Federation(tmp_path, painted(tmp_path / "images"), [Trouble("south", "train", 1, inf)])
    failed = sites.run(federated(pause_s=0))
    assert failed.report.reason == "nobody came; the run can be resumed"
    assert failed.report.code == "too_few_updates"
    sites.troubles = ()
    sites.queues.clear()
    assert sites.run(federated({"deadline_s": 120}, pause_s=0)).report.status == "finished"


def test_python_raises_the_error_that_ended_the_run(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    silent = {"rounds": {"floor": 2, "retries": 0}, "simulate": {"dropout": 0.999}}
    with pytest.raises(quorate.QuorumError) as caught:
        quorate.run(experiment(paint(tmp_path / "images"), **silent), name="silent", verbose=False)
    assert isinstance(caught.value, QuorumError) and isinstance(caught.value, quorate.QuorateError)
    assert caught.value.code == quorate.load("silent").details.code == "too_few_updates"
