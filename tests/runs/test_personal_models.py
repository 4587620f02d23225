"""The scores that a run reports are those of the models that its owners can use."""

import csv
import runpy
import shutil
import sys
from pathlib import Path

import numpy as np
import pytest
from sklearn import metrics

import quorate
from quorate import ConfigError
from quorate.use.client_model import adapter_for
from quorate.workers.execution import private_state
from quorate.workers.scoring import evaluator
from tests.support.embedded import ignore
from tests.support.objectives import RecordedSite, command
from tests.support.product import FileBlobs, Runtime, Wanted, plan, read, run_folder
from tests.support.product import run as runs
from tests.support.scenes import draw_scenes, scenes_experiment
from tests.support.toys import paint

OWNERS = ("flat", "noisy")
PARTS = ("train", "train", "val", "test", "test")


@pytest.fixture(scope="module")
def rows(tmp_path_factory):
    """Path, label, owner and part. Every third image is called red, so that no model is perfect."""
    root = tmp_path_factory.mktemp("personal")
    files = sorted(paint(root / "images", domains=OWNERS, per_class=15).glob("*/*/*.png"))
    listed = [(str(f), f.parts[-2] if i % 3 else "red", f.parts[-3], PARTS[i % 5]) for i, f in enumerate(files)]
    with (root / "images.csv").open("w", newline="") as file:
        csv.writer(file).writerows([("path", "label", "client", "split"), *listed])
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(root)
        patch.setenv("QUORATE_CACHE", str(root / "cache"))
        yield listed


def experiment(**evaluate):
    return {
        "name": "mine",
        "data": {"name": "csv", "params": {"file": str(Path("images.csv").absolute())}},
        "model": {"backbone": {"name": "tiny"}},
        "method": {"name": "fedavg"},
        "rounds": {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 2},
        "evaluate": evaluate,
    }


def images(rows, owners=OWNERS, part="test"):
    chosen = [row for row in rows if row[2] in owners and row[3] == part]
    return [row[0] for row in chosen], np.array([row[1] for row in chosen])


def exported(result, file, monkeypatch, capsys):
    """What the program of an export prints for an image."""
    program = result.export(f"export-{result.name}") / "load.py"
    monkeypatch.setattr(sys, "argv", ["load.py", file])
    monkeypatch.setattr(sys, "path", list(sys.path))
    capsys.readouterr()
    runpy.run_path(str(program))
    return capsys.readouterr().out


@pytest.mark.parametrize("method", ["fedavg", "local_only", {"name": "fedavg", "params": {"adapter": "lora"}}])
def test_an_owner_gets_the_personal_model_whose_score_is_reported(rows, method):
    result = quorate.run(experiment(personal=True), method=method)
    shared = quorate.load(result.folder, variant="all")
    for row in result.clients:
        files, labels = images(rows, [row["client"]])
        own = quorate.load(result.folder, client=row["client"])
        assert row["personal"] == pytest.approx(np.mean(own.predict(files) == labels))
        assert row["gain"] == pytest.approx(row["personal"] - row["alone"], abs=1e-6)
        assert not np.allclose(own.predict_proba(files), shared.predict_proba(files), atol=0.01)
    assert result.details.benefit.mean.joint == pytest.approx(result.accuracy)
    assert result.details.benefit.personal.mean.after == pytest.approx(result.personal)
    assert bool(result.questions[2]["not_asked"]) == (method == "local_only")


def test_a_personal_model_is_exported_and_a_damaged_one_is_refused(rows, monkeypatch, capsys):
    result, file = quorate.run(experiment(personal=True)), rows[0][0]
    expected = command("predict", result.name, file, "--owner", "flat")
    assert exported(quorate.load(result.folder, client="flat"), file, monkeypatch, capsys) == expected
    assert command("predict", f"export-{result.name}", file) == expected
    card = Path(f"export-{result.name}/README.md").read_text()
    assert f"personal model has an accuracy of {100 * result.clients[0]['personal']:.1f} %" in card
    assert "Did joining help?" in result.report().read_text() and "the same with personal models" in card
    for model in result.folder.glob("personal/*"):
        model.write_bytes(model.read_bytes()[:-1])
    with pytest.raises(ConfigError, match="missing or damaged"):
        quorate.load(result.folder, client="flat").predict(file)
    with pytest.raises(ConfigError, match="the adapter file alone"):
        adapter_for(Path(shutil.copy(result.adapter_file, "copy.safetensors")), Wanted("", client="flat", plugins=()))


def test_the_personal_model_of_a_site_stays_there(rows, tmp_path, monkeypatch):
    monkeypatch.setattr(private_state, "KEPT_VERSIONS", 1)
    asked = experiment(personal=True, every=1, patience=5) | {"sites": ["clinic"]}
    asked["rounds"]["versions"] = 2
    bus = RecordedSite(tmp_path, asked.pop("data"))
    runtime = Runtime(blobs=FileBlobs(tmp_path / "blobs"), state=bus.state, stream=bus.stream, bus=bus)
    made = read(asked, None, {})
    folder = run_folder.save(runs.execute(plan(made), runtime, "r", ignore), made, tmp_path)
    assert not list(tmp_path.rglob("personal"))
    assert len(list(bus.worker.site.data.private.glob("r/personal-*/*"))) == 2 * 2  # either version may be the best
    files, labels = images(rows, ["flat"])
    with pytest.raises(ConfigError, match="never leaves its site"):
        quorate.load(folder, client="clinic.flat").predict(files)
    Path("site.yaml").write_text(bus.worker.site.data.model_dump_json())
    own = quorate.load(folder, client="clinic.flat", site="site.yaml")
    assert own.clients[0]["personal"] == pytest.approx(np.mean(own.predict(files) == labels))


def test_scores_and_thresholds_are_those_of_the_pooled_predictions(rows, monkeypatch, capsys):
    result = quorate.run(experiment(score="balanced_accuracy", thresholds=True))
    files, labels = images(rows)
    for scores, column in zip(result.details.classes, result.predict_proba(files).T, strict=True):
        has, taken = labels == scores.name, [scores.name in found for found in result.predict_labels(files)]
        assert scores.auc == pytest.approx(metrics.roc_auc_score(has, column), abs=scores.auc_error + 1e-9)
        assert scores.threshold.recall == metrics.recall_score(has, taken)
    assert {c.threshold.probability for c in result.details.classes} != {0.5}
    lines = exported(result, files[0], monkeypatch, capsys), command("predict", result.name, files[0])
    for line in lines:
        assert sorted(line.strip().partition("labels: ")[2].split(", ")) == (
            result.predict_labels(files)[0] or ["none"]
        )
    files, labels = images(rows, part="val")
    expected = metrics.balanced_accuracy_score(labels, result.best.predict(files))
    assert result.details.best.validation == pytest.approx(expected)


def test_several_labels_have_personal_models_and_thresholds(rows, tmp_path):
    asked = scenes_experiment(draw_scenes(tmp_path), "multi_label", versions=1)
    result = quorate.run(asked, evaluate={"personal": True, "thresholds": True, "score": "auc"})
    assert result.personal > result.details.benefit.mean.zero_shot and result.details.scores.auc_error < 0.01
    own = quorate.load(result.folder, client=result.clients[0]["client"])
    assert own.predict_proba(rows[0][0]).shape == (1, len(result.classes))


def test_only_a_sample_of_many_clients_is_compared_and_none_if_it_is_switched_off(rows, monkeypatch):
    monkeypatch.setattr(evaluator, "MOST_COMPARED", 1)
    assert any("1 of 2 owners" in line for line in quorate.run(experiment()).verdicts)
    assert quorate.run(experiment(alone=False)).alone is None


def test_a_result_keeps_to_its_version_when_the_run_goes_on(rows):
    used, file = quorate.run(experiment(personal=True), name="grows"), rows[0][0]
    unused, before = quorate.load("grows"), used.predict_proba(file)
    longer = quorate.run(experiment(personal=True), name="grows", rounds={"versions": 2})
    assert longer.personal is not None and quorate.load("grows", client="flat").predict(file)
    assert unused.details.version == unused.history[-1]["version"] == 1 and (used.predict_proba(file) == before).all()
    for use in (lambda: unused.predict(file), lambda: used.export("no"), used.report, lambda: used.best):
        with pytest.raises(ConfigError, match="version 1 of grows"):
            use()


def test_check_warns_of_a_class_that_is_tested_but_never_trained(rows):
    unlabelled = [(path, "bird" if part == "test" else label, owner, part) for path, label, owner, part in rows]
    with Path("unlabelled.csv").open("w", newline="") as file:
        csv.writer(file).writerows([("path", "label", "client", "split"), *unlabelled])
    found = quorate.check(experiment() | {"data": {"name": "csv", "params": {"file": "unlabelled.csv"}}})
    assert any("never trained on here: 'bird'" in warning for warning in found.warnings)
