"""Each command that needs no server, with the facts of its outcome and the snapshot of its screen."""

import csv
import re
import shutil
import socketserver
import time
from contextlib import chdir
from pathlib import Path
from unittest import mock

import numpy as np
import pytest
import uvicorn
import yaml
from huggingface_hub import constants
from PIL import Image
from starlette.testclient import TestClient

import quorate
from tests.support.cohorts import CLASSES, OWNERS, WORDS, Cohort, renamed, save
from tests.support.objectives import METHODS
from tests.support.outcomes import TOY, accuracy, answers, images_in, open_sites, train
from tests.support.patients import write_csv
from tests.support.screens import days_later
from tests.support.shell import shell

TRUSTED = f"--plugin {TOY}"
PATIENTS = "--role group=name:1..2"
CALIBRATION = r"(- )?Its probabilities|(\| )?\d\.\d\d [ |]|Recall is the share"
"""The last digit of a probability, a temperature or a histogram's error can depend on the processor."""
QUICK = "--set evaluate.alone=false --set evaluate.every=0"


def below(folder, project):
    return {file: picture for file, picture in project.files.items() if file.is_relative_to(folder)}


def model(name="first"):
    return quorate.load(name, plugins=[TOY])


def rows_of(table):
    with Path(table).open(encoding="utf-8-sig", newline="") as opened:
        return list(csv.DictReader(opened))


def test_the_help_and_the_version(screen):
    assert shell("quorate version").out == f"{quorate.__version__}\n"
    screen("help", shell("quorate --help"))


def test_list_names_every_method_and_explains_one(screen):
    listed = shell("quorate list method")
    assert set(METHODS) <= set(listed.out.split())
    screen("list", listed, shell("quorate list gda"))


def test_init_finds_classes_owners_and_patients(project, screen, snapshot):
    pictures = below("images", project).values()
    assert f"{len(pictures)} images in {len({one.person for one in pictures})} groups" in project.said["init"].words
    screen("init", project.said["init"], shell("quorate init images --fields"))
    snapshot("init-experiment", Path("images.yaml").read_text(encoding="utf-8"))


def test_check_shows_the_whole_experiment(project, screen):
    said = shell("quorate check images.yaml")
    assert yaml.safe_load(said.out)["data"]["params"]["root"] == str(Path("images").absolute())
    screen("check", said)


def test_a_run_with_all_defaults_tests_every_image(project, screen):
    headline = model().headline
    assert headline.images == len(below("images", project))
    assert headline.score.low > 0.5 > headline.zero_shot
    screen("run", project.said["run"])


def test_report_and_watch_repeat_the_result_of_the_run(project, screen, tmp_path):
    assert shell("quorate report first").out == shell("quorate watch first").out == project.said["run"].out
    shell(f"quorate report first --html {tmp_path}/page.html")
    assert f"{100 * model().headline.value:.1f}" in (tmp_path / "page.html").read_text(encoding="utf-8")
    with days_later():
        screen("report", shell("quorate report first --verbose"), figures_in=CALIBRATION)


def test_runs_and_audit_show_what_is_stored(project, screen):
    assert shell("quorate audit first --json").json["counted"] == model().version * len(OWNERS)
    with days_later():
        screen("runs", shell("quorate runs"), shell("quorate audit first"))


def test_evaluate_scores_new_images_and_compares_two_models(own_project, screen):
    line = f"quorate evaluate first new {PATIENTS} {TRUSTED}"
    assert shell(f"{line} --json").json["scores"]["accuracy"] == accuracy(answers(model(), below("new", own_project)))
    screen("evaluate", shell(f"{line} --by owner"), figures_in=CALIBRATION)
    screen("evaluate-against", shell(f"{line} --against first@0"), figures_in=CALIBRATION)


def test_evaluate_warns_of_images_that_the_model_has_learned(project, screen):
    screen("evaluate-seen", shell(f"quorate evaluate first images {TRUSTED}"), figures_in=CALIBRATION)


def test_evaluate_asks_sites(own_project, screen):
    with open_sites("new"):
        said = shell(f"quorate evaluate first --at north --at south {TRUSTED}")
    assert f"all owners {len(below('new', own_project))}" in said.words
    screen("evaluate-at-sites", said)


def test_predict_names_the_class_of_each_image(project, screen):
    files = sorted(below("new/south/mass", project))
    said = shell(f"quorate predict first new/south/mass --top 2 {TRUSTED}")
    lines = [line.split()[:2] for line in said.out.splitlines()]
    assert lines == [[str(file), name] for file, name in zip(files, model().predict(files), strict=True)]
    screen("predict", said, figures_in="new/")


def test_search_finds_the_images_that_are_most_like_an_example(project):
    example, files = next(iter(below("images", project))), list(below("new", project))
    (wanted,), vectors = model().embed_images([example]), model().embed_images(files)
    best = np.argsort(-(vectors @ wanted) / np.linalg.norm(vectors, axis=1))[:3]
    found = shell(f"quorate search first new --like {example} --top 3 {TRUSTED}").out
    assert re.findall(r"p\d+_\d\.png", found) == [files[place].name for place in best]


def test_serve_answers_as_predict_does(project):
    file, served = next(iter(below("new", project))), []

    def ask(server, _):
        with TestClient(server.config.app, base_url="http://localhost") as client:
            served.append(client.post("/predict", content=file.read_bytes()).json())

    with mock.patch.object(uvicorn.Server, "run", ask):
        shell(f"quorate serve first --port 0 {TRUSTED}")
    assert [served[0]["top"][0]["class"]] == model().predict([file])
    assert served[0]["top"][0]["probability"] == pytest.approx(model().predict_proba([file]).max(), abs=1e-5)


@pytest.fixture(scope="module")
def exportable(tmp_path_factory):
    """A run on the bundled CLIP, because an export cannot hold the toy backbone."""
    folder, cohort = tmp_path_factory.mktemp("exportable").resolve(), Cohort(seed=0, signal=60)
    with chdir(folder):
        save(renamed(cohort.patients(each=5, pictures=(1, 2)), WORDS), "images")
        swapped = WORDS | {"cyst": WORDS["mass"], "mass": WORDS["cyst"]}
        files = save(renamed(cohort.patients(each=5, pictures=(1, 1), owners=["east"]), swapped), "new")
        train("bundled", data=images_in("images"), model="tiny")
    return folder, files


def test_an_export_answers_as_its_run_does_and_has_a_card(exportable, screen, text):
    folder, files = exportable
    with chdir(folder):
        screen("export", shell("quorate export bundled --to exported"))
        expected = model("bundled").predict_proba(list(files))
        assert model("exported").predict_proba(list(files)) == pytest.approx(expected, abs=1e-5)
        text("model-card", Path("exported/README.md").read_text(encoding="utf-8"), figures_in=CALIBRATION)


def test_adapt_follows_a_new_owner_who_has_swapped_two_classes(exportable):
    folder, files = exportable
    with chdir(folder):
        shell("quorate adapt bundled new/east --to adapted")
        before, after = (
            sum(picture.label == said for picture, said in answers(model(name), files))
            for name in ("bundled", "adapted")
        )
    assert after > before


def test_review_puts_a_wrong_label_first(own_project, screen):
    file = next(iter(below("images/north/wart", own_project)))
    wrong = file.rename(Path("images/north/cyst", file.name))
    said = shell("quorate review images.yaml")
    assert Path(rows_of("images-review.csv")[0]["path"]).name == wrong.name
    screen("review", said)


def test_label_hands_out_a_batch_and_keeps_its_answers(own_project, screen):
    truth = {file.name: picture.label for file, picture in below("new", own_project).items()}
    Path("archive").mkdir()
    for file in below("new", own_project):
        file.rename(Path("archive", file.name))
    asked = shell(f"quorate label archive --classes {','.join(CLASSES)} {PATIENTS} --backbone {TOY} --next batch.csv")
    batch = [row["path"] for row in rows_of("batch.csv")]
    write_csv("batch.csv", "path,label", [(path, truth[Path(path).name]) for path in batch])
    shell("quorate label archive --answers batch.csv")
    kept = {Path(row["path"]).name: row["label"] for row in rows_of("archive/labels.csv")}
    assert len(kept) == 20
    assert kept.items() <= truth.items()
    screen("label", asked)


def test_compare_trains_each_method_on_the_same_split(own_project, screen):
    said = shell(f"quorate compare images.yaml --method gda --method zero_shot --seeds 0 {QUICK}")
    (gda,), (untrained,) = (Path("runs").glob(f"images-{name}-*") for name in ("gda", "zero_shot"))
    assert model(gda).zero_shot == model(untrained).accuracy < model(gda).accuracy
    screen("compare", said)


def test_the_demo_trains_with_slow_owners(own_project):
    """On few images, because its icons and its backbone take seconds."""
    data = "{params: {root: images}, partition: {name: iid, params: {clients: 8}}}"
    line = f"quorate demo --set 'data={data}' --set model.backbone={TOY} --set rounds.versions=2 {QUICK} --json"
    report = shell(line).json
    assert (report["run"], report["status"], report["version"]) == ("demo", "finished", 2)
    assert report["virtual_seconds"] > 0


def test_finish_ends_an_interrupted_run_with_its_last_version(own_project):
    def interrupt(progress):
        if progress.version == 2:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        quorate.run(
            "images.yaml", name="long", method="fedavg", evaluate={"alone": False}, callback=interrupt, verbose=False
        )
    shell("quorate finish long")
    report = shell("quorate run --resume long --json").json
    assert report["status"] == "finished"
    assert report["version"] in (2, 3)  # of 20; the next round's updates may have arrived


def test_the_service_takes_a_submission_which_can_be_cancelled(own_project, screen):
    """Ctrl-C comes before the service starts the run."""
    said = []

    def meanwhile(_):
        waiting.side_effect = None
        said.append(shell("quorate submit images.yaml --name later"))
        raise KeyboardInterrupt

    with mock.patch.object(time, "sleep", side_effect=meanwhile) as waiting:
        shell("quorate service")
    screen("submit", *said, shell("quorate cancel later"))
    assert said[0].out == "later\n"
    assert {run["run"]: run["status"] for run in shell("quorate runs --json").json}["later"] == "cancelled"


def test_delete_asks_and_then_leaves_nothing_of_the_run(own_project, screen):
    said = shell("quorate delete first", answers="y\n")
    assert [file for file in Path().rglob("*") if "first" in file.parts and file.is_file()] == []
    screen("delete", said)


def test_cache_lists_the_features_and_prunes_old_ones(own_project):
    with days_later():
        assert "\nfeatures " in shell("quorate cache").out
        shell("quorate cache --prune --unused-days 1")
    assert shell("quorate cache").out.endswith(": 0 B\n")


def test_data_draws_images_and_plots_the_owners(own_project):
    shell("quorate data shapes shapes --per-class 1")
    assert len(list(Path("shapes").glob("*/*/*.png"))) == 4 * 12
    written = shell("quorate data icons icons").screen
    assert f"wrote {len(list(Path('icons').rglob('*.png')))} images" in written
    assert "2 owners, 4 classes" in shell("quorate data plot images.yaml --out skew.png").screen
    with Image.open("skew.png") as plot:
        assert plot.format == "PNG"


def test_weights_copies_a_model_from_the_cache_of_the_hub(tmp_path, monkeypatch):
    cached = tmp_path / "hub/models--laion--CLIP-ViT-B-32-laion2B-s34B-b79K"
    for file, content in (("refs/main", "a" * 40), (f"snapshots/{'a' * 40}/open_clip_model.safetensors", "tensors")):
        (cached / file).parent.mkdir(parents=True)
        (cached / file).write_text(content, encoding="utf-8")
    monkeypatch.setattr(constants, "HF_HUB_CACHE", str(tmp_path / "hub"))
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", True)
    shell(f"quorate weights ViT-B-32:laion2b_s34b_b79k --to {tmp_path}/stick")
    shutil.rmtree(tmp_path / "hub")
    assert [file.read_bytes() for file in tmp_path.glob("stick/*/*.safetensors")] == [b"tensors"]


def test_the_key_holder_makes_its_key_and_enrols_a_site(tmp_path):
    with chdir(tmp_path), mock.patch.object(socketserver.BaseServer, "serve_forever", side_effect=KeyboardInterrupt):
        assert shell("quorate key-holder serve --port 0").out.startswith("QUORATE_KEY_HOLDER=http://127.0.0.1:")
        north, south = (yaml.safe_load(shell(f"quorate key-holder enrol {name}").out)["key_holder"] for name in OWNERS)
    assert north["public_key"] == south["public_key"]
    assert north["tokens"]["north"] != south["tokens"]["south"]
