"""The masked runs that releases 0.37.0 and 0.38.0 stored open whole, and go on unless they need a deleted sum."""

import json

import pytest

from quorate.orchestrator.storage import kept_versions
from quorate.protection.choice import promise_of
from quorate.reports.timeline import TimelineBuilder
from quorate.schemas.early_model import EarlyModel
from quorate.schemas.errors import CannotResume
from quorate.schemas.migrations import sums
from quorate.schemas.privacy import SPLIT_NUMBERS
from tests.support.objectives import command
from tests.support.product import KeptResults, KeyHolder, Stop
from tests.support.small_runs import events
from tests.support.stored_masked_runs import RUNS, RUNS_OF_0_38, open_masked_run


def probabilities(top):
    return {rank["class"]: rank["probability"] for rank in top}


def assert_answers(run, expected_top):
    """Every model is sure of this image, so only the tiny probabilities tell the models apart."""
    backbone = run.values["model"]["backbone"]
    answer = command("predict", "r", "../images/south/blue/000.png", "--json", "--plugin", backbone)
    (image,) = json.loads(answer)["images"]
    assert probabilities(image["top"]) == pytest.approx(probabilities(expected_top), rel=0.01, abs=0)


@pytest.mark.parametrize("name", [*RUNS, *RUNS_OF_0_38])
def test_a_masked_run_has_its_report_its_audit_and_its_model(name, tmp_path, monkeypatch):
    run = open_masked_run(name, tmp_path, monkeypatch)
    report = json.loads(command("report", "r", "--json"))
    assert report["status"] == ("finished" if name.endswith("finished") else "unfinished")
    assert report["version"] == run.expected["version"]
    assert ("--resume r" in command("report", "r")) == (report["status"] == "unfinished")
    assert "none missing" in command("audit", "r")
    assert_answers(run, run.expected["top"])


@pytest.mark.parametrize("name", ["fedavg-short-task"])
def test_a_masked_run_ends_as_in_its_release(name, tmp_path, monkeypatch):
    run = open_masked_run(name, tmp_path, monkeypatch)
    report, expected = run.resume().report, run.expected["resumed"]
    assert (report.status, report.version) == ("finished", expected["version"])
    assert report.accuracy.final == expected["accuracy"]
    assert_answers(run, expected["top"])


@pytest.fixture
def no_more_sums(monkeypatch):
    monkeypatch.setattr(KeyHolder, "sum_masks", lambda *_: pytest.fail("another sum was unmasked"))


def assert_ended_for(outcome, behaviour):
    (finished,) = events(outcome.events, "finished")
    assert finished.facts["cause"] == Stop.CANNOT_RESUME and behaviour in outcome.report.reason
    assert any("ended early" in warning and behaviour in warning for warning in outcome.report.warnings)


@pytest.mark.usefixtures("no_more_sums")
@pytest.mark.parametrize("name", ["logistic-all-sites", "logistic-slow-site"])
def test_a_run_with_split_sums_ends_with_its_last_version_and_keeps_its_warning(name, tmp_path, monkeypatch):
    run = open_masked_run(name, tmp_path, monkeypatch)
    outcome = run.resume()
    assert (outcome.report.status, outcome.report.version) == ("finished", run.expected["version"])
    assert_ended_for(outcome, sums.SPLIT_SUMS)
    assert "train" not in {task.kind for task in run.sites.sent}
    assert all(outcome.report.accuracy.final[site] for site in run.values["sites"])
    assert SPLIT_NUMBERS in " ".join(command("report", "r").split())
    at_north = kept_versions.evaluations_up_to(KeptResults(run.sites.root / "north"), "r", outcome.report.version)
    assert SPLIT_NUMBERS in promise_of(TimelineBuilder(kept_versions.journal(at_north)).start)
    assert_answers(run, run.expected["top"])


@pytest.mark.usefixtures("no_more_sums")
@pytest.mark.parametrize("name", ["logistic-early", "fedclip-early"])
def test_a_run_in_its_early_phase_ends_with_its_early_model(name, tmp_path, monkeypatch):
    run = open_masked_run(name, tmp_path, monkeypatch)
    report = (outcome := run.resume()).report
    assert (report.status, report.version) == ("finished", run.expected["version"])
    assert report.early == EarlyModel(lacks=("south",), uses_half=True, run_goes_on=False)
    assert all(report.accuracy.final[site] for site in ("east", "north", "west"))
    assert_ended_for(outcome, sums.SECOND_SUM)


@pytest.mark.usefixtures("no_more_sums")
@pytest.mark.parametrize("name", ["logistic-early-0", "fedclip-early-0", "fedclip-anew"])
def test_a_run_whose_current_version_is_untrained_stops_and_keeps_what_it_has(name, tmp_path, monkeypatch):
    run = open_masked_run(name, tmp_path, monkeypatch)
    report = run.resume().report
    assert (report.status, report.code) == ("failed", CannotResume.code)
    assert ("r@3" in report.reason) == (name == "fedclip-anew")
    assert_answers(run, run.expected["top"])


@pytest.mark.parametrize("name", RUNS_OF_0_38)
def test_a_run_with_masked_folds_gets_no_more_versions_and_warns_of_them(name, tmp_path, monkeypatch, no_more_sums):
    run = open_masked_run(name, tmp_path, monkeypatch)
    run.values["rounds"]["versions"] = 6
    report = (outcome := run.resume()).report
    assert (report.status, report.version) == ("finished", run.expected["version"])
    assert report.cross_validated == tuple(run.values["sites"])
    assert_ended_for(outcome, sums.MASKED_FOLDS)
    (warning,) = (warning for warning in report.warnings if "in every fold" in warning)
    assert "green" in warning and "blue" not in warning
    assert_answers(run, run.expected["top"])


def test_the_report_of_a_finished_run_names_the_class_that_its_folds_isolate(tmp_path, monkeypatch):
    open_masked_run("logistic-rare-class-finished", tmp_path, monkeypatch)
    said = " ".join(command("report", "r").split())
    assert "cross-validated" in said and "green in every fold" in said
