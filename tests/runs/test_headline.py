"""A run, its sites and `evaluate` state the same headline for the same images."""

import csv
import json
from pathlib import Path

import pytest
from click.testing import CliRunner

import quorate
from quorate.reports.site_results import own_scores
from tests.support.findings import FINDINGS, Hospitals, draw
from tests.support.product import Evaluations, KeptResults, read_journal
from tests.support.product import quorate as cli
from tests.support.site_federation import TOY

BRIEF = {"use_all_labels": False, "rounds": {"versions": 3}, "evaluate": {"every": 1, "alone": False}}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def trained(objective, images_by_owner, per_patient=1):
    """Run on faint findings, so that the model makes mistakes. The last fifth of each owner tests.

    Return the result, and what `evaluate` finds on those test images.
    """
    rows = []
    for seed, (owner, count) in enumerate(images_by_owner.items()):
        files, truth = draw(owner, count, seed=seed, contrast=12)
        for place, (file, has) in enumerate(zip(files, truth, strict=True)):
            split = ("train", "train", "train", "val", "test")[5 * place // count]
            row = {"path": file, "owner": owner, "patient": f"{owner}{place // per_patient}", "split": split}
            labels = dict(zip(FINDINGS, has.astype(int), strict=True))
            rows.append(row | (labels if objective == "multi_label" else {"label": FINDINGS[int(has[0])]}))
    with Path("labels.csv").open("w", newline="") as file:
        table = csv.DictWriter(file, rows[0])
        table.writeheader()
        table.writerows(rows)
    params = {"file": "labels.csv", "columns": {"group": "patient", "split": "split", "client": "owner"}}
    params |= {"label_columns": list(FINDINGS)} if objective == "multi_label" else {}
    data = {"name": "csv", "params": params}
    asked = {"name": "r", "objective": objective, "model": {"backbone": TOY}, "method": "logistic", "data": data}
    result = quorate.run(asked | BRIEF, verbose=False)
    return result, quorate.evaluate(result, result.folder / "experiment.yaml")


OWNERS = {"north": 300, "south": 60}


@pytest.mark.parametrize(
    ("objective", "measure", "owners", "per_patient", "slack"),
    [("single_label", "accuracy", OWNERS, 3, 1e-12), ("multi_label", "AUC", {"north": 360}, 1, 1e-4)],
)
def test_a_run_and_evaluate_have_the_same_headline(objective, measure, owners, per_patient, slack):
    """An owner rounds its AUC to four digits."""
    result, evaluation = trained(objective, owners, per_patient)
    for headline in (result.headline, evaluation.headline):
        assert (headline.measure, headline.images, headline.units) == (measure, 72, pytest.approx(72 / per_patient))
    assert 0.5 < result.headline.value < 1
    assert dict(result.headline.score) == pytest.approx(dict(evaluation.headline.score), abs=slack)
    assert result.details.best.score == measure.lower()


def test_the_auc_of_a_run_has_the_interval_of_evaluate_if_the_images_of_a_patient_have_different_labels():
    result, evaluation = trained("multi_label", OWNERS, per_patient=3)
    of_run, of_evaluate = result.headline.score, evaluation.headline.score
    rounding = 5e-5  # `evaluate` counts as one owner does, who keeps four digits
    assert dict(of_run) == pytest.approx(dict(of_evaluate), abs=result.details.scores.auc_error + rounding)


def test_the_validation_score_of_the_best_version_is_over_all_validation_images():
    result, _ = trained("single_label", {"north": 300, "south": 15})
    known = Evaluations(read_journal(result.folder))
    owners = [known.reported(version, "validation") for version in sorted(known.facts)]
    scores = [round((60 * own["north"] + 3 * own["south"]) / 63, 6) for own in owners]
    best = result.details.best
    assert (best.version, best.validation) == (scores.index(max(scores)), pytest.approx(max(scores)))
    assert best.headline == result.best.headline


def test_a_score_of_18_images_names_them_and_its_interval_wherever_it_is_shown():
    result, _ = trained("single_label", dict.fromkeys(("north", "south", "west"), 30))
    headline = result.headline
    assert headline.images == 18
    assert str(headline) in " ".join(CliRunner().invoke(cli, ["report", "r"]).stdout.split())
    assert f"{headline.cell} 18 " in " ".join(CliRunner().invoke(cli, ["runs"]).stdout.split())
    assert str(headline) in repr(result)
    (listed,) = json.loads(CliRunner().invoke(cli, ["runs", "--json"]).stdout)
    assert listed["headline"] == headline.model_dump(mode="json")


def test_the_only_site_of_a_run_has_its_headline(tmp_path, monkeypatch):
    headline = Hospitals(tmp_path, {"north": FINDINGS}, contrast=12).run(**BRIEF).report.headline
    (row,) = own_scores(KeptResults(tmp_path / "north" / "private"))
    assert row["headline"] == headline.model_dump(mode="json") and row["images"] == headline.images == 12
    monkeypatch.chdir(tmp_path / "north")
    assert str(headline) in " ".join(CliRunner().invoke(cli, ["runs"]).stdout.split())
