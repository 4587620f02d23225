"""Results of `evaluate` that are attached to a run lead its document, if they rest on unseen images."""

import json
import re
import shlex
import shutil
from pathlib import Path

import pytest

import quorate
from quorate import ConfigError
from quorate.reports.attachments import attached_to
from tests.support.site_federation import command
from tests.support.toys import paint

RUN = Path("runs/r")


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    """A run, and the folder `later` with other images."""
    root = tmp_path_factory.mktemp("document")
    paint(root / "images", per_class=12)
    for file in sorted((root / "images").glob("*/*/*.png")):
        if int(file.stem) >= 8:
            target = root / "later" / file.parent.name / f"{file.parent.parent.name}-{file.name}"
            target.parent.mkdir(parents=True, exist_ok=True)
            file.rename(target)
    data = {"name": "folder", "params": {"root": "images", "layout": ["{owner}/{class}/*"]}}
    rounds = {"versions": 1, "in_flight": 3, "quorum": 3, "floor": 2}
    asked = {"name": "r", "data": data, "model": {"backbone": {"name": "tiny"}}, "method": "logistic", "rounds": rounds}
    (root / "r.yaml").write_text(json.dumps(asked))
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(root)
        assert command("run", "r.yaml").exit_code == 0
    return root


@pytest.fixture(autouse=True)
def in_a_copy(trained, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(trained, tmp_path / "copy"))


def evaluated(*words):
    done = command("evaluate", *words)
    assert done.exit_code == 0, done.output
    return done


def reported(*words):
    return " ".join(command("report", "r", *words).stdout.split())


def leads(text):
    """Whether the first score is that of the images in `later`."""
    return re.search(r"on (\d+) test images", text)[1] == str(len(list(Path("later").glob("*/*"))))


def test_an_attached_result_is_stored_whole_and_leads_text_page_notebook_and_card():
    own = str(quorate.load("r").headline)
    assert not leads(reported())
    evaluated("r", "later", "--attach")
    printed = json.loads(evaluated("r", "later", "--attach", "--json").stdout)
    (stored,) = attached_to(RUN).results
    assert stored.evaluation.model_dump(mode="json") == printed
    result = quorate.load("r")
    page, card = result.report().read_text(), (result.export("out") / "README.md").read_text()
    for text in (reported(), reported("-v"), page, result._repr_html_(), card):
        assert leads(text) and text.index(str(stored.evaluation.headline)) < text.index(own)
        assert "flat-" not in text, "the names of the files stay in the folder of the run"


def test_export_and_serve_state_the_attached_score_and_the_card_states_it_once():
    evaluated("r", "later", "--attach")
    (stored,) = attached_to(RUN).results
    score = str(stored.evaluation.headline)
    assert score in " ".join(command("export", "r", "--to", "out").stdout.split())
    assert all(score in quorate.load(model).description for model in ("r", "out"))  # which `serve` prints
    assert Path("out/README.md").read_text().count(score) == 1


def test_python_attaches_too():
    quorate.evaluate(quorate.load("r"), "later", attach=True)
    assert leads(reported())


def test_a_result_on_seen_images_is_listed_and_never_leads():
    before = reported()
    evaluated("r", "images", "--attach", "--unseen")
    assert reported() == before and "has seen them" in reported("-v")


def test_of_partly_seen_images_only_the_others_count():
    shutil.copytree("later", "mixed")
    shutil.copytree("images/flat", "mixed", dirs_exist_ok=True)
    evaluated("r", "mixed", "--attach")
    assert leads(reported())


def test_where_the_training_images_are_unknown_only_the_user_can_let_a_result_lead():
    (RUN / "split.json").unlink()
    assert "--unseen" in evaluated("r", "later", "--attach").stderr
    assert not leads(reported()) and "may have seen them" in reported("-v")
    assert "may have learned" in " ".join(evaluated("r", "later").stdout.split())
    vouched = " ".join(evaluated("r", "later", "--attach", "--unseen").stdout.split())
    assert "user states" in vouched and "may have" not in vouched
    assert leads(reported()) and "could not check" in reported() and "the images of 'later'" in reported("-v")


def test_a_result_does_not_lead_for_another_model():
    evaluated("r", "later", "--attach")
    report = json.loads((RUN / "report.json").read_text())
    (RUN / "report.json").write_text(json.dumps(report | {"adapter_sha256": "0" * 64}))
    assert not leads(reported()) and "another model" in reported("-v")


def test_a_model_outside_its_run_takes_no_attachment():
    shutil.copy(RUN / "adapter.safetensors", "copy.safetensors")
    with pytest.raises(ConfigError, match="not from a run's folder"):
        quorate.evaluate("copy.safetensors", "later", attach=True)
    assert not attached_to(RUN).results


@pytest.mark.parametrize("content", ['{"model": ', "[]"])
def test_a_damaged_attachment_is_named_and_stops_nothing(content):
    evaluated("r", "later", "--attach")
    (file,) = (RUN / "evaluations").iterdir()
    file.write_text(content)
    evaluated("r", shutil.copytree(Path("later"), Path("again")).name, "--attach")
    result = quorate.load("r")
    for text in (reported(), result.report().read_text()):
        assert file.name in text and leads(text)
    assert leads((result.export("out") / "README.md").read_text())


def test_evaluate_never_advises_to_train_on_the_images_that_it_has_scored():
    first, second, *_ = sorted(Path("later").iterdir())
    wrong = next(first.iterdir())
    wrong.rename(second / f"wrong-{wrong.name}")
    reading = ["--exclude", "*_mask.png", "--match", "path"]
    said = evaluated("r", "later", *reading, "--html", "page.html").stdout
    (adapt,) = (shlex.split(line) for line in said.replace("\\\n", "").splitlines() if "quorate adapt" in line)
    assert "later" not in adapt and shlex.join(reading) in shlex.join(adapt)
    assert "adapt MODEL IMAGES" not in Path("page.html").read_text()
