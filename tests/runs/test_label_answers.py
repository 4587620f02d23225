"""Other tools and Python programs label the batches of `quorate label`."""

import json
from contextlib import nullcontext
from pathlib import Path

import pytest

import quorate
from quorate.discovery.options import Question
from quorate.use.labelling.answers import read_answers, take
from tests.support.labelling import CLASSES, answer, draw, names, opened, rows_of, truth
from tests.support.product import Choices
from tests.support.site_federation import command
from tests.support.workbooks import workbook

ARCHIVE = Path("archive")
TABLE = ARCHIVE / "labels.csv"
BATCH = Path("batch.csv")


@pytest.fixture(autouse=True)
def _archive(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    draw(ARCHIVE, *names(40))


def label(*words, code=0):
    done = command("label", "archive", *words)
    assert (done.exception.exit_code if isinstance(done.exception, quorate.QuorateError) else done.exit_code) == code
    return str(done.exception) if code else done.output


def handed_out():
    label("--classes", "amber,blue", "--backbone", "tiny", "--batch", "10", "--next", "batch.csv")
    return [row["path"] for row in rows_of(BATCH)]


def fill(paths, *more):
    BATCH.write_text("\n".join(["path,label", *(f"{path},{truth(path)}" for path in paths), *more]))


def table_rows():
    return sorted(tuple(row.values()) for row in rows_of(TABLE))


def test_a_batch_goes_out_without_its_selection_and_comes_back_with_it():
    paths = handed_out()
    assert list(rows_of(BATCH)[0]) == ["path", "label"]
    assert all(Path(path).is_file() for path in paths)
    assert handed_out() == paths
    fill(paths)
    assert "--answers" in label("--next", "batch.csv", code=2)
    label("--answers", "batch.csv", "--next", "batch.csv")
    assert sorted(row["selection"] for row in rows_of(TABLE)) == ["active"] * 8 + ["random"] * 2
    assert len({*paths, *(row["path"] for row in rows_of(BATCH))}) == 20


def label_studio_task(path):
    result = {"type": "choices", "from_name": "choice", "value": {"choices": [truth(path)]}}
    return {"id": 1, "annotations": [{"result": [result]}], "data": {"image": f"/data/local-files/?d=a/{path.name}"}}


FORMS = {
    "excel.csv": lambda paths: "\r\n".join(
        ["Batch 1", "Path;Label", *(f"{p};{truth(p).upper()} " for p in paths), ";"]
    ),
    "bare.txt": lambda paths: "\n".join(f"{truth(p)}\t{p.name}" for p in reversed(paths)),
    "windows.csv": lambda paths: "\n".join(["file,what", *(f"D:\\archive\\{p.name},{truth(p)}" for p in paths)]),
    "export.csv": lambda paths: "\n".join(
        ["id,image,label,choice,selection"]
        + [f"{n},/data/upload/1/0a1b2c3d-{p.name},,{truth(p)},random" for n, p in enumerate(paths)]
    ),
    "export.json": lambda paths: json.dumps(list(map(label_studio_task, paths))),
}


def test_answers_with_plain_names_need_no_option_if_they_cover_most_images():
    paths = [f"june/{name}" for name in names(12)]
    rows = [f"{Path(path).name},{truth(path)}" for path in paths]
    with opened(draw(Path("other"), *paths)) as session:
        Path("answers.csv").write_text("\n".join(["path,label", *rows[:6]]))
        with pytest.raises(Question, match="--match name"):
            read_answers(session, Path("answers.csv"))
        Path("answers.csv").write_text("\n".join(["path,label", *rows[:7]]))
        assert take(session, read_answers(session, Path("answers.csv"))).labelled == 7


@pytest.mark.parametrize("name", FORMS)
def test_answers_in_another_form_give_the_same_table(name):
    with opened(ARCHIVE) as session:
        Path(name).write_text(FORMS[name]([session.path(image) for image in session.whole_batch()]))
        answer(session, 10)
        expected = table_rows()
        while session.undo() is not None:
            pass
    choices = Choices(match="name" if name.startswith(("windows", "export")) else None)
    with opened(ARCHIVE) as session:
        with pytest.raises(Question, match="--match name") if choices.match else nullcontext():
            read_answers(session, Path(name))
        assert take(session, read_answers(session, Path(name), choices)).labelled == 10
        assert take(session, read_answers(session, Path(name), choices)).known == 10
    assert table_rows() == expected


@pytest.mark.parametrize(
    ("row", "named"),
    [
        ("archive/blue39.png,green", "green"),
        ("archive/blue39.png,amber|blue", "several labels"),
        ("archive/absent.png,blue", "absent.png"),
        ("{first},skip", "two different"),
        ('"archive/blue39.png,blue', "quotation"),
    ],
)
def test_a_partly_wrong_file_changes_nothing(row, named):
    paths = handed_out()
    fill(paths, row.format(first=paths[0]))
    message = label("--answers", "batch.csv", code=2)
    assert named in message
    assert "row 12" in message
    assert rows_of(TABLE) == []


def other(path):
    return next(name for name in CLASSES if name != truth(path))


def saved():
    return {f"archive/{row['path']}": row["label"] for row in rows_of(TABLE)}


def test_a_prefilled_label_does_not_beat_the_annotators_answer():
    paths = handed_out()
    rows = (
        f"{truth(path)},/data/local-files/?d={path},{other(path) if n < 3 else truth(path)}"
        for n, path in enumerate(paths)
    )
    Path("project.csv").write_text("\n".join(["choice,image,label", *rows, ""]))
    assert "--column label=choice" in label("--answers", "project.csv", code=2) and not saved()
    label("--answers", "project.csv", "--column", "label=choice")
    assert saved() == {path: truth(path) for path in paths}


def cancelled(path, is_refused):
    result = {"from_name": "kind", "value": {"choices": [other(path) if is_refused else truth(path)]}}
    return {
        "data": {"image": f"/data/local-files/?d={path}"},
        "annotations": [{"result": [result], "was_cancelled": is_refused}],
    }


def rejected(path, is_refused):
    verdict = {"label": other(path), "answer": "reject"} if is_refused else {"label": truth(path), "answer": "accept"}
    return {"image": path, "_view_id": "classification"} | verdict


@pytest.mark.parametrize("record", [cancelled, rejected])
def test_skipped_tasks_and_rejected_suggestions_stay_open(record):
    paths = handed_out()
    Path("export.json").write_text(json.dumps([record(path, n < 3) for n, path in enumerate(paths)]))
    label("--answers", "export.json")
    assert saved() == {path: truth(path) for path in paths[3:]}


def test_hidden_and_cancelled_answers_are_asked_about():
    paths = handed_out()
    rows = [[path, truth(path), "rejected" if n == 0 else "done"] for n, path in enumerate(paths)]
    workbook(Path("answers.xlsx"), {"a": [["path", "label", "status"], *rows]}, hidden=[3])
    assert "--drop hidden --drop status=rejected" in label("--answers", "answers.xlsx", code=2)
    label("--answers", "answers.xlsx", "--drop", "hidden", "--drop", "status=rejected")
    assert saved() == {path: truth(path) for path in paths[2:]}


def test_a_random_image_without_an_answer_comes_again_and_extra_rows_never_test():
    with opened(ARCHIVE) as session:
        answer(session, 10)
        left_blank, skipped = (f"archive/{row['path']}" for row in rows_of(TABLE) if row["selection"] == "random")
    TABLE.unlink()
    (ARCHIVE / ".labels.csv.log").unlink()
    paths = handed_out()
    extra = next(f"archive/{name}" for name in names(40) if f"archive/{name}" not in paths)
    fill([*(set(paths) - {left_blank, skipped}), extra], f"{left_blank},", f"{skipped},Skip")
    label("--answers", "batch.csv", "--next", "batch.csv")
    assert [(f"archive/{row['path']}", row["label"]) for row in rows_of(TABLE) if row["selection"] == "random"] == [
        (skipped, "")
    ]
    assert len(rows_of(TABLE)) == len(rows_of(BATCH)) == 10
    assert left_blank in [row["path"] for row in rows_of(BATCH)]


def test_a_filled_batch_inside_the_archive_is_not_taken_for_earlier_labels():
    inside = ARCHIVE / "batch.csv"
    done = command("label", "archive", "--classes", "amber,blue", "--backbone", "tiny", "--next", str(inside))
    assert done.exit_code == 0
    inside.write_text("\n".join(["path,label", *(f"{row['path']},{truth(row['path'])}" for row in rows_of(inside))]))
    label("--answers", str(inside))
    assert sorted(row["selection"] for row in rows_of(TABLE)) == ["active"] * 16 + ["random"] * 4


def test_another_size_gives_a_new_batch():
    handed_out()
    label("--batch", "15", "--next", "batch.csv")
    assert len(rows_of(BATCH)) == 15


def test_a_batch_replaces_neither_the_table_nor_another_file():
    Path("notes.csv").write_text("day,remark\nMonday,rain\n")
    for file in ("notes.csv", "archive/labels.csv"):
        assert file in label("--classes", "amber,blue", "--backbone", "tiny", "--next", file, code=2)
    assert "rain" in Path("notes.csv").read_text()


def test_one_python_call_takes_answers_and_returns_the_next_images():
    first = quorate.next_images(ARCHIVE, CLASSES, count=20, backbone="tiny")
    answers = {path: truth(path) for path in first} | {first[0]: None}
    with pytest.raises(quorate.DataError, match="green"):
        quorate.next_images(ARCHIVE, answers=answers | {first[1]: "green"})
    assert rows_of(TABLE) == []
    second = quorate.next_images(ARCHIVE, answers=answers)
    assert {path.name for path in first + second} == set(names(40))
    assert quorate.next_images("archive", answers={path.name: truth(path) for path in second}) == []
    assert [row["path"] for row in rows_of(TABLE) if not row["label"]] == [first[0].name]


def test_a_folder_without_a_readable_image_is_refused_and_gets_no_table():
    for name in names(40):
        (ARCHIVE / name).write_bytes(b"cut off")
    assert "amber0.png" in label("--classes", "amber,blue", "--backbone", "tiny", "--next", "batch.csv", code=2)
    assert not BATCH.exists()
    assert {path.name for path in ARCHIVE.iterdir()} == set(names(40))


@pytest.mark.parametrize("way", ["--column label=choice", "--role class=choice", "Python"])
def test_the_column_of_the_answers_concerns_neither_the_table_nor_the_next_batch(way):
    TABLE.write_text("\n".join(["path,label,class", *(f"{name},{other(name)},{truth(name)}" for name in names(10))]))
    for _ in range(2):
        label("--backbone", "tiny", "--batch", "6", "--column", "label=class", "--next", "batch.csv")
    rows = [f"{row['path']},{other(row['path'])},{truth(row['path'])}" for row in rows_of(BATCH)]
    Path("export.csv").write_text("\n".join(["path,label,choice", *rows]))
    if way == "Python":
        quorate.next_images(ARCHIVE, answers="export.csv", columns={"label": "choice"})
    else:
        label("--answers", "export.csv", *way.split(), "--next", "batch.csv")
    assert "label=class" in label("--answers", "export.csv", "--column", "label=choice")
    assert [row["class"] == truth(row["path"]) for row in rows_of(TABLE)] == [True] * 16
    assert [row["label"] for row in rows_of(TABLE)] == [*map(other, names(10)), *[""] * 6]
