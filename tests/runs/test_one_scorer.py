"""A run and `evaluate` give the same figures and intervals for the same predictions."""

import csv
import re
from pathlib import Path

import numpy as np
import pytest
import yaml
from PIL import Image

import quorate
from quorate.reports.timeline_text import COLUMNS
from quorate.schemas.from_events.ranking import classes_at
from quorate.schemas.scores._doubt import Confidence
from quorate.schemas.scores._trust import FOUND, SEARCHED
from tests.support.findings import FINDINGS
from tests.support.product import Evaluations, read_journal
from tests.support.site_federation import TOY, command


@pytest.fixture(autouse=True)
def here(tmp_path, monkeypatch):
    """The delivered model has no temperature, so it predicts exactly what the run has scored."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(Confidence, "temperature", lambda *_, **__: 1.0)


def rows(objective, unit, owners):
    """Draw 240 weak pictures. A patient has 1 to 5, of any classes. A video has 3 frames, and the table hides it."""
    random = np.random.default_rng(0)
    sizes = {"image": [1] * 240, "patient": [1, 2, 3, 4, 5] * 16, "video": [3] * 80}[unit]
    for number, size in enumerate(sizes):
        shift, scene = random.normal(0, 12, 3), random.normal(0, 30, (8, 8, 3))
        severities = [random.random()] * size if unit == "video" else random.random(size)
        for frame, severity in enumerate(severities):
            if objective == "single_label":
                has = np.arange(3) == int(3 * severity**1.5)
                labels = {"label": FINDINGS[has.argmax()]}
            else:
                has = severity + random.normal(0, 0.1, 3) > (0.5, 0.6, 0.7)
                labels = dict(zip(FINDINGS, has.astype(int).tolist(), strict=True))
                labels["star"] = "" if random.random() < 0.2 else labels["star"]
            noise = scene + random.normal(0, 8, (8, 8, 3)) if unit == "video" else random.normal(0, 30, (8, 8, 3))
            path = f"{number}-{frame}.png"
            Image.fromarray((100 + 25 * has + shift + noise).clip(0, 255).astype("u1")).save(path)
            patient = {"group": f"p{number}"} if unit == "patient" else {}
            split = ("train", "test", "test", "val")[number % 4]
            yield {"path": path, "client": f"owner{number % owners}", "split": split, **patient, **labels}


def ran_and_evaluated(objective, unit, owners):
    table = list(rows(objective, unit, owners))
    with Path("labels.csv").open("w", newline="") as file:
        writer = csv.DictWriter(file, table[0])
        writer.writeheader()
        writer.writerows(table)
    params = {"file": "labels.csv"} | ({"label_columns": list(FINDINGS)} if objective == "multi_label" else {})
    params |= {"columns": {"group": "group"}} if unit == "patient" else {}
    experiment = {
        "name": "r", "objective": objective, "data": {"name": "csv", "params": params}, "model": TOY,
        "method": "logistic", "use_all_labels": False, "evaluate": {"personal": False, "alone": False, "every": 0},
        "rounds": {"versions": 3, "in_flight": owners, "quorum": owners, "floor": 1},
    }  # fmt: skip
    Path("r.yaml").write_text(yaml.safe_dump(experiment))
    result = quorate.run("r.yaml", verbose=False)
    return result, quorate.evaluate(result, "r.yaml")


def figures(estimate):
    return estimate and (estimate.value, estimate.low, estimate.high)


@pytest.mark.parametrize(
    ("objective", "unit", "owners"),
    [  # each pair of values occurs
        ("single_label", "image", 1),
        ("single_label", "patient", 3),
        ("multi_label", "image", 3),
        ("multi_label", "patient", 1),
    ],
)
def test_a_run_and_evaluate_agree(objective, unit, owners):
    """Several owners rank their images by histograms, and each knows only for its own how the labels go together."""
    result, evaluation = ran_and_evaluated(objective, unit, owners)
    ran, evaluated = result.headline, evaluation.headline
    of_ranks = 1e-5 if owners == 1 else 1e-3
    of_mean = 5e-3 if (objective, owners) == ("multi_label", 3) else 1e-6
    assert 0.4 < ran.value < 0.97 and (ran.units < ran.images) == (unit == "patient")
    assert (ran.measure, ran.images, ran.units) == (evaluated.measure, 120, evaluated.units)
    assert figures(ran.score) == pytest.approx(figures(evaluated.score), abs=of_mean)
    commonest = max(c.images for c in evaluation.unseen.classes) / 120 if objective == "single_label" else None
    assert ran.commonest == evaluated.commonest == commonest

    classes = classes_at(Evaluations(read_journal(result.folder)), result.version)
    for own, other in zip(classes, evaluation.unseen.classes, strict=True):
        ranks = {"auc", "average_precision"}
        assert own.auc and own.model_dump(exclude=ranks) == other.model_dump(exclude=ranks)
        for name in ranks:
            assert figures(getattr(own, name)) == pytest.approx(figures(getattr(other, name)), abs=of_ranks)


def test_both_count_the_frames_of_a_video_once():
    result, evaluation = ran_and_evaluated("single_label", "video", owners=1)
    assert (result.headline.images, result.headline.units) == (120, pytest.approx(40))
    assert (evaluation.headline.units, evaluation.headline.score) == (result.headline.units, result.headline.score)


@pytest.mark.parametrize("objective", ["single_label", "multi_label"])
def test_a_run_with_too_many_near_copies_states_no_score_anywhere(objective, monkeypatch):
    monkeypatch.setattr("quorate.workers.scoring._copy_search._metrics", lambda *_: {SEARCHED: 40.0, FOUND: 40.0})
    result, _ = ran_and_evaluated(objective, "image", owners=3)
    assert result.headline.unstated == "near_copies" and result.details.best.mean is None
    assert (result.auc, result.accuracy, result.confusion, result.history) == (None, None, None, [])
    assert [row["accuracy"] for row in result.clients] == [None] * 3
    report = command("report", "r", "--verbose").output
    assert "near copy" in report and not re.search(r"\d+(\.\d)?(-| to )\d+(\.\d)?\)", report)
    assert len(re.search(r"(?m)^ +3 +\d.*", report)[0].split()) == len(COLUMNS) - 1  # the last version has no mean
    assert " in % " not in command("report", "r", "--version", "3").output
    page = result.report().read_text(encoding="utf-8")
    versions = page[page.index('id="versions"') :].partition("</details>")[0]
    assert "<td" in versions and not re.search(r"\d\s*%", versions)
