"""`quorate evaluate` and `quorate.evaluate`, with toy runs on colours that are hard to tell apart."""

import json
import re
import shutil
from pathlib import Path

import numpy as np
import pytest
import yaml
from PIL import Image
from sklearn import metrics

import quorate
from quorate import ConfigError, DataError
from quorate.orchestrator.storage.run_folder import read_split
from quorate.reports.evaluation_document import heading, sentences
from quorate.reports.html import pictures
from tests.support.api_experiments import TOY
from tests.support.dicom_files import dicom
from tests.support.product import read
from tests.support.site_federation import command
from tests.support.toys import COLOURS

PLUGIN = ("--plugin", TOY)
PLAIN = {"use_all_labels": False, "evaluate": {"personal": False}}
"""Leaves images that the model has not seen, and no note on personal models, whose advice depends on the caller."""


def paint(folder, seed, count=20, classes=COLOURS, noise=70):
    """Images in class folders, of which a model gets about a fifth wrong."""
    random = np.random.default_rng(seed)
    for name, colour in classes.items():
        (folder / name).mkdir(parents=True)
        for i in range(count):
            pixels = np.array(colour) + random.normal(0, noise, 3) + random.normal(0, 30, (8, 8, 3))
            Image.fromarray(pixels.clip(0, 255).astype("u1")).resize((32, 32)).save(folder / name / f"{i}.png")
    return folder


def experiment(name, data, **changes):
    rounds = {"versions": 1, "in_flight": 1, "quorum": 1, "floor": 1}
    asked = {"name": name, "data": data, "model": TOY, "method": "logistic", "rounds": rounds}
    return asked | PLAIN | changes


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    """Has the images `first` and `later`, and the run `first`."""
    folder = tmp_path_factory.mktemp("evaluate")
    paint(folder / "later", 1)
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        quorate.run(experiment("first", {"params": {"root": paint(folder / "first", 0)}}), verbose=False)
    return folder


@pytest.fixture
def model(home, tmp_path, monkeypatch):
    """The result of `first`, in a copy of its folder, which is the current one."""
    shutil.copytree(home, tmp_path / "here")
    monkeypatch.chdir(tmp_path / "here")
    return quorate.load("first", plugins=[TOY])


def files(folder):
    return sorted(Path(folder).absolute().rglob("*.png"))


def said(*words, code=0):
    done = command("evaluate", *words, *PLUGIN)
    assert done.exit_code == code, done.output or done.exception
    return done


def write_table(path, head, rows):
    Path(path).write_text("".join(",".join(map(str, row)) + "\n" for row in [head, *rows]), encoding="utf-8")
    return path


def test_all_images_are_scored_as_scikit_learn_scores_the_predictions(model):
    y, p = [path.parent.name for path in files("later")], model.predict_proba(files("later"))
    taken, found = model.predict(files("later")), quorate.evaluate(model, "later")
    assert found.scores.images == 60 and 0.5 < found.accuracy == metrics.accuracy_score(y, taken) < 1
    assert found.scores.auc.value == pytest.approx(metrics.roc_auc_score(y, p, multi_class="ovr"))
    assert [c.sensitivity.value for c in found.scores.classes] == list(metrics.recall_score(y, taken, average=None))
    wrong = {str(path) for path, name in zip(files("later"), taken, strict=True) if name != path.parent.name}
    assert {mistake.image for mistake in found.mistakes} == wrong
    assert found.seen.images == () and found.unseen is None  # although the files have the names of those in `first`
    assert json.loads(said("first", "later", "--json").stdout) == found.model_dump(mode="json")


def test_a_run_an_export_and_an_adapter_get_the_same_scores(model):
    result = quorate.run(experiment("tiny", {"params": {"root": "first"}}, model="tiny"), verbose=False)
    result.export("exported")
    shutil.copy(result.adapter_file, "lone.safetensors")
    found = [json.loads(said(name, "first", "--json").stdout) for name in ("tiny", "exported", "lone.safetensors")]
    assert len(found[0]["seen"]["images"]) == 48
    assert found[0] == found[1] == found[2]
    shutil.rmtree("runs")
    assert "list of its training images is not here" in " ".join(said("exported", "first").stdout.split())


def test_a_split_an_experiment_and_a_site_file_do_not_hide_images(model):
    paint(Path("split/train"), 2, 6), paint(Path("split/test"), 3, 2)
    data = {"params": {"root": "split"}}
    Path("site.yaml").write_text(yaml.safe_dump({"data": data}))
    owners = data | {"partition": {"name": "iid", "params": {"clients": 2}}}
    Path("next.yaml").write_text(yaml.safe_dump(experiment("next", owners)))
    for source in ("split", "site.yaml", "next.yaml"):
        parts = quorate.evaluate(model, source, by="split").by["split"]
        assert sum(part.images for part in parts.values()) == 24 and parts["test"].images == 6
    assert [part.images for part in quorate.evaluate(model, "next.yaml", by="owner").by["owner"].values()] == [12, 12]


@pytest.mark.parametrize(
    ("places", "source"),
    [(["one/Blue"], "one"), (["one/Blue"], "one/Blue"), (["one/north/blue", "one/south/blue"], "one")],
)
def test_a_folder_may_hold_a_single_class(model, places, source):
    for place in places:
        shutil.copytree("later/blue", place)
    found, expected = quorate.evaluate(model, source), model.predict(files("later/blue")).count("blue") / 20
    blue = found.scores.classes[1]
    assert (blue.images, blue.sensitivity.value, blue.specificity, blue.auc) == (20 * len(places), expected, None, None)
    assert found.scores.groups == 20  # copies count once
    assert heading(found).endswith("40 images (20 if groups and copies count once)" if places[1:] else "20 images")


def test_images_of_a_class_that_the_model_lacks_count_as_wrong(model):
    before = quorate.evaluate(model, "later")
    paint(Path("later"), 5, 15, {"pink": (250, 150, 200)})
    found = quorate.evaluate(model, "later")
    assert found.lacking == ("pink",) and found.accuracy == pytest.approx(before.accuracy * 60 / 75)
    assert found.scores.classes[3].sensitivity.value == 0 and found.mistakes[-1].labels == ("pink",)
    assert "lacks the class pink" in said("first", "later").stdout


def test_trained_images_are_named_also_under_another_name_and_the_rest_is_scored_alone(model):
    tested = {path.parts[-2:] for path, _ in pictures.tested_images(*_split_of(model))}
    learned = [path for path in files("first") if path.parts[-2:] not in tested][::8]
    copies = {Path("later", path.parent.name, f"copy-{path.name}").absolute(): path for path in learned}
    before = quorate.evaluate(model, "later")
    for copy, path in copies.items():
        shutil.copy(path, copy)
    found = quorate.evaluate(model, "later")
    assert set(found.seen.images) == set(map(str, copies)) and found.scores.images == 66
    assert found.unseen.accuracy.value == before.accuracy and found.unseen.images == 60
    printed = " ".join(said("first", "later", "--against", "first@0").stdout.split())
    for subject in ("The model", "It or a later version"):
        assert f"{subject} was trained or validated on 6 of these images" in printed
    assert quorate.evaluate(model, "first").unseen.accuracy.value == pytest.approx(model.accuracy)


def _split_of(model):
    return (
        read(experiment("first", {"params": {"root": "first"}}), None, {}),
        Path("cache"),
        None,
        read_split(model.folder),
    )


def test_new_images_of_a_trained_patient_are_not_unseen(model):
    def table(name, patient):
        rows = [(path, path.parent.name, patient(i)) for i, path in enumerate(files(name))]
        return write_table(f"{name}.csv", ("path", "label", "patient"), rows)

    data = {"name": "csv", "params": {"file": table("first", lambda i: f"P0{i // 2}"), "columns": {"group": "patient"}}}
    grouped = quorate.run(experiment("grouped", data), verbose=False)
    learned = {Path(path).name + Path(path).parent.name for path in quorate.evaluate(grouped, "first.csv").seen.images}
    found = quorate.evaluate(grouped, table("later", lambda i: f"P0{i // 2}" if i < 20 else f"new{i // 2}"))
    expected = {str(path) for path in files("later")[:20] if path.name + path.parent.name in learned}
    assert found.seen.images == () and set(found.seen.same_group) == expected != set()
    assert found.unseen.images == 60 - len(expected) and found.scores.groups == 30


def test_by_takes_any_column_and_cuts_numbers_at_their_quartiles(model):
    paths = files("later")[::-1]
    scanner = {path: ("GE", " ge", "Siemens", "")[i % 4] for i, path in enumerate(paths)}
    rows = [(path.relative_to(Path.cwd()), path.parent.name, scanner[path], 5 + i) for i, path in enumerate(paths)]
    rows[0] = (*rows[0][:3], "n/a")
    table = write_table("later.csv", ("path", "label", "Scanner", "age"), rows)
    found = quorate.evaluate(model, table, by=["scanner", "age"]).by
    sizes = {value: part.images for value, part in found["scanner"].items()}
    assert sizes == {"GE": 30, "Siemens": 15, "(empty)": 15}
    own = [path for path in paths if scanner[path] == "Siemens"]
    expected = metrics.accuracy_score([path.parent.name for path in own], model.predict(own))
    assert found["scanner"]["Siemens"].accuracy.value == expected
    assert list(found["age"]) == ["6 to 20", "21 to 35", "36 to 49", "50 to 64", "n/a"]
    with pytest.raises(ConfigError, match=r"no column 'sex'.*scanner, age, owner"):
        quorate.evaluate(model, table, by="sex")


def test_by_takes_a_dicom_tag_and_intervals_count_its_patients(model):
    for i, path in enumerate(files("later")[::2]):
        tags = {"PatientID": f"p{i // 5}", "PatientSex": "FM"[i < 10], "PatientAge": "018M" if i < 5 else "060Y"}
        (target := Path("scans", path.parent.name, f"{i}.dcm")).parent.mkdir(parents=True, exist_ok=True)
        target.write_bytes(dicom(np.asarray(Image.open(path)), "RGB", **tags))
    found = quorate.evaluate(model, "scans", by=["PatientSex", "PatientAge"])
    assert {value: (s.images, s.groups) for value, s in found.by["PatientSex"].items()} == {"F": (20, 4), "M": (10, 2)}
    assert list(found.by["PatientAge"]) == ["1", "60"]
    assert found.scores.groups == 6 and found.scores.accuracy.high - found.scores.accuracy.low > 0.38  # as for 6 of 6


def test_two_models_are_compared_on_the_same_images(model):
    swapped = {"root": "first", "classes": {"amber": "blue", "blue": "amber"}}
    other = quorate.run(experiment("swapped", {"params": swapped}), verbose=False)
    truth = np.array([path.parent.name for path in files("later")])
    right, others = (np.array(result.predict(files("later"))) == truth for result in (model, other))
    found = quorate.evaluate(model, "later", against=other)
    assert (found.gain.only_model, found.gain.only_other) == ((right & ~others).sum(), (others & ~right).sum())
    assert found.gain.p < 0.001 and found.other.accuracy == others.mean()
    assert "the other model is more accurate" in said("swapped", "later", "--against", "first").stdout
    same = quorate.evaluate(model, "first", against=model)
    assert same.gain.p == same.unseen_gain.p == 1


def test_the_flags_of_a_model_are_counted(model):
    data = {"params": {"root": paint(Path("many"), 2, 200, noise=90)}}
    wary = quorate.run(experiment("wary", data, evaluate={"error_rate": 0.15}), verbose=False)
    Image.new("RGB", (32, 32)).save("later/blue/black.png")
    answers, flags = wary.answers(files("later")), quorate.evaluate(wary, "later").scores.flags
    wrong = [a["class"] != path.parent.name for a, path in zip(answers, files("later"), strict=True) if not a["unsure"]]
    assert flags.unfamiliar.value == np.mean([answer["unfamiliar"] for answer in answers]) > 0
    assert flags.answered.value == len(wrong) / 61 < 1 and flags.error_when_answered.value == np.mean(wrong)
    printed = " ".join(said("wary", "later").stdout.split())
    assert f"It flags {100 * flags.unfamiliar.value:.1f} %" in printed
    assert f"It answers for {100 * len(wrong) / 61:.1f} %" in printed


def test_several_labels_are_scored_as_by_scikit_learn(model):
    def table(name):
        rows = [(path, path.parent.name + "|cold" * (path.parent.name != "amber")) for path in files(name)]
        return write_table(f"{name}.csv", ("path", "labels"), rows)

    data = {"name": "csv", "params": {"file": table("first")}}
    several = quorate.run(experiment("several", data, objective="multi_label", method="fedavg"), verbose=False)
    found, p = quorate.evaluate(several, table("later"), html="page.html"), several.predict_proba(files("later"))
    names = [{path.parent.name, "cold" * (path.parent.name != "amber")} for path in files("later")]
    y = np.array([[name in own for name in several.classes] for own in names])
    assert found.accuracy == metrics.accuracy_score(y, p > 0.5) and found.confusion == ()
    assert [c.auc.value for c in found.scores.classes] == pytest.approx(metrics.roc_auc_score(y, p, average=None))
    with pytest.raises(ConfigError, match="several labels each"):
        quorate.evaluate(model, "later.csv")


def test_a_model_of_captions_chooses_among_the_classes_and_only_it_takes_captions(model):
    rows = [(path, f"something {path.parent.name}") for path in files("first")]
    data = {"name": "csv", "params": {"file": write_table("captions.csv", ("path", "caption"), rows)}}
    texts = quorate.run(experiment("texts", data, objective="captions", method="fedavg"), verbose=False)
    expected = metrics.accuracy_score(
        [p.parent.name for p in files("later")], texts.predict(files("later"), [*COLOURS])
    )
    assert quorate.evaluate(texts, "later").accuracy == expected
    with pytest.raises(DataError, match="have captions"):
        quorate.evaluate(model, "captions.csv")
    assert quorate.evaluate(texts, "captions.csv").images == len(rows)


def test_the_page_has_the_matrix_the_calibration_and_the_worst_mistakes_and_keeps_names_text(model):
    paint(Path("later"), 5, 1, {"<b onclick=x>": (250, 150, 200)})
    printed = said("first", "later", "--by", "owner", "--html").stdout
    page, found = Path("evaluation.html").read_text(encoding="utf-8"), quorate.evaluate(model, "later")
    assert 'aria-label="confusion matrix"' in page and 'aria-label="reliability diagram"' in page
    assert re.findall(r'<small title="([^"]+)"', page)[:-1] == [m.image for m in found.mistakes[:-1]]
    assert page.count("data:image/jpeg") == len(found.mistakes) > 3
    assert [m.probability for m in found.mistakes[:-1]] == sorted(m.probability for m in found.mistakes[:-1])[::-1]
    assert "<b onclick" not in page and "&lt;b onclick" in page and max(map(len, printed.splitlines())) <= 80


def test_the_pictures_of_a_report_begin_with_the_surest_mistakes(model):
    paint(Path("easy"), 7, 60, noise=5)
    Path("easy/amber/7.png").rename("easy/blue/misplaced.png")  # a random sample of 16 would hardly show it
    shown = pictures.classified(pictures.of_folder(Path("easy"), model.classes), model._classifier)
    assert [picture.is_right for picture in shown] == [False] + 15 * [True]
    assert (shown[0].label, shown[0].predicted) == ("blue", "amber")


def test_a_truncated_image_is_named_and_left_out(model):
    path = Path("later/blue/3.png")
    path.write_bytes(path.read_bytes()[:200])
    done = said("first", "later", code=1)
    assert "on 59 images" in done.stdout and "3.png" in done.stderr and "leave out 1 unreadable file" in done.stderr


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["first"], "name either the IMAGES"),
        (["first", "later", "--at", "north"], "name either the IMAGES"),
        (["first", "--at", "north", "--by", "sex"], "--by does not go with --at"),
        (["first", "later", "--set", "seed=1"], "--set needs --at"),
        (["first", "later", "--against-variant", "visitors"], "need --against"),
        (["first", "later", "--html", "nowhere/page.html"], "cannot write"),
        (["first", "later", "--layout", "*/{class}.png"], "knows none of the classes"),
        (["first", "nowhere"], "nowhere"),
        (["nothing", "later"], "nothing"),
    ],
)
def test_a_mistake_gets_its_cause(model, words, message):
    error = command("evaluate", *words, *PLUGIN).exception
    assert isinstance(error, ConfigError | DataError) and message in str(error)


def test_the_patients_that_init_finds_in_file_names_count_once_and_are_recognised(model):
    for folder in ("first", "later"):
        for i, path in enumerate(files(folder)):
            path.rename(path.with_name(f"patient{i // 2}_{i % 2}.png"))
    data = quorate.init("first", verbose=False)["data"] | {"partition": None}
    found = quorate.evaluate(quorate.run(experiment("named", data), verbose=False), "later")
    assert found.scores.groups == 30 and found.seen.images == ()
    assert len(found.seen.same_group) == 48 and found.unseen.images == 12
    assert quorate.evaluate(model, "later/blue").scores.groups == 10


@pytest.mark.parametrize("classes", [["blue"], [*COLOURS]])
def test_images_without_a_label_are_named_and_are_no_mistakes(model, classes):
    for name in classes:
        shutil.copytree(f"later/{name}", f"some/{name}")
    shutil.copytree("first/amber", "some/unlabelled")
    found = quorate.evaluate(model, "some")
    assert found.scores.images == 20 * len(classes) and found.lacking == ()
    assert any(note.startswith("left out (no label): 20") for note in found.notes)


@pytest.mark.parametrize(
    "places",
    [
        lambda i: [f"fold{i % 5}"],
        lambda i: [f"fold{k}/{'test' if i % 5 == k else 'train'}" for k in range(5)],
        lambda i: [f"fold{k}" for k in range(5) if i % 5 != k],
    ],
    ids=["parts", "each has all", "each lacks a part"],
)
def test_folds_are_scored_whole(model, places):
    for i, path in enumerate(files("later")):
        for place in places(i):
            (folder := Path("folds", place, path.parent.name)).mkdir(parents=True, exist_ok=True)
            shutil.copy(path, folder)
    found = quorate.evaluate(model, "folds")
    assert found.scores.groups == 60 and found.accuracy == pytest.approx(quorate.evaluate(model, "later").accuracy)
    assert found.scores.images == 60 or any("hold the same files" in note for note in found.notes)


def test_the_name_of_a_folder_does_not_overrule_a_table_and_classes_can_be_renamed(model):
    paint(Path("blue/images"), 4, 10, {"scans": COLOURS["blue"]})
    rows = [(path.relative_to(Path("blue").absolute()), i % 2) for i, path in enumerate(files("blue"))]
    write_table("blue/labels.csv", ("path", "label"), rows)
    with pytest.raises(ConfigError, match="knows none of the classes"):
        quorate.evaluate(model, "blue")
    found = quorate.evaluate(model, "blue", rename={"0": "amber", "1": "blue"})
    assert [c.images for c in found.scores.classes] == [5, 5, 0]
    printed = said("first", "blue", "--rename", "0=amber", "--rename", "1=blue", "--json").stdout
    assert quorate.Evaluation.model_validate_json(printed) == found


def test_a_table_with_semicolons_may_have_decimal_commas(model):
    doses = [f"{(i + 1) / 8:g}".replace(".", ",") for i in range(60)]
    rows = [f"{p.relative_to(Path.cwd())};{p.parent.name};{d}\n" for p, d in zip(files("later"), doses, strict=True)]
    Path("later.csv").write_text("path;label;dose\n" + "".join(rows))
    found = quorate.evaluate(model, "later.csv", by="dose").by["dose"]
    assert list(found) == ["0,125 to 1,875", "2 to 3,75", "3,875 to 5,625", "5,75 to 7,5"]


def test_a_gap_that_rounds_to_zero_has_no_direction(model):
    found = quorate.evaluate(model, "later")
    for gap, words in ((-0.0004, "are neither too high nor too low"), (-0.02, "are 2.0 points too low")):
        changed = found.model_copy(update={"calibration": found.calibration.model_copy(update={"gap": gap})})
        assert words in " ".join(sentences(changed))
