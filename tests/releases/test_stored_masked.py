"""The masked runs that release 0.37.0 stored open whole, and go on with their sites and their key holder."""

import json

import pytest

from tests.support.objectives import command
from tests.support.stored_masked_runs import RUNS, open_masked_run

pytestmark = pytest.mark.slow


def probabilities(top):
    return {rank["class"]: rank["probability"] for rank in top}


def assert_answers(run, expected_top):
    """Every model is sure of this image, so only the tiny probabilities tell the models apart."""
    backbone = run.values["model"]["backbone"]
    answer = command("predict", "r", "../images/south/blue/000.png", "--json", "--plugin", backbone)
    (image,) = json.loads(answer)["images"]
    assert probabilities(image["top"]) == pytest.approx(probabilities(expected_top), rel=0.01, abs=0)


@pytest.mark.parametrize("name", RUNS)
def test_a_masked_run_has_its_report_its_audit_and_its_model(name, tmp_path, monkeypatch):
    run = open_masked_run(name, tmp_path, monkeypatch)
    report = json.loads(command("report", "r", "--json"))
    assert report["status"] == ("finished" if name.endswith("finished") else "unfinished")
    assert report["version"] == run.expected["version"]
    assert ("--resume r" in command("report", "r")) == (report["status"] == "unfinished")
    assert "none missing" in command("audit", "r")
    assert_answers(run, run.expected["top"])


@pytest.mark.parametrize("name", ["logistic-all-sites", "logistic-slow-site", "fedavg-short-task"])
def test_a_masked_run_ends_as_in_its_release(name, tmp_path, monkeypatch):
    run = open_masked_run(name, tmp_path, monkeypatch)
    report, expected = run.resume().report, run.expected["resumed"]
    assert (report.status, report.version) == ("finished", expected["version"])
    assert report.accuracy.final == expected["accuracy"]
    assert_answers(run, expected["top"])
