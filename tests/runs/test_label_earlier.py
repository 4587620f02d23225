"""`quorate label` starts from the labels that exist, and does not damage them."""

import re
import shlex
from pathlib import Path

import pytest
import yaml

from quorate import ConfigError, DataError
from tests.support.labelling import answer, draw, names, opened, rows_of, truth
from tests.support.product import Choices, read_labelled, settings
from tests.support.site_federation import command

ARCHIVE = Path("archive")
TABLE = ARCHIVE / "labels.csv"
FILES = names(40)


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(name, header, rows, encoding="utf-8"):
    (ARCHIVE / name).write_bytes("\r\n".join([header, *rows, ""]).encode(encoding))


def as_init_reads(**choices):
    images = read_labelled(ARCHIVE, Choices(**choices), settings.read().cache).images
    assert [images.classes[label] for label in images.labels] == list(map(truth, images.paths))
    return images


def test_the_users_own_table_keeps_its_form_and_a_copy():
    draw(ARCHIVE, *FILES)
    rows = [f"{name};{truth(name)};1,5 cm é " for name in FILES[:10]]
    write("labels.csv", "Visits of May\r\nImage;Diagnosis;Size", rows, "cp1252")
    before = TABLE.read_bytes()
    with opened(ARCHIVE, classes=("Amber", "Blue"), choices=Choices(encoding="cp1252")) as session:
        assert session.classes == ("amber", "blue")
        session.batch()
        assert TABLE.read_bytes() == before
        assert not {session.path(image).name for image in answer(session, 5)} & set(FILES[:10])
    with opened(ARCHIVE, classes=()) as session:
        answer(session, 5)
    lines = TABLE.read_text("utf-8-sig").splitlines()
    assert lines[:2] == ["Visits of May", "Image;Diagnosis;Size;selection;sha256;bytes;log_entry"]
    assert [line.rsplit(";", 3)[0] for line in lines[2:12]] == [f"{row};" for row in rows]
    assert (ARCHIVE / "labels.csv.old").read_bytes() == before
    assert len(as_init_reads()) == 20


def test_a_table_of_bare_names_is_asked_about_and_stays_as_it_is():
    draw(ARCHIVE, *(f"june/{name}" for name in FILES))
    write("labels.csv", "path,label", [f"{name},{truth(name)}" for name in FILES[:10]])
    before = TABLE.read_bytes()
    with pytest.raises(DataError, match=r"labels\.csv.*--match name"), opened(ARCHIVE):
        pass
    assert TABLE.read_bytes() == before


@pytest.mark.parametrize("name", ["labels.csv", "visits.csv"])
def test_plain_names_of_most_images_need_no_option(name):
    draw(ARCHIVE, *(f"june/{file}" for file in FILES))
    write(name, "path,label", [f"{file},{truth(file)}" for file in FILES[:30]])
    for labelled in (30, 35):
        with opened(ARCHIVE) as session:
            assert session.progress().labelled == labelled
            answer(session, 5)
    assert len(as_init_reads()) == 40


@pytest.mark.parametrize("name", ["labels.csv", "visits.csv"])
def test_rows_without_a_label_are_open_and_give_their_owner_and_patient(name):
    draw(ARCHIVE, *FILES)
    rows = [f"{file},{truth(file) * (n < 12)},{'ab'[n // 4 % 2]},P{n // 4}" for n, file in enumerate(FILES)]
    write(name, "file,diagnosis,hospital,patient", rows)
    with opened(ARCHIVE, classes=()) as session:
        assert (session.progress().labelled, session.progress().skipped) == (12, 0)
        answer(session, 10)
    with opened(ARCHIVE, classes=()) as session:
        answer(session, 10)
    images = as_init_reads()
    assert len(rows_of(TABLE)) == 40
    assert len(images) == 32
    assert images.clients == tuple("ab"[FILES.index(path.name) // 4 % 2] for path in images.paths)
    assert len(set(images.groups)) <= 10


def test_a_new_row_gets_the_owner_of_its_folder_and_one_without_is_left_out():
    files = [f"{'north' if n < 20 else 'south'}/{name}" for n, name in enumerate(FILES)]
    draw(ARCHIVE, *files, "loose/blue.png")
    write("labels.csv", "path,label,owner", [f"{file},{truth(file)},{file[0]}" for file in files[::3]])
    with opened(ARCHIVE, size=40) as session:
        assert any("loose/blue.png" in own.text for own in session.findings)
        assert len(answer(session, 40)) == 26
    assert all(row["owner"] == row["path"][0] for row in rows_of(TABLE))


@pytest.mark.parametrize("classes", [("amber", "blue"), ()], ids=["named", "found"])
@pytest.mark.parametrize("rest", ["", "unlabelled/"], ids=["loose", "in a folder"])
def test_class_folders_beside_other_images_are_earlier_labels(classes, rest):
    sorted_files = [f"{truth(name)}/{name}" for name in FILES[:12]]
    draw(ARCHIVE, *sorted_files, *(rest + name for name in FILES[12:]))
    with opened(ARCHIVE, classes=classes) as session:
        answer(session, 10)
    assert {row["path"] for row in rows_of(TABLE) if not row["selection"]} == set(sorted_files)
    assert len(as_init_reads()) == 22


def test_class_folders_keep_their_split():
    parts = {name: "train" if n < 16 else "test" for n, name in enumerate(FILES[:24])}
    draw(ARCHIVE, *(f"{part}/{truth(name)}/{name}" for name, part in parts.items()), *(f"new/{n}" for n in FILES[24:]))
    with opened(ARCHIVE) as session:
        answer(session, 10)
    images = as_init_reads()
    tested = {path.name for path, part in zip(images.paths, images.parts, strict=True) if part == "test"}
    assert tested & parts.keys() == set(FILES[16:24])
    assert len(images) == 34


def test_a_table_elsewhere_takes_over_how_the_images_were_chosen():
    with opened(draw(ARCHIVE, *FILES)) as session:
        session.answer(session.batch().open[0], None)
        answer(session, 9)
    with opened(ARCHIVE, to=ARCHIVE / "second.csv") as session:
        answer(session, 1)
    assert all(row in rows_of(ARCHIVE / "second.csv") for row in rows_of(TABLE))


def test_a_table_with_only_a_header_is_filled():
    draw(ARCHIVE, *FILES)
    write("labels.csv", "path,label", [])
    with opened(ARCHIVE) as session:
        answer(session, 3)
    assert len(rows_of(TABLE)) == 3


def test_a_table_that_cannot_be_read_gets_a_warning():
    draw(ARCHIVE, *FILES)
    write("notes.csv", "day,remark", ["1,gr\u00f6\u00dfer"], "cp1252")
    with opened(ARCHIVE) as session:
        assert any("notes.csv" in own.text for own in session.findings if own.level == "warning")


def test_other_folders_and_tables_give_no_labels():
    draw(ARCHIVE, *(f"{'may' if n % 3 else 'june'}/{name}" for n, name in enumerate(FILES)))
    write("visits.csv", "file,sex", [f"{name},{'fm'[n // 2 % 2]}" for n, name in enumerate(FILES)])
    with opened(ARCHIVE) as session:
        assert session.progress().labelled == 0


@pytest.mark.parametrize("name", ["labels.csv", "other.csv"])
@pytest.mark.parametrize(
    ("header", "cells", "kind"),
    [
        ("path,caption", lambda n: f"a picture of {n} things on a table", "captions"),
        ("path,labels", lambda n: ("amber|blue", "blue", "amber")[n % 3], "several labels"),
        ("path,amber,blue", lambda n: ("1,1", "0,1", "1,0")[n % 3], "several labels"),
    ],
    ids=["captions", "lists", "columns"],
)
def test_captions_and_several_labels_are_refused(name, header, cells, kind):
    draw(ARCHIVE, *FILES)
    write(name, header, [f"{file},{cells(n)}" for n, file in enumerate(FILES[:30])])
    with pytest.raises(DataError, match=kind), opened(ARCHIVE, classes=("amber", "b") if "amber" in header else "ab"):
        pass
    with opened(ARCHIVE, to=Path("mine.csv"), choices=Choices(exclude=(name,))) as session:
        assert session.progress().labelled == 0


def test_a_label_that_the_named_classes_lack_is_refused():
    draw(ARCHIVE, *FILES)
    write("labels.csv", "path,label", [f"{name},{truth(name)}" for name in FILES[:10]])
    with (
        pytest.raises(ConfigError, match=r"blue.*--exclude labels\.csv --to"),
        opened(ARCHIVE, classes=("amber", "bleu")),
    ):
        pass
    with opened(ARCHIVE, classes=("a", "b"), to=Path("new.csv"), choices=Choices(exclude=("labels.csv",))) as session:
        assert session.progress().labelled == 0


def test_a_named_column_gets_the_answers_of_every_sitting_and_trains():
    draw(ARCHIVE, *FILES)
    write(
        "labels.csv", "path,label,second", [f"{name},{'xy'[n < 4]},{truth(name)}" for n, name in enumerate(FILES[:10])]
    )
    with opened(ARCHIVE, choices=Choices(columns={"label": "second"})) as session:
        answer(session, 5)
    with opened(ARCHIVE, classes=()) as session:
        answer(session, 5)
    assert [(row["label"], row["second"]) for row in rows_of(TABLE)[10:]] == [
        ("", truth(row["path"])) for row in rows_of(TABLE)[10:]
    ]
    Path("none.csv").write_text(f"path,label\n{FILES[-1]},\n")
    printed = command("label", "archive", "--answers", "none.csv").output
    assert command(*shlex.split(re.search("quorate (init .*), then", printed)[1])).exit_code == 0
    assert yaml.safe_load(Path("archive.yaml").read_text())["data"]["params"]["roles"]["class"] == "second"


def test_a_column_of_a_table_that_was_copied_may_be_named_again():
    draw(ARCHIVE, *FILES)
    write(
        "visits.csv", "file,side,second", [f"{name},{'xy'[n < 4]},{truth(name)}" for n, name in enumerate(FILES[:10])]
    )
    for _ in range(2):
        with opened(ARCHIVE, choices=Choices(columns={"label": "second"})) as session:
            answer(session, 5)
            assert session.columns == {}
    assert len(as_init_reads()) == 20


@pytest.mark.parametrize("more", ["", ",selection"], ids=["new", "adopted"])
@pytest.mark.parametrize(("folder", "match"), [("", None), ("june/", "name")])
def test_rows_with_ids_keep_their_labels_and_get_their_hashes(folder, match, more):
    draw(ARCHIVE, *(folder + name for name in FILES))
    rows = [f"{Path(name).stem},{truth(name)}{more[:1]}" for name in FILES[:10]]
    write("labels.csv", f"id,label{more}", [*rows, *[f"{folder}blue39.png,blue,random"] * bool(more)])
    with opened(ARCHIVE, choices=Choices(match=match)) as session:
        assert len(answer(session, 40)) == 30 - bool(more)
    assert [row["id"] for row in rows_of(TABLE)[:10] if row["sha256"]] == [folder + name for name in FILES[:10]]
    assert len(as_init_reads()) == len(rows_of(TABLE)) == 40


@pytest.mark.parametrize(("cells", "doubt"), [("blue,rejected", "status=rejected"), ("NA,ok", "NA")])
def test_doubtful_rows_are_asked_about_and_dropped_ones_take_new_answers(cells, doubt):
    draw(ARCHIVE, *FILES[:16])
    rows = [f"{name},{cells if n < 4 else truth(name) + ',ok'}" for n, name in enumerate(FILES[:16])]
    write("labels.csv", "Visits of May\r\n\r\npath,label,status", rows)
    with pytest.raises(DataError, match=f"--drop {doubt}"), opened(ARCHIVE):
        pass
    assert "without --answers" in str(command("label", "archive", "--answers", "a.csv", "--drop", doubt).exception)
    with opened(ARCHIVE, choices=Choices(drop=(doubt,))) as session:
        assert sorted(session.path(image).name for image in session.batch().open) == sorted(FILES[:4])
        answer(session, 2)
    assert TABLE.read_text().count(cells) == 2 and len(as_init_reads(drop=(doubt,))) == 14
    with opened(ARCHIVE) as session:
        assert len(answer(session, 4)) == 2
    assert len(as_init_reads()) == 16


def test_rows_that_are_kept_are_asked_about_once():
    draw(ARCHIVE, *FILES)
    write("labels.csv", "path,label,status", [f"{name},{truth(name)},draft" for name in FILES[:10]])
    for keep in (("status=draft",), ()):
        with opened(ARCHIVE, choices=Choices(keep=keep)) as session:
            assert session.progress().labelled == 10
