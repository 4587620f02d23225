"""Every way to use a model with several labels gives the same labels, and unknown labels stay unknown."""

import csv
import json
import re
import runpy
import sys
from itertools import compress
from pathlib import Path

import numpy as np
import pytest
from PIL import Image
from sklearn import metrics

import quorate
from quorate import ConfigError
from quorate.data.label_matrix import label_matrix
from quorate.learning.inference import onnx_model
from quorate.use import open_model
from quorate.use.review import suspects
from tests.support.mini_clip import save_with_inner_blocks
from tests.support.product import Choices, read_labelled
from tests.support.serving import served
from tests.support.site_federation import command

LABELS = ("blue", "green", "red", "stripes")
DRAW = np.random.default_rng(0)
TRUTH = (DRAW.random((300, 4)) < [0.4, 0.25, 0.1, 0.1]).astype(int)
CELLS = np.where(DRAW.random(TRUTH.shape) < [0, 0.3, 0.3, 0], -1, TRUTH)
FILES = [f"images/{number:03}.png" for number in range(300)]
OLD, NEW = slice(240), slice(240, None)


def table(name, cells, files, labels=LABELS):
    rows = [[file, "ab"[n % 2], *own] for n, (file, own) in enumerate(zip(files, cells.tolist(), strict=True))]
    Path(name).write_text("\n".join(",".join(map(str, row)) for row in [["path", "client", *labels], *rows]))
    return name


@pytest.fixture(scope="module", autouse=True)
def model(tmp_path_factory):
    """A run of `logistic` with inner blocks, folds and thresholds. A label tints or stripes a noisy picture."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder := tmp_path_factory.mktemp("several"))
        save_with_inner_blocks(folder / "vit")
        Path("images").mkdir()
        random = np.random.default_rng(1)
        for file, own in zip(FILES, TRUTH, strict=True):
            strengths = 40 * own + random.normal(0, 14, 4)
            pixels = 100 + strengths[2::-1] + strengths[3] * (np.arange(32) // 4 % 2)[:, None, None]
            Image.fromarray((pixels + random.normal(0, 8, (32, 32, 3))).clip(0, 255).astype(np.uint8)).save(file)
        table("new.csv", CELLS[NEW], FILES[NEW])
        backbone = {"name": "open_clip", "params": {"weights": str(folder / "vit"), "precision": "fp32"}}
        experiment = {
            "name": "findings",
            "objective": "multi_label",
            "data": {
                "name": "csv",
                "params": {"file": table("old.csv", CELLS[OLD], FILES[OLD]), "label_columns": LABELS},
            },
            "model": {"backbone": backbone, "inner_blocks": True},
            "method": "logistic",
            "use_all_labels": True,
            "rounds": {"versions": 6, "in_flight": 2, "quorum": 2, "floor": 2},
        }
        Path("findings.yaml").write_text(json.dumps(experiment))
        yield quorate.run("findings.yaml", verbose=False)


def printed(*words):
    done = command(*words)
    assert done.exit_code == 0, done.exception
    return done.stdout


def labels_in(lines):
    return [sorted(re.findall(r"(\w+) [\d.]+ % >", line)) for line in lines.splitlines()]


def test_all_ways_to_predict_agree(model, monkeypatch, capsys):
    files, facts = FILES[NEW], model._classifier.facts
    p, labels = model.predict_proba(files), model.predict_labels(files)
    assert facts.inner_blocks and model.details.cross_validated
    assert labels == [list(compress(LABELS, row)) for row in p > facts.thresholds]
    assert labels != [list(compress(LABELS, row)) for row in p > 0.5]

    words = ["predict", "findings", *files]
    with served(model._classifier) as client:
        of_server = [client.post("/predict?top=4", content=Path(file).read_bytes()).json() for file in files]
    alone = json.loads(printed(*words, "--json", "--top", "4", "--per", "{group}.png"))["groups"]
    for answers in (json.loads(printed(*words, "--json", "--top", "4"))["images"], alone, of_server):
        assert [sorted(answer["labels"]) for answer in answers] == labels
        found = [[one["probability"] for one in sorted(a["top"], key=lambda one: one["class"])] for a in answers]
        np.testing.assert_allclose(found, p, atol=1e-3)
    rows = csv.DictReader(printed(*words, "--csv", "--top", "1").splitlines())
    assert [sorted(filter(None, row["labels"].split("|"))) for row in rows] == labels
    assert labels_in(printed(*words, "--top", "1")) == labels

    given = {m.image: list(m.predicted) for m in quorate.evaluate(model, table("all.csv", TRUTH[NEW], files)).mistakes}
    true = [list(compress(LABELS, row)) for row in TRUTH[NEW]]
    assert [given.get(str(Path(file).absolute()), own) for file, own in zip(files, true, strict=True)] == labels

    model.export("exported")
    monkeypatch.setattr(sys, "argv", ["load.py", *files])
    monkeypatch.setattr(sys, "path", list(sys.path))
    capsys.readouterr()
    program = runpy.run_path("exported/load.py")
    assert labels_in(capsys.readouterr().out) == labels
    np.testing.assert_allclose([program["classify"](Path(file)) for file in files], p, atol=1e-3)

    import onnxruntime

    onnx_model.write(model._classifier, Path("model.onnx"))  # an export would convert the model for visitors too
    pixels = np.stack([program["preprocess"](Image.open(file)).numpy() for file in files])
    (found,) = onnxruntime.InferenceSession("model.onnx").run(["probabilities"], {"images": pixels})
    np.testing.assert_allclose(found, p, atol=5e-3)
    assert [list(compress(LABELS, row)) for row in found > program["config"]["thresholds"]] == labels


def test_evaluate_scores_the_known_labels_and_compares_by_the_auc(model):
    found, p = quorate.evaluate(model, "new.csv", by="owner", against="findings@0"), model.predict_proba(FILES[NEW])
    cells, thresholds = CELLS[NEW], model._classifier.facts.thresholds
    aucs = [metrics.roc_auc_score(y[y >= 0], own[y >= 0]) for y, own in zip(cells.T, p.T, strict=True)]
    assert found.scores.mean_auc.value == pytest.approx(np.mean(aucs))
    assert tuple(c.threshold for c in found.scores.classes) == thresholds
    assert found.accuracy == ((cells == (p > thresholds)) | (cells < 0)).all(axis=1).mean()
    assert found.scores.unknown == (cells < 0).sum() == sum(part.unknown for part in found.by["owner"].values())
    assert found.gain.mean_auc.value == pytest.approx(np.mean(aucs) - found.other.scores.mean_auc.value)
    assert found.gain.mean_auc.low > 0 and found.gain.mean_auc_p < 0.05
    text = printed("evaluate", "findings", "new.csv", "--by", "owner", "--against", "findings@0", "--html")
    assert max(map(len, text.splitlines())) <= 80
    for shown in (text[text.index("Result:") :], Path("evaluation.html").read_text(encoding="utf-8")):
        assert f"{100 * np.mean(aucs):.1f}" in shown and f"{100 * found.scores.average_precision.value:.1f}" in shown


def test_an_image_or_a_label_of_which_nothing_is_known_is_left_out(model):
    cells = CELLS[NEW].copy()
    cells[:5], cells[:, 1] = -1, -1
    found = quorate.evaluate(model, table("gaps.csv", cells, FILES[NEW]))
    rest = table("rest.csv", np.delete(cells, 1, axis=1)[5:], FILES[NEW][5:], ("blue", "red", "stripes"))
    assert found.scores == quorate.evaluate(model, rest).scores and found.scores.images == 55
    assert [c.name for c in found.scores.classes] == ["blue", "red", "stripes"] and found.notes[-1].endswith("green")


def test_a_review_suggests_no_unknown_label_and_its_answers_keep_them_unknown():
    Path("reviewed.yaml").write_text(Path("findings.yaml").read_text())
    printed("review", "reviewed.yaml", "--to", "found")
    with open("found.csv", encoding="utf-8-sig", newline="") as file:
        suggested = {row["path"]: row["suggestion"].split("|") for row in csv.DictReader(file)}
    assert not any(LABELS[k] in suggested[FILES[i]] for i, k in np.argwhere(CELLS[OLD] < 0))
    first, second = np.flatnonzero((CELLS[OLD] == [1, -1, -1, 0]).all(axis=1))[:2]
    Path("saved.csv").write_text(f"path,label\n{FILES[first]},\n{FILES[second]},blue\n{FILES[second]},red\n")
    printed("review", "reviewed.yaml", "--to", "found", "--apply", "--saved", "saved.csv", "--set", "rounds.versions=1")
    images, expected = read_labelled(Path("reviewed.yaml"), Choices(), Path("cache")).images, CELLS[OLD].copy()
    expected[first, 0], expected[second, 2] = 0, 1
    assert (label_matrix(images, LABELS)[np.argsort(list(map(str, images.paths)))] == expected).all()


def test_a_review_encodes_as_the_experiment_of_init_does():
    printed("init", "old.csv", "--to", "proposed.yaml")
    written = read_labelled(Path("proposed.yaml"), Choices(), Path("cache")).experiment
    chosen = suspects.model_for(read_labelled(Path("old.csv"), Choices(), Path("cache")))
    assert (chosen.inner_blocks, chosen.fit) == (written.model.inner_blocks, written.model.fit) and chosen.inner_blocks


def test_a_model_without_the_thresholds_of_its_run_says_so():
    words = ("predict", "findings", FILES[0])
    assert "no thresholds" not in command(*words).stderr
    assert "no thresholds" in command(*words, "--variant", "visitors").stderr
    assert "no thresholds" in printed("export", "findings", "--variant", "visitors", "--to", "for-visitors")


@pytest.mark.parametrize(
    ("words", "cure"),
    [("adapt findings new.csv --to own", "start_from"), ("predict findings images --error-rate 0.1", "evaluate")],
)
def test_what_needs_one_class_is_refused_before_the_backbone_is_loaded(words, cure, monkeypatch):
    monkeypatch.setattr(open_model, "classifier", lambda *_: pytest.fail("the backbone was loaded"))
    error = command(*words.split()).exception
    assert isinstance(error, ConfigError) and "several labels" in error.message and cure in error.hint
