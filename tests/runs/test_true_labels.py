"""`evaluate`, `review` and `adapt` say where their labels came from, and ask if that is not clear."""

import re
import shlex
from contextlib import nullcontext
from itertools import dropwhile
from pathlib import Path

import numpy as np
import pytest

import quorate
from quorate import DataError
from tests.support.api_experiments import TOY
from tests.support.site_federation import command
from tests.support.toys import COLOURS, paint

OTHER = {"amber": "blue", "blue": "green", "green": "amber"}


def write(name, header, rows):
    Path(name).write_text("".join(f"{line}\n" for line in [header, *(",".join(map(str, row)) for row in rows)]))
    return name


def train(name, data, **more):
    rounds = {"versions": 1, "in_flight": 1, "quorum": 1, "floor": 1}
    experiment = {"name": name, "data": data, "model": TOY, "method": "logistic", "rounds": rounds}
    return quorate.run(experiment | more, verbose=False)


@pytest.fixture(scope="module")
def models(tmp_path_factory):
    """A model with one label, and one with several."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(home := tmp_path_factory.mktemp("labels"))
        root = paint(home / "old", domains=("flat",))
        table = write("old.csv", "path,labels", [(path, path.parent.name) for path in root.rglob("*.png")])
        data = {"name": "csv", "params": {"file": home / table}}
        several = train("several", data, objective="multi_label", method="fedavg")
        yield train("one", {"params": {"root": root}}), several


@pytest.fixture
def images(models, tmp_path, monkeypatch):
    """The paths of 30 images in class folders under `new`, with their classes."""
    monkeypatch.chdir(tmp_path)
    (paint(tmp_path / "drawn", domains=("flat", "noisy"), per_class=10) / "noisy").rename("new")
    return {path: path.parent.name for path in sorted(Path("new").rglob("*.png"))}


def about_the_labels(found):
    """The notes after those on the model."""
    return tuple(dropwhile(lambda note: not note.startswith("classes from"), found.notes))


def refusal(*words):
    error = command(*map(str, words)).exception
    assert isinstance(error, DataError) and error.exit_code == 2, error
    return str(error)


def refusals(model, source):
    """What the three commands say, which is the same."""
    model = (model.folder, source, "--plugin", TOY)
    words = [("evaluate", *model), ("adapt", *model, "--to", "adapted"), ("review", source, "--backbone", TOY)]
    (said,) = {refusal(*own) for own in words}
    return said


@pytest.mark.parametrize(
    ("header", "truth"),
    [
        ("image,class,probability,truth", "truth"),
        ("file,predicted_label,score,actual", "actual"),
        ("path,label,score,ground_truth", "ground_truth"),
    ],
)
def test_the_answers_of_a_model_are_not_taken_for_the_truth(models, images, header, truth):
    answers = zip(images, models[0].predict(list(images)), strict=True)
    rows = [(path, name, 0.9, OTHER[name] if i % 5 == 0 else name) for i, (path, name) in enumerate(answers)]
    assert f"--column label={truth}" in refusals(models[0], write("checked.csv", header, rows))
    with pytest.raises(DataError, match=re.escape(f"columns={{'label': '{truth}'}}")):
        quorate.evaluate(models[0], "checked.csv")
    found = quorate.evaluate(models[0], "checked.csv", columns={"label": truth})
    assert found.accuracy == 24 / 30 and f"from the column '{truth}' of checked.csv" in " ".join(found.notes)


def test_the_table_of_predict_does_not_replace_class_folders(models, images):
    done = command("predict", str(models[0].folder), str(Path("new").absolute()), "--csv", "--plugin", TOY)
    Path("new/answers.csv").write_text(done.stdout.replace(",amber,", ",blue,", 2), encoding="utf-8")
    said = refusals(models[0], "new")
    assert "seems to hold the answers of a model" in said and "--exclude answers.csv" in said
    found = quorate.evaluate(models[0], "new", exclude="answers.csv")
    assert about_the_labels(found)[:4] == (
        "classes from the paths: amber (10), blue (10), green (10)",
        "no owners are named",
        "no groups: each image counts as independent",
        "tables that were not used: new/answers.csv",
    )


def test_a_table_that_contradicts_the_folders_is_asked_about(models, images):
    rows = [(path.relative_to("new"), OTHER[name] if i < 3 else name) for i, (path, name) in enumerate(images.items())]
    write("new/labels.csv", "path,label", rows)
    with pytest.raises(DataError, match=r"labels\.csv and the folders disagree on 3 images.*layout="):
        quorate.evaluate(models[0], "new")
    notes = about_the_labels(quorate.evaluate(models[0], "new", columns={"label": "label"}))
    assert notes[0].startswith("classes from the column 'label' of new/labels.csv")
    write("new/old.csv", "path,label", [(path, OTHER[name]) for path, name in rows])
    with pytest.raises(DataError, match=r"labels\.csv and old\.csv disagree.*exclude="):
        quorate.evaluate(models[0], "new", columns={"label": "label"})


@pytest.mark.parametrize("header", ["path,label,pathologist", "path,true_label,actual"])
def test_a_second_column_of_classes_is_asked_about(models, images, header):
    answers = zip(images, models[0].predict(list(images)), strict=True)
    table = write("two.csv", header, [(path, name, OTHER[name]) for path, name in answers])
    _, first, second = header.split(",")
    with pytest.raises(DataError, match=f"'{first}' and '{second}'"):
        quorate.evaluate(models[0], table)
    assert [quorate.evaluate(models[0], table, columns={"label": own}).accuracy for own in (first, second)] == [1, 0]


def test_columns_that_cannot_be_the_truth_need_no_question(models, images):
    rows = [(path, int(name == "blue"), i % 2, i % 2, f"p{i // 3}") for i, (path, name) in enumerate(images.items())]
    table = write("new.csv", "path,label,smoker,prediction,patient", rows)
    notes = quorate.evaluate(models[0], table, rename={"0": "amber", "1": "blue"}).notes
    assert {"10 groups from the column 'patient'", "columns that were not used: smoker, prediction"} <= set(notes)


def test_where_init_asks_the_others_ask(models, images):
    for i, path in enumerate(images):
        rare = path.parent.with_name("greens") if i > 28 else path.parent
        rare.mkdir(exist_ok=True)
        path.rename(rare / path.name)
    for i in range(5):
        Path(f"new/green/copy{i}.png").write_bytes(Path("new/green/000.png").read_bytes())
    assert "--rename greens=green" in refusal("init", "new")
    assert "--rename greens=green" in refusals(models[0], "new")


@pytest.mark.parametrize(("kept", "columns"), [(("amber", "blue"), {}), (("blue",), {"label": "finding"})])
def test_images_without_a_finding_count_for_a_model_with_several_labels(models, images, kept, columns):
    table = write("new.csv", "path,finding", [(path, name * (name in kept)) for path, name in images.items()])
    found = quorate.evaluate(models[1], table, columns=columns)
    assert found.scores == quorate.evaluate(models[1], table, columns={"labels": "finding"}).scores
    assert found.scores.images == 30 and f"with no finding: {30 - 10 * len(kept)} images" in " ".join(found.notes)


def test_an_empty_cell_is_no_label_for_a_model_with_one(models, images):
    table = write("new.csv", "path,labels", [(path, name * (name != "green")) for path, name in images.items()])
    assert quorate.evaluate(models[0], table).scores.images == 20


@pytest.mark.parametrize("columns", [("amber", "blue"), ("blue",)])
def test_a_label_without_a_column_is_left_out_and_named(models, images, columns):
    truth = np.array([[name == column for column in columns] for name in images.values()])
    rows = [(path, *own) for path, own in zip(images, truth.astype(int), strict=True)]
    found = quorate.evaluate(models[1], write("new.csv", ",".join(["path", *columns]), rows))
    given = models[1].predict_proba(list(images))[:, [models[1].classes.index(name) for name in columns]] > 0.5
    assert tuple(c.name for c in found.scores.classes) == columns
    assert found.accuracy == (given == truth).all(axis=1).mean()
    assert found.notes[-1].endswith("no column for them: " + ", ".join(c for c in COLOURS if c not in columns))


def test_the_result_says_which_figures_include_seen_images(models, images):
    old = sorted(paint(Path("old"), domains=("flat",)).rglob("*.png"))  # the same pixels as in training
    rows = [(path, path.parent.name, "old") for path in old]
    rows += [(path, OTHER[name], "new") for path, name in images.items()]
    table = write("mixed.csv", "path,label,ward", rows)
    printed = command("evaluate", str(models[0].folder), table, "--plugin", TOY, "--by", "ward").stdout
    ending = " ".join(printed[printed.index("Result:") :].split())
    assert "unseen images." in ending and "The table of classes includes the seen images" in ending
    assert "By ward, including the seen images, the weakest row is 'new'" in ending


def test_owners_ids_and_months_are_never_pooled_and_the_next_commands_read_the_same_way(models, images):
    answers = enumerate(zip(images, models[0].predict(list(images)), strict=True))
    rows = [
        (path, OTHER[name] if i % 15 == 6 else name, i % 15, i % 15, f"2024_{i % 15}", ("1", "1.0", "\uff11")[i % 3])
        for i, (path, name) in answers
    ]
    table = write("new.csv", "path,label,ward,ScannerID,month,dose", rows)
    names = ["owner", "ward", "ScannerID", "month", "dose"]
    found = quorate.evaluate(models[0], table, columns={"client": "ward"}, by=names).by
    assert [len(found[name]) for name in names] == [15, 15, 15, 15, 1]
    assert list(found["owner"]) == list(map(str, range(15)))
    words = [str(models[0].folder), table, "--column", "client=ward", "--plugin", TOY]
    printed = command("evaluate", *words, "--by", "owner").stdout
    ending = " ".join(printed[printed.index("Result:") :].split())
    assert "is right on 93.3 %" in ending and "weakest row is '6', with 0.0 %" in ending
    assert "seen images" not in ending
    *_, review, adapt = printed.replace("\\\n", "").splitlines()
    assert review == "  quorate review new.csv --column client=ward"
    others = ["OTHER_IMAGES" if word == table else word for word in words]
    assert sorted(shlex.split(adapt)) == sorted(["quorate", "adapt", *others, "--to", "adapted"])


def test_a_true_column_with_codes_is_asked_about_if_it_disagrees(models, images):
    for wrong in (0, 3):
        rows = [(path, name, (OTHER[name] if i < wrong else name)[0]) for i, (path, name) in enumerate(images.items())]
        with pytest.raises(DataError, match="'truth'") if wrong else nullcontext():
            quorate.evaluate(models[0], write("t.csv", "path,label,truth", rows))


def test_no_finding_counts_like_an_empty_cell(models, images):
    def scored(word):
        rows = [(path, word if name == "blue" else name) for path, name in images.items()]
        return quorate.evaluate(models[1], write("t.csv", "path,findings", rows))

    assert scored("No Finding").scores == scored("").scores
    assert scored("normal|amber").lacking == ("normal",)


def test_a_column_with_other_numbers_is_not_called_missing(models, images):
    rows = [(path, int(name == "amber"), int(name == "blue"), i % 3) for i, (path, name) in enumerate(images.items())]
    notes = quorate.evaluate(models[1], write("t.csv", "path,amber,blue,green", rows)).notes
    assert notes[-1].endswith("not only 0 and 1: green")
