"""`quorate label --test`: the page, the table and Python ask for random images, and every run tests on them."""

import re
from collections import Counter
from pathlib import Path

import pytest

import quorate
from quorate import ConfigError, DataError
from tests.support.chosen_images import batches, labelled
from tests.support.labelling import CLASSES, answer, draw, names, opened, rows_of, save, truth
from tests.support.site_federation import command

ARCHIVE = Path("archive")
TABLE = ARCHIVE / "labels.csv"
BATCH = Path("batch.csv")
BY_PATIENT = "patient{patient}_{kind}{number}.png"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def said(line):
    done = command(*line.split())
    assert done.exit_code == 0, done.output or done.exception
    return " ".join(done.output.split())


def with_selection(word):
    return {row["path"] for row in rows_of(TABLE) if row["selection"] == word}


def begun(pattern="{kind}{number}.png"):
    """Give 30 of 120 images a label, and return those that the model chose."""
    with opened(draw(ARCHIVE, *names(120, pattern))) as session:
        answer(session, 30)
    return with_selection("active")


def images_tested(run):
    return quorate.load(run).details.headline.images


def test_a_sitting_asks_for_so_many_images_goes_on_after_a_break_and_then_ends():
    chosen = begun()
    with opened(ARCHIVE, test=25) as session:
        asked = {session.path(image).name for image in session.batch().images}
        (cost,) = session.cost_of_test()
        answer(session, 10)
    with opened(ARCHIVE, test=25) as session:
        assert len(answer(session, 100)) == 15
        session.undo()
        assert len(answer(session, 100)) == 1
    moved = with_selection("test") - asked
    assert len(asked) == 25 and asked <= with_selection("test")
    assert moved <= chosen and re.search(rf"\b{len(moved)} labelled", cost)


def test_the_model_asks_for_no_further_image_of_a_patient_of_the_test():
    begun(BY_PATIENT)
    with opened(ARCHIVE, test=8) as session:
        answer(session, 8)
    with opened(ARCHIVE) as session:
        later = [session.path(image).name for image in answer(session, 40)]
    patients = {name.split("_")[0] for name in with_selection("test")}
    assert len(later) == 40 and patients.isdisjoint(name.split("_")[0] for name in later)


def test_an_abandoned_batch_for_the_test_does_not_claim_what_the_model_chooses_later():
    begun()
    with opened(ARCHIVE, test=30) as session:
        session.batch()
    images = quorate.next_images(ARCHIVE, count=40)
    quorate.next_images(ARCHIVE, answers={path: truth(path) for path in images})
    assert not with_selection("test")


@pytest.mark.parametrize("setting", ["use_all_labels=true", "secure_aggregation=true", "use_all_labels=false"], ids=str)
def test_a_run_tests_as_many_labels_as_the_command_has_said(setting):
    begun()
    handed_out = said("label archive --test 20 --next batch.csv")
    assert [*rows_of(BATCH)[0]] == ["path", "label"] and len(rows_of(BATCH)) == 20
    save(BATCH, [row | {"label": truth(row["path"])} for row in rows_of(BATCH)])
    taken = said(handed_out.rpartition("then quorate ")[2])
    drawn, others = map(int, re.search(r"(\d+) test in every run\D+(\d+)", handed_out).groups())
    assert drawn == len(with_selection("test")) and f"{drawn} test in every run" in taken
    said("init archive --backbone tiny")
    owners = "data.partition={name: iid, params: {clients: 3}}"
    done = command("run", "archive.yaml", "--set", setting, "--set", owners, "--set", "rounds.versions=2")
    assert done.exit_code == 0, done.output
    assert drawn <= images_tested("archive") == pytest.approx(drawn + others, abs=2)


def test_python_draws_the_same_images_until_they_have_answers():
    draw(ARCHIVE, *names(40))
    images = quorate.next_images(ARCHIVE, CLASSES, backbone="tiny", test=12)
    assert images == quorate.next_images(ARCHIVE, test=12)
    quorate.next_images(ARCHIVE, answers={path: truth(path) for path in images})
    assert Counter(row["selection"] for row in rows_of(TABLE)) == {"test": 12}
    with pytest.warns(UserWarning, match="8 of 200"):
        rest = quorate.next_images(ARCHIVE, test=200)
    assert len(rest) == 8
    quorate.next_images(ARCHIVE, answers={path: truth(path) for path in rest})
    with pytest.raises(DataError, match="half"):
        quorate.next_images(ARCHIVE, test=1)
    with pytest.raises(ConfigError, match="test"):
        quorate.next_images(ARCHIVE, test=0)


def test_a_request_for_more_images_than_are_left_gets_those_and_says_so():
    draw(ARCHIVE, *names(40))
    assert "20 of 300" in said("label archive --classes amber,blue --backbone tiny --test 300 --next batch.csv")
    assert len(rows_of(Path("batch.csv"))) == 20


def test_a_wrong_request_is_one_line():
    draw(ARCHIVE, *names(40))
    done = command("label", "archive", "--classes", "amber,blue", "--test", "5", "--answers", "batch.csv")
    assert done.exception.exit_code == 2 and "--test" in str(done.exception)


def test_init_says_how_many_labels_a_masked_run_tests():
    for number, owner in enumerate(("a", "b", "c")):
        labelled(f"images/{owner}", [row._replace(shows=row.label) for row in batches(40, start=40 * number)])
    forecast = said("init images --backbone tiny")
    said("run images.yaml --set secure_aggregation=true --set rounds.versions=2")
    assert images_tested("images") == 12
    assert re.search(r"\b12 will test", forecast)
