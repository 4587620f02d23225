"""Runs on several labels and on captions, from the table to the export.

The test pictures combine only 30 drawings, none of which is trained on. So the scores show that training helps, but
cannot rank the methods.
"""

import json
import runpy
import sys
from pathlib import Path

import numpy as np
import pytest

import quorate
from quorate import ConfigError
from quorate.reports.html import pictures
from tests.support.embedded import ignore
from tests.support.export_formats import assert_export_as_recorded
from tests.support.objectives import ABLE, TEXTS, RecordedSite, command
from tests.support.product import Experiment, FileBlobs, Runtime, plan
from tests.support.product import run as runs
from tests.support.scenes import THINGS, draw_scenes, scenes_experiment
from tests.support.small_runs import JOINT_ONLY

FILES = [f"{n}.png" for n in range(3, 80, 4)]
SCORED_ELSEWHERE = ("cca", "clipped_logistic", "fedavg", "fedclip", "logistic", "zero_shot")
"""Other tests compare the scores of these methods with those of the untrained model."""


@pytest.fixture(scope="module")
def table(tmp_path_factory):
    folder = tmp_path_factory.mktemp("scenes")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.setenv("QUORATE_CACHE", str(folder / "cache"))
        yield draw_scenes(folder)


@pytest.fixture(scope="module")
def results(table):
    """Only the reports of `fedclip` are read."""
    return {
        (objective, method): quorate.run(
            scenes_experiment(table, objective, method, epochs=5), evaluate={"alone": method == "fedclip"}
        )
        for objective in ("multi_label", "captions")
        for method in ("fedavg", "fedclip")
    }


@pytest.mark.parametrize("method", ["fedavg", "fedclip"])
def test_training_on_several_labels_helps(results, method):
    before, *_, after = results["multi_label", method].history
    for score in ("accuracy", "average_precision", "f1"):
        assert after[score] > before[score] + 0.05, score


@pytest.mark.parametrize("method", ["fedavg", "fedclip"])
def test_training_on_captions_helps(results, method):
    assert results["captions", method].accuracy > results["captions", method].zero_shot + 0.05


@pytest.mark.parametrize(
    ("objective", "method"),
    [pair for pair in ABLE if pair[1] not in SCORED_ELSEWHERE and pair != ("captions", "promptfl")],
)
def test_the_other_methods_end_with_a_model_that_scores(table, objective, method):
    experiment = scenes_experiment(table, objective, method, 2)
    experiment["rounds"] |= (
        {"in_flight": 1, "quorum": 1, "floor": 1} if method == "centralised" else {"clients_per_task": 3}
    )
    assert quorate.run(experiment, evaluate=JOINT_ONLY).accuracy > 0.15


def test_predictions_have_the_recall_that_the_run_reports(results, table):
    result = results["multi_label", "fedclip"]
    rows = [line.split(",") for line in table.read_text(encoding="utf-8").splitlines() if line.endswith("test")]
    found = result.predict_labels([row[0] for row in rows])
    recalls = [np.mean([c in got for row, got in zip(rows, found, strict=True) if c in row[1]]) for c in THINGS]
    assert recalls == pytest.approx([row["recall"] for row in result.class_scores])
    printed = json.loads(command("predict", result.name, *FILES, "--json", "--top=1"))["images"]
    assert [sorted(image["labels"]) for image in printed] == found[: len(FILES)]
    assert max(map(len, found[: len(FILES)])) > 1


@pytest.mark.parametrize(("objective", "score"), [("multi_label", "mAP"), ("captions", "{} test images")])
def test_reports_name_the_scores(results, objective, score):
    result = results[objective, "fedclip"]
    score = score.format(120 - result.details.trust.left_out)  # some scenes look like one in the training
    for text in (command("report", result.name), result.report().read_text(encoding="utf-8")):
        assert score in " ".join(text.split()) and "confusion matrix" not in text
        assert ("AUC" if score == "mAP" else "mean recall") in text


def test_pictures_show_all_labels_and_no_captions(results, table):
    result = results["multi_label", "fedclip"]
    tested = pictures.tested_images(
        Experiment.model_validate(scenes_experiment(table, "multi_label")), table.parent, ()
    )
    path, labels = next(image for image in tested if "," in image[1] and result.predict_labels(image[0])[0][1:])
    (shown,) = pictures.classified([(path, labels)], result._classifier)
    assert (shown.label, shown.predicted) == (labels, ", ".join(result.predict_labels(path)[0]))
    with pytest.raises(ConfigError, match="a run on captions has no classes"):
        pictures.classified(tested, results["captions", "fedclip"]._classifier)


@pytest.mark.parametrize("objective", ["multi_label", "captions"])
def test_an_export_predicts_the_same(results, objective, monkeypatch, capsys):
    result = results[objective, "fedavg"]
    arguments = [FILES[0], *(word for text in TEXTS for word in ("--text", text) if objective == "captions")]
    folder = result.export(f"export-{objective}", onnx=objective == "captions")
    if objective == "captions":  # the record lacks the learning rate that fedavg gets for captions
        assert_export_as_recorded(results[objective, "fedclip"].export("recorded", onnx=True), "captions")
        assert "classes" not in (folder / "README.md").read_text(encoding="utf-8")
    expected = command("predict", result.name, *arguments)
    monkeypatch.setattr(sys, "argv", ["load.py", *arguments])
    monkeypatch.setattr(sys, "path", list(sys.path))
    runpy.run_path(str(folder / "load.py"))
    assert capsys.readouterr().out == expected


def test_only_a_model_of_captions_takes_texts(results):
    assert set(results["captions", "fedclip"].predict(FILES, TEXTS)) == set(TEXTS)
    with pytest.raises(ConfigError, match="needs two or more different texts"):
        results["captions", "fedclip"].predict(FILES)
    with pytest.raises(ConfigError, match="only the classes of its run"):
        results["multi_label", "fedclip"].predict(FILES, TEXTS)


def test_a_run_starts_only_from_one_with_the_same_objective(results, table):
    start = {"start_from": results["captions", "fedclip"].name}
    later = quorate.run(scenes_experiment(table, "captions", "fedclip", 1) | start, evaluate={"alone": False})
    assert later.history[0]["accuracy"] == results["captions", "fedclip"].accuracy
    assert later.details.change.mean.before == pytest.approx(results["captions", "fedclip"].accuracy)
    with pytest.raises(ConfigError, match="has the objective captions"):
        quorate.run(scenes_experiment(table, "multi_label", "fedclip") | start)


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"method": "ridge"}, "method ridge cannot learn from captions"),
        ({"method": "promptfl"}, "learns a prompt for class names"),
        ({"model": {"classes": ["a", "b"]}}, "has no classes"),
        ({"objective": "single_label"}, "the data have captions.*set `objective: captions`"),
    ],
)
def test_what_cannot_work_is_refused_before_the_run(table, changes, message):
    with pytest.raises(ConfigError, match=message):
        quorate.run(scenes_experiment(table, "captions") | changes | {"name": "refused"})
    assert not Path("runs/refused").exists()


@pytest.mark.parametrize("objective", ["captions", "single_label"])
def test_no_caption_leaves_a_site_whatever_the_run_asks_for(table, tmp_path, objective):
    experiment = scenes_experiment(table, "captions", versions=2) | {"sites": ["clinic"], "objective": objective}
    bus = RecordedSite(tmp_path, experiment.pop("data"))
    runtime = Runtime(blobs=FileBlobs(tmp_path / "blobs"), state=bus.state, stream=bus.stream, bus=bus)
    runs.execute(plan(Experiment.model_validate(experiment)), runtime, "r", ignore)
    sent = b"".join(bus.sent)
    assert (b"image_to_text_5" if objective == "captions" else b"the data have captions") in sent
    assert not [thing for thing in THINGS if f"a {thing}".encode() in sent]
