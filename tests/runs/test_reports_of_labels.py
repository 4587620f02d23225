"""The reports of a run with several labels show its AUC, and their worries are true at its thresholds."""

import json
import re

import pytest

import quorate
from quorate.infra.terminal.formatting import percent
from quorate.reports import _labels, _result
from quorate.reports.run_document import verdicts
from quorate.reports.screen import HEIGHT
from quorate.schemas.from_events import decline
from quorate.schemas.scores._paired import Difference
from quorate.schemas.scores.benefit import Change, Question
from quorate.schemas.scores.headline import bounds
from quorate.schemas.scores.intervals import Estimate
from tests.support.findings import FINDINGS, LOGISTIC, Hospitals, write_table
from tests.support.format_runs import printed
from tests.support.product import Evaluations, run_document

COLUMNS = {"north": FINDINGS, "south": FINDINGS[:2]}
WEAK_AND_RARE = {"count": 200, "shares": (0.4, 0.1, 0.1), "contrast": 6}


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    root, calls = tmp_path_factory.mktemp("labels"), []
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(root)
        for seed, (owner, columns) in enumerate(COLUMNS.items()):
            write_table(f"data/{owner}", columns, seed=seed, count=100, contrast=20)
        data = {"name": "csv", "params": {"file": "data/{owner}/labels.csv", "label_columns": list(FINDINGS)}}
        experiment = LOGISTIC | {"name": "r", "data": data, "rounds": {"versions": 4}}
        return root, quorate.run(experiment, verbose=False, callback=calls.append), calls


@pytest.fixture
def result(trained, monkeypatch):
    monkeypatch.chdir(trained[0])
    monkeypatch.setenv("COLUMNS", "80")
    return trained[1]


def owners_mean(report):
    return sum(own.final for own in report.ranking.owners.values()) / len(report.ranking.owners)


def with_ranking(report, **changes):
    return report.model_copy(update={"ranking": report.ranking.model_copy(update=changes)})


def with_star(report, **changes):
    *others, star = report.ranking.labels
    return with_ranking(report, labels=(*others, star.model_copy(update=changes)))


def test_the_summary_has_the_auc_in_place_of_the_accuracy_and_fits_a_screen(result):
    said, ranking = printed("report r"), result.details.ranking
    headline, words = next(_result.result(result.details)), " ".join(said.split())
    assert re.findall(r"\d+\.\d", headline) == [percent(value, "") for value in (ranking.auc.value, ranking.zero_shot)]
    assert bounds(ranking.auc) in headline and percent(result.details.scores.average_precision) in words
    assert all(percent(own.final) in words for own in ranking.owners.values())
    assert f"{100 * ranking.own_images.mean.gain:+z.1f}" in words and "counting the same" not in words
    assert len(said.splitlines()) <= HEIGHT and max(map(len, said.splitlines())) <= 80
    assert "accuracy" not in (said + printed("report r --verbose")).lower()


def test_the_table_of_labels_has_their_counts_and_scores_at_the_threshold(result):
    table = _labels.section(result.details.ranking, 20).table
    star = result.details.ranking.labels[2]
    row = next(row for row in table.rows if row[0] == "star")
    scores = (star.auc.value, star.threshold, star.sensitivity.value, star.specificity.value)
    assert [cell.split()[0] for cell in row[1:]] == [str(star.images), "100", *(percent(s, "") for s in scores)]
    assert _labels.section(result.details.ranking, 1).table.rows[-1][0] == "2 more"


def test_programs_get_the_auc_beside_the_accuracy(result, trained):
    report, mean = result.details, pytest.approx(owners_mean(result.details))
    assert (result.auc, result.accuracy) == (report.ranking.auc.value, report.accuracy.mean)
    assert result.questions[0]["joint"] == report.benefit.own_images.mean.after
    assert len(result.questions) == 3 and trained[2][-1].auc == mean and trained[2][-1].accuracy == result.accuracy
    last = json.loads(printed("report r --json"))["rounds"][-1]
    assert last["mean_auc"] == mean and last["mean"] == result.accuracy
    compared = json.loads(printed("compare r --json"))
    assert compared["by_auc"]["runs"][0]["mean"] == mean and compared["runs"][0]["mean"] == result.accuracy
    (row,) = quorate.compare([result]).runs
    assert row["auc"] == mean and row["accuracy"] == result.accuracy


def test_lists_notebooks_and_the_page_show_the_auc(result):
    for text in (printed("runs"), printed("compare r"), quorate.compare([result])._repr_html_()):
        assert percent(result.auc, "") in text
    page = result.report(pictures=True).read_text()
    assert all(percent(result.auc) in text for text in (repr(result), result._repr_html_(), page))
    assert page.count('id="labels"') == 1 and 'id="classes"' not in page


def test_a_picture_is_not_wrong_for_a_label_that_is_unknown(result):
    from quorate.reports.html import pictures

    shown = result._pictures(True)
    of_south = [picture for picture in shown if not picture.label.is_known("star")]
    assert len(shown) == pictures.COUNT and of_south and all("star" not in p.predicted for p in of_south)


NONE, CHANCE = Estimate(value=0, low=0, high=0.1), Estimate(value=0.55, low=0.45, high=0.65)


@pytest.mark.parametrize(
    ("changes", "worry"),
    [
        ({"sensitivity": NONE}, "never finds"),
        ({"auc": CHANCE}, "chance"),
        ({"images": 2}, "can be far off"),
        ({"images": 0, "auc": None, "sensitivity": None}, "known to have"),
        ({"auc": None, "specificity": None}, "known to lack"),
    ],
)
def test_a_label_is_named_for_one_reason(result, changes, worry):
    (said,) = (line for line in run_document.worries(with_star(result.details, **changes)) if "star" in line)
    assert worry in said


def test_recall_at_one_half_and_the_accuracy_are_no_worry(result, monkeypatch):
    report = result.details
    worse = report.accuracy.model_copy(update={"final": dict.fromkeys(report.accuracy.final, 0.0)})
    classes = tuple(c.model_copy(update={"recall": 0.0}) for c in report.classes)
    changed = report.model_copy(update={"accuracy": worse, "classes": classes})
    assert run_document.worries(changed) == run_document.worries(report)
    fallen = report.headline.model_copy(update={"zero_shot": 0.99, "score": CHANCE})
    monkeypatch.setattr(decline, "headline_at", lambda *_: fallen)
    found = decline.decline_at(Evaluations(result._events), report.version)
    assert any("AUC 99.0 to 55.0" in w for w in run_document.worries(report.model_copy(update={"decline": found})))


def test_the_earlier_model_is_compared_by_auc_only(result):
    up = Difference(before=0.6, after=0.7, gain=0.1, margin=0.01)
    down = Difference(before=0.9, after=0.1, gain=-0.8, margin=0.01)
    report = with_ranking(result.details, earlier=Question(mean=up))
    report = report.model_copy(update={"change": Change(mean=down, classes={"star": down})})
    (said,) = (line for line in verdicts(report) if "earlier" in line or "worse" in line)
    assert "better, AUC 60.0 to 70.0" in said


@pytest.mark.parametrize(
    ("policy", "evaluate", "cure"),
    [({}, {"thresholds": False}, "thresholds: auto"), ({"min_count": 2}, {}, "class_weight: balanced")],
)
def test_a_label_that_is_never_found_without_thresholds_comes_with_its_cure(tmp_path, policy, evaluate, cure):
    hospitals = Hospitals(tmp_path, COLUMNS, dict.fromkeys(COLUMNS, policy), **WEAK_AND_RARE)
    worries = run_document.worries(hospitals.run(evaluate={"alone": False} | evaluate).report)
    assert [worry.endswith(cure) for worry in worries if "never finds" in worry] == [True]


def test_a_site_sees_its_own_auc_also_if_the_report_has_none(tmp_path, monkeypatch):
    report = Hospitals(tmp_path, COLUMNS, {name: {"per_class": False} for name in COLUMNS}, contrast=20).run().report
    said = " ".join([*_result.result(report), *_result.remarks(report)])
    assert report.ranking is None and percent(report.accuracy.mean) in said and "The AUC needs" in said
    monkeypatch.chdir(tmp_path / "north")
    (row,) = json.loads(printed("runs --json"))
    assert row["auc"]["joint"] != row["joint"] and percent(row["auc"]["joint"], "") in printed("report r")
