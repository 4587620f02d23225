"""Several labellers share a table, and tools that export all their answers each time undo no correction."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import quorate
from quorate import ConfigError
from quorate.use.labelling import labellers
from tests.support.labelling import (
    CLASSES,
    answer,
    draw,
    labels_in,
    names,
    opened,
    other_class,
    rows_of,
    save,
    truth,
    whole_rows,
)
from tests.support.site_federation import command

ARCHIVE = Path("archive")
TABLE = ARCHIVE / "labels.csv"


@pytest.fixture(autouse=True)
def _archive(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    draw(ARCHIVE, *names(40))


def label(*words):
    done = command("label", "archive", *words)
    assert done.exit_code == 0, done.exception
    return done.output


def handed_out(file, *more):
    label("--classes", "amber,blue", "--backbone", "tiny", "--batch", "10", "--next", file, *more)
    return [Path(row["path"]).name for row in rows_of(Path(file))]


def export(answers, file="export.csv"):
    """Take the answers of a tool, and return what the command prints."""
    save(
        Path(file), [{"image": f"/data/local-files/?d=archive/{name}", "choice": own} for name, own in answers.items()]
    )
    return label("--answers", file)


def right(files):
    return {name: truth(name) for name in files}


@pytest.mark.parametrize("where", ["table", "page", "another file"])
def test_an_export_that_repeats_old_answers_undoes_no_correction(where):
    first = handed_out("batch.csv")
    answers = right(first) | {name: other_class(truth(name)) for name in first[:3]}
    export(dict(list(answers.items())[:9]))
    if where == "table":
        save(TABLE, [row | {"label": truth(row["path"])} for row in whole_rows(TABLE)])
    elif where == "page":
        with opened(ARCHIVE, labeller="../batch.csv") as session:
            for image in session.batch().images[:3]:
                session.answer(image, truth(session.path(image)))
    else:
        export(right(first[:3]), "corrections.csv")
    second = handed_out("batch.csv")
    printed = export(answers | right(second))
    assert labels_in(TABLE) == right([*first, *second])
    assert all(name in printed for name in first[:3])


def test_an_annotator_may_change_an_answer_and_change_it_back_but_an_old_export_does_not():
    first, *others = handed_out("batch.csv")
    old = right([first])
    export(old)
    assert first in export({first: "skip"})
    export(old)
    assert labels_in(TABLE) == {first: ""}
    export(right([first, *others]))
    assert labels_in(TABLE) == right([first, *others])


def test_a_deleted_row_stays_open_until_it_is_handed_out_again():
    answers = right(handed_out("batch.csv"))
    export(answers)
    deleted, *rows = whole_rows(TABLE)
    save(TABLE, rows)
    export(answers)
    assert deleted["path"] not in labels_in(TABLE)
    label("--batch", "40", "--next", "batch.csv")
    export(answers)
    assert labels_in(TABLE) == answers


def test_an_export_may_use_the_old_name_of_a_class():
    first = handed_out("batch.csv")
    export(right(first[:5]))
    assert "gold" in label("--rename", "amber=gold")
    export(right(first))
    assert labels_in(TABLE) == {name: own.replace("amber", "gold") for name, own in right(first).items()}


@pytest.mark.parametrize("words", [["--rename", "amber"], ["--labeller", " ", "--next", "batch.csv"]], ids=str)
def test_an_empty_name_is_refused(words):
    assert isinstance(command("label", "archive", *words).exception, ConfigError)


def test_two_files_a_page_and_a_program_get_different_images_with_a_fifth_random():
    anna, ben = handed_out("anna.csv"), handed_out("ben.csv")
    with opened(ARCHIVE) as session:
        page = [session.path(image).name for image in session.batch().images]
        program = [path.name for path in quorate.next_images(ARCHIVE, labeller="cara")]
        assert sorted([*anna, *ben, *page, *program]) == sorted(names(40))
        assert handed_out("anna.csv") == anna
        for files in (ben, program, anna):
            export(right(files))
        answer(session, 10)
    assert labels_in(TABLE) == right(names(40))
    assert [row["selection"] for row in rows_of(TABLE)].count("random") == 8


def test_two_pages_at_once_answer_each_image_once_and_undo_their_own_answers():
    with opened(ARCHIVE, size=5) as one, opened(ARCHIVE, size=5) as two:
        with ThreadPoolExecutor(2) as pool:
            first, second = pool.map(answer, (one, two), (15, 15))
        assert len({*first, *second}) == 30
        assert (one.undo(), two.undo()) == (first[-1], second[-1])
    assert len(rows_of(TABLE)) == 28
    assert {file.name for file in ARCHIVE.glob(".*")} == {".labels.csv.json", ".labels.csv.log"}


def test_a_named_labeller_has_one_page_and_finds_the_own_answers_later():
    with opened(ARCHIVE, labeller="anna") as session:
        (image,) = answer(session, 1)
        with pytest.raises(ConfigError, match="anna"), opened(ARCHIVE, labeller="anna"):
            pass
    with opened(ARCHIVE, labeller="ben") as session:
        assert session.undo() is None
        answer(session, 1)
    with opened(ARCHIVE, labeller="anna") as session:
        assert session.undo() == image


def test_a_batch_is_held_until_it_comes_back_or_is_abandoned(monkeypatch):
    label("--classes", ",".join(CLASSES), "--backbone", "tiny", "--batch", "40", "--next", "anna.csv")
    assert "--labeller ../anna.csv" in label("--next", "ben.csv") and rows_of(Path("ben.csv")) == []
    first, *others = rows_of(Path("anna.csv"))
    save(Path("anna.csv"), [first | {"label": "blue"}, *others])
    label("--answers", "anna.csv", "--next", "ben.csv")
    assert len(rows_of(Path("ben.csv"))) == 39
    monkeypatch.setattr(labellers, "HELD_S", 0)
    label("--next", "cara.csv")
    assert len(rows_of(Path("cara.csv"))) == 39


def change_the_card():
    """Move all files away, and give their names to other pictures."""
    (ARCHIVE / "old").mkdir()
    for name, new in zip(names(40), names(40, start=41), strict=True):
        (ARCHIVE / name).rename(ARCHIVE / "old" / name)
        (draw(Path("card"), new) / new).rename(ARCHIVE / name)


def fill(file, answers):
    save(Path(file), [{"path": f"archive/{name}", "label": own} for name, own in answers.items()])


def refusal(file):
    before = labels_in(TABLE)
    error = command("label", "archive", "--answers", file).exception
    assert isinstance(error, quorate.DataError) and labels_in(TABLE) == before
    return str(error)


def test_answers_for_a_path_with_two_contents_count_only_in_their_batch():
    answers = right(handed_out("first.csv", "--batch", "40"))
    change_the_card()
    handed_out("second.csv", "--batch", "80")
    fill("filled.csv", answers)
    message = refusal("filled.csv")
    assert "first.csv" in message and "second.csv" in message
    fill("first.csv", answers)
    label("--answers", "first.csv")
    assert labels_in(TABLE) == {f"old/{name}": own for name, own in answers.items()}


@pytest.mark.parametrize("file", ["export.csv", "batch.csv"])
def test_neither_a_correction_nor_an_old_copy_labels_the_new_content_of_a_path(file):
    answers = right(handed_out("batch.csv", "--batch", "40"))
    fill(file, answers)
    label("--answers", file)
    change_the_card()
    handed_out("batch.csv", "--batch", "40")
    if file == "export.csv":
        label("--answers", file)
        answers["amber0.png"] = "blue"
    fill(file, answers)
    assert ".png" in refusal(file)
    fill("batch.csv", new := {name: other_class(truth(name)) for name in answers})
    label("--answers", "batch.csv")
    assert labels_in(TABLE) == new | {f"old/{name}": truth(name) for name in answers}


def test_an_unchanged_export_does_not_undo_the_answer_to_a_row_that_was_asked_again():
    first, *others = handed_out("batch.csv")
    answers = {first: other_class(truth(first))} | right(others)
    export(answers)
    save(TABLE, [row | {"label": "", "selection": ""} if row["path"] == first else row for row in whole_rows(TABLE)])
    handed_out("batch.csv", "--batch", "40")
    export(right([first]), "corrections.csv")
    assert first in export(answers)
    assert labels_in(TABLE) == right(answers)


def test_two_labellers_who_use_one_file_name_keep_their_batches():
    anna, ben = (handed_out("batch.csv", "--labeller", name) for name in ("anna", "ben"))
    fill("batch.csv", right(anna))
    assert not set(ben) & set(handed_out("batch.csv", "--labeller", "anna", "--answers", "batch.csv"))
    assert handed_out("batch.csv", "--labeller", "ben") == ben
