"""A stray cell among labels that are numbers becomes no class unasked, and ordinary classes raise no question."""

from pathlib import Path

import pytest

from quorate.data.reading.doubts import about_strays
from quorate.discovery.decision import decide
from quorate.discovery.options import Option, Question
from quorate.schemas.collected_errors import skipping_errors
from tests.support.layouts import photos, table
from tests.support.product import Choices, read_labelled
from tests.support.reading import read_table

GRADES = {"0": 300, "1": 100, "2": 60}


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(cell):
    photos("data/x{i}.png", i=range(20))
    table("data/labels.csv", "path,label", *(f"x{i}.png,{i % 2 if i else cell}" for i in range(20)))


def classes(**choices):
    return decide(Path("data"), Choices(**choices), Path("cache").absolute()).trial.images.classes


@pytest.mark.parametrize("cell", ["inf", "1 Falsch", "bitte nochmal prüfen"])
def test_init_asks_about_a_stray_cell_and_both_answers_settle_it(cell):
    write(cell)
    with pytest.raises(Question, match=cell) as asked:
        classes(columns={"label": "label"})
    assert [option for option, _ in asked.value.answers] == [Option(drop=(cell,)), Option(keep=(cell,))]
    assert classes(drop=(cell,)) == ("0", "1")
    assert set(classes(keep=(cell,))) == {"0", "1", cell}


def test_renaming_a_stray_cell_settles_it():
    write("1 Falsch")
    assert classes(classes={"1 Falsch": "1"}) == ("0", "1")


def test_a_run_only_warns_and_reads_the_same_at_noise():
    write("inf")
    images = read_table("data/labels.csv")
    assert images.classes == ("0", "1", "inf")
    assert "inf" in images.warnings[0]
    with skipping_errors() as skipped:
        assert (read_table("data/labels.csv").paths, skipped) == (images.paths, [])


def test_a_class_of_the_model_is_no_stray_cell():
    write("other")
    cache = Path("cache").absolute()
    assert "other" in read_labelled(Path("data"), Choices(), cache, ("0", "1", "other")).images.classes
    with pytest.raises(Question, match="other"):
        read_labelled(Path("data"), Choices(), cache, ("0", "1"))


def test_a_folder_is_no_stray_cell():
    photos("data/{c}/x{i}.png", c="01", i=range(10))
    photos("data/other/y{i}.png", i=range(2))
    assert classes() == ("0", "1", "other")


@pytest.mark.parametrize("strays", [{"-Infinity": 20}, {"2 (à vérifier)": 20}, {"O": 1}, {"再确认": 4, "inf": 9}])
def test_strays_are_told_by_their_form_in_any_language(strays):
    (finding,) = about_strays(GRADES | {"4a": 2, "NA": 50} | strays, ())
    assert finding.readings[0][0] == {"drop": tuple(sorted(strays))}


@pytest.mark.parametrize(
    "counts",
    [
        GRADES | {"4a": 2, "5+": 1, "3+4": 1, ">10": 1, "12 mm": 1},
        GRADES | {"ungradable": 9},
        GRADES | {"3 or more": 9},
        GRADES | {"inf": 80},
        dict.fromkeys([*"23456789JQKA", "10"], 2),
        {"1 Euro": 50, "2 Euro": 50, "50 Cent": 1},
        {"500": 40, "911": 40, "Golf": 30, "Polo": 2},
        {"11": 40, "12": 40, "12 Pro": 30, "12 mini": 5},
        {"T1": 40, "T2": 40, "TX": 1},
        {"747": 40, "glider": 2},
        {"nevus": 90, "melanoma": 30, "basal cell carcinoma": 1},
    ],
    ids=lambda counts: list(counts)[-1],
)
def test_ordinary_classes_are_no_strays(counts):
    assert not list(about_strays(counts, ()))


def test_several_rare_letters_beside_digits_are_classes():
    assert not list(about_strays(dict.fromkeys("0123456789", 12) | dict.fromkeys("ABCD", 2), ()))
