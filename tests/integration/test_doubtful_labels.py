"""The reader stops at labels that may not be meant, and names both readings. `test_sheets.py` has hidden rows."""

from pathlib import Path
from unittest.mock import Mock

import pytest

import quorate
from quorate import DataError
from quorate.data.reading.unsure import Unsure
from quorate.discovery.options import Question
from tests.support.layouts import answered, few_pictures, found, photos, table
from tests.support.reading import read_data, read_table

__all__ = ["few_pictures"]

PETS = ("cat", "dog")
NUMBERS = range(20)
ODD = (3, 4)


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    photos("data/{i}.png", i=NUMBERS)


def with_column(title, usual, odd):
    rows = (f"{i}.png,{PETS[i % 2]},{odd if i in ODD else usual}" for i in NUMBERS)
    table("data/labels.csv", f"path,label,{title}", *rows)


def numbers(images):
    return {int(path.stem) for path in images.paths}


@pytest.mark.parametrize(
    ("title", "usual", "odd"),
    [
        ("status", "accepted", "Rejected"),
        ("review", "", "discard"),
        ("was_cancelled", "False", "True"),
        ("isDeleted", "0", "1"),
        ("exclude", "", "x"),
        ("Confidence", "0.97", "0.00"),
        ("label present", "yes", "no"),
        ("verified", "true", "false"),
        ("assertion", "present", "absent"),
        ("negated", "0", "1"),
        ("deleted_at", "", "2024-01-02"),
        ("approved_by_expert", "yes", "no"),
        ("keep", "x", ""),
    ],
)
def test_a_column_that_could_cancel_a_label_is_asked_about(title, usual, odd):
    with_column(title, usual, odd)
    with pytest.raises(Question, match=f"row 5: {title} is '{odd}'.*--drop.*--keep"):
        found("data")
    assert numbers(answered("data").images) == {*NUMBERS} - {*ODD}
    assert numbers(answered("data", answer=1).images) == {*NUMBERS}
    with pytest.raises(Unsure, match=r"drop: .*keep: "):
        read_table("data/labels.csv")


@pytest.mark.parametrize(
    ("title", "usual", "odd"),
    [
        ("smoking_status", "yes", "no"),
        ("hair_removed", "no", "yes"),
        ("result", "positive", "negative"),
        ("checked", "yes", ""),
        ("note", "", "we rejected a blur"),
    ],
)
def test_other_columns_raise_no_doubt(title, usual, odd):
    with_column(title, usual, odd)
    assert numbers(found("data").images) == {*NUMBERS}


def test_an_answer_of_label_settles_what_was_pending():
    with_column("status,selection", "done,", "pending,random")
    assert numbers(read_table("data/labels.csv")) == {*NUMBERS}


def test_the_role_skip_settles_only_its_values():
    with_column("status", "done", "rejected")
    assert len(found("data", "--role", "skip=status=rejected").images) == 18
    Path("data/labels.csv").write_text(Path("data/labels.csv").read_text().replace("done", "skipped", 1))
    with pytest.raises(Question, match="status is 'skipped'"):
        found("data", "--role", "skip=status=rejected")


def test_a_dropped_row_leaves_the_other_labels_of_its_image():
    rows = [f"{i}.png,{pet},{int(pet == PETS[i % 2] or i in ODD)}" for i in NUMBERS for pet in PETS]
    table("data/labels.csv", "path,finding,result", *rows)
    images = answered("data", "--column", "labels=finding").images
    assert sorted(int(path.stem) for path, own in zip(images.paths, images.texts, strict=True) if own[1:]) == [*ODD]
    assert len(images) == 20


@pytest.mark.parametrize("words", [[], ["--role", "class=label"]])
def test_appended_corrections_are_not_taken_for_further_labels(words, monkeypatch):
    table("data/labels.csv", "path,label", *(f"{i}.png,{PETS[i % 2]}" for i in NUMBERS), "0.png,dog", "1.png,cat")
    assert answered("data", *words).images.objective == "multi_label"
    monkeypatch.setattr("quorate.cli.choosing.is_terminal", lambda: True)
    monkeypatch.setattr("click.prompt", Mock(side_effect=[1]))
    assert found("data", *words).images.objective == "multi_label"


def test_a_column_of_classes_and_columns_of_marks_must_agree():
    rows = (f"{i}.png,{PETS[i % 2 - (i in ODD)]},{1 - i % 2},{i % 2}" for i in NUMBERS)
    table("data/labels.csv", "path,label,cat,dog", *rows)
    assert [answered("data", answer=own).labels()[Path("data/4.png").absolute()] for own in (1, 0)] == [*PETS]


def test_the_central_test_set_must_not_contradict_itself():
    with_column("note", "", "")
    photos("held/{i}.png", i=NUMBERS)
    table("held/t.csv", "path,label,choice", *(f"{i}.png,{PETS[i % 2]},{PETS[i % 2 - 1]}" for i in NUMBERS))
    with pytest.raises(DataError, match="'label' and 'choice'"):
        found("data", "--test", "held/t.csv")


def test_a_site_stops_at_a_doubt_that_arises_after_init():
    with_column("status", "done", "done")
    params = found("data").params
    with_column("status", "done", "rejected")
    with pytest.raises(Unsure, match="status=rejected"):
        read_data("csv", **params)


@pytest.mark.parametrize("name", ["NA", "None", "?", "unknown", "Unsorted", "skip", "n/a", "TODO", "not sure", "-"])
def test_a_class_that_looks_like_no_label_is_asked_about(name):
    table("data/labels.csv", "path,label", *(f"{i}.png,{name if i in ODD else PETS[i % 2]}" for i in NUMBERS))
    assert answered("data").images.classes == PETS
    assert set(answered("data", answer=1).images.classes) == {*PETS, name}
    assert found("data", "--rename", f"{name}=bird").images.classes == ("bird", *PETS)
    assert found("data", "--role", f"skip=label={name}").images.classes == PETS


@pytest.mark.parametrize(("others", "is_asked"), [("01", True), ("11", False)])
def test_minus_one_is_a_gap_beside_zero(others, is_asked):
    table("data/labels.csv", "path,label", *(f"{i}.png,{-1 if i < 6 else others[i % 2]}" for i in NUMBERS))
    assert len((answered if is_asked else found)("data").images) == (14 if is_asked else 20)


def test_python_asks_with_its_own_arguments():
    with_column("status", "done", "rejected")
    with pytest.raises(Question, match=r"drop=\[?'status=rejected'"):
        quorate.init("data")
    assert quorate.init("data", drop="status=rejected")["data"]["params"]["drop"] == ["status=rejected"]


def test_a_quiet_train_asks_too(monkeypatch):
    items = [(f"data/{i}.png", "unknown" if i in ODD else PETS[i % 2]) for i in NUMBERS]
    owners = {"north": items[:10], "south": items[10:]}
    with pytest.raises(Question, match=r"'unknown'.*drop=.*keep="):
        quorate.train(owners, backbone="tiny", verbose=False)
    monkeypatch.setattr("quorate.api.training.run", lambda experiment, **_: experiment["data"]["params"])
    params = quorate.train(owners, backbone="tiny", verbose=False, drop="unknown")
    assert read_data("csv", **params).classes == PETS


def test_two_tables_that_disagree_are_asked_about():
    for name, odd in (("labels", ()), ("labels_v2", ODD)):
        table(f"data/{name}.csv", "path,label", *(f"{i}.png,{PETS[i % 2 - (i in odd)]}" for i in NUMBERS))
    chosen = [answered("data", answer=answer).labels()[Path("data/4.png").absolute()] for answer in (0, 1)]
    assert sorted(chosen) == [*PETS]


def test_folders_do_not_overrule_a_table_that_labels_only_some_images():
    photos("cards/{card}/{i}.png", card=["monday", "tuesday"], i=NUMBERS)
    table("cards/labels.csv", "path,species", *(f"monday/{i}.png,{PETS[i % 2]}" for i in NUMBERS))
    assert answered("cards").images.classes == ("monday", "tuesday")
    assert answered("cards", answer=1).images.classes == PETS


def test_a_models_answers_are_no_labels_unless_the_user_says_so():
    table("data/out.csv", "path,predicted class", *(f"{i}.png,{PETS[i % 2]}" for i in NUMBERS))
    with pytest.raises(Question, match="answers of a model"):
        found("data")
    assert answered("data").images.classes == PETS


def test_names_that_differ_in_case_are_merged_or_told_apart_on_request():
    table("data/labels.csv", "path,label", *(f"{i}.png,{'AaBb'[i % 4]}" for i in NUMBERS))
    assert answered("data").images.class_counts().tolist() == [10, 10]
    assert answered("data", answer=1).images.class_counts().tolist() == [5] * 4
