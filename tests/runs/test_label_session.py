"""A session of `quorate label` loses no answer, and its table trains."""

import errno
import os
import shutil
import threading
from pathlib import Path

import numpy as np
import pytest

from quorate import ConfigError, DataError, StoreError
from quorate.use.labelling import learner, table_view
from quorate.use.labelling.batches import OPEN, RandomOrder
from quorate.use.labelling.table import Text
from tests.support.dicom_files import dicom
from tests.support.labelling import answer, draw, names, opened, rows_of, save, truth
from tests.support.product import Choices, Features, Wanted, read_labelled, settings
from tests.support.site_federation import command

ARCHIVE = Path("archive")
TABLE = ARCHIVE / "labels.csv"


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def archive():
    return draw(ARCHIVE, *names(40))


def as_init_reads(source=ARCHIVE):
    images = read_labelled(source, Choices(), settings.read().cache).images
    return images, {path.name: images.classes[label] for path, label in zip(images.paths, images.labels, strict=True)}


def random_names(table=TABLE):
    return {Path(row["path"]).name for row in rows_of(table) if row["selection"] == "random"}


def first_of_the_order(count, files):
    order = RandomOrder(files, [""] * len(files)).upcoming(np.full(len(files), OPEN, np.int8))
    return {files[image] for image in order[:count]}


def test_each_answer_is_in_the_table_at_once_and_undo_takes_it_out(archive):
    with opened(archive) as session:
        first, second = session.batch().images[:2]
        session.answer(first, "blue")
        one_row = rows_of(TABLE)
        session.answer(second, None)
        assert [(row["path"], row["label"]) for row in rows_of(TABLE)] == [
            (session.path(first).name, "blue"),
            (session.path(second).name, ""),
        ]
        assert session.undo() == second
        assert rows_of(TABLE) == one_row
        assert session.batch().open[0] == second
        with pytest.raises(ConfigError, match="green"):
            session.answer(second, "green")


def test_undo_goes_back_into_the_last_batch(archive):
    with opened(archive, size=5) as session:
        last = answer(session, 5)[-1]
        rows = rows_of(TABLE)
        assert last not in session.batch().images
        assert session.undo() == last
        assert session.batch().open == (last,)
        answer(session, 1)
        assert rows_of(TABLE) == rows


def test_stops_skips_and_undo_leave_the_first_of_the_order_as_the_random_images(archive):
    seen_as_active = set()
    for count in (3, 14, 9, 9):
        with opened(archive, size=5) as session:
            answer(session, count)
            session.answer(session.batch().open[0], None)
            before = rows_of(TABLE)
            answer(session, 1)
            session.undo()
            assert rows_of(TABLE) == before
        assert random_names() == first_of_the_order(len(random_names()), names(40))
        seen_as_active |= {row["path"] for row in rows_of(TABLE) if row["selection"] == "active"}
    with opened(archive, size=5) as session:
        answer(session, 40)
        assert session.batch().images == ()
        assert not session.has_open_images
    assert random_names() == first_of_the_order(8, names(40))
    assert seen_as_active & random_names(), "an image that the model chose has had its turn"


def test_the_figures_do_not_show_which_image_was_random(archive):
    with opened(archive) as session:
        for image in session.batch().images:
            session.answer(image, None)
            assert session.progress().random_skipped == 0
        session.batch()
        assert (session.progress().skipped, session.progress().random_skipped) == (10, 2)


def test_it_goes_on_without_options_after_the_folder_has_moved_and_grown():
    draw(ARCHIVE, *names(40, "{patient}_{kind}{number}.png"))
    with opened(ARCHIVE, classes=("blue", "amber", "rare"), choices=Choices(roles={"group": ("name:1",)})) as session:
        answer(session, 3)
        waiting = [session.path(image).name for image in session.batch().open]
    moved = draw(ARCHIVE.rename("moved"), *names(8, "{patient}_{kind}{number}.png", start=40))
    with opened(moved, classes=(), backbone=None, size=None) as session:
        assert session.classes == ("blue", "amber", "rare")
        assert [session.path(image).name for image in session.batch().open] == waiting
        answer(session, 48)
    rows = rows_of(moved / "labels.csv")
    assert len(rows) == 48
    assert len({(row["group"], row["path"].partition("_")[0]) for row in rows}) == len({r["group"] for r in rows}) == 12


def test_the_table_alone_is_enough_to_go_on():
    draw(ARCHIVE, *names(40, "{patient}_{kind}{number}.png"))
    with opened(ARCHIVE, choices=Choices(roles={"group": ("name:1",)})) as session:
        answer(session, 10)
    for hidden in (".labels.csv.json", ".labels.csv.log"):
        (ARCHIVE / hidden).unlink()
    with opened(ARCHIVE, classes=()) as session:
        answer(session, 30)
    assert len({row["group"] for row in rows_of(TABLE)}) == 10


def test_a_large_table_is_written_by_another_thread_and_a_kill_loses_nothing(archive, monkeypatch):
    may_write = threading.Event()
    encoded = Text.encoded
    monkeypatch.setattr(table_view, "SMALL", 0)
    monkeypatch.setattr(Text, "encoded", lambda text: may_write.wait() and encoded(text))
    with opened(archive) as session:
        try:
            answer(session, 4)
            session.undo()
            shutil.copytree(archive, "killed")
        finally:
            may_write.set()
    assert not Path("killed/labels.csv").exists()
    with Path("killed/.labels.csv.log").open("ab") as log:
        log.write(b'{"kind":"answer","rows":{"7":[["bl')
    with opened(Path("killed")):
        assert len(rows_of(TABLE)) == 3
        assert rows_of(Path("killed/labels.csv")) == rows_of(TABLE)
    with opened(Path("killed")) as session:
        answer(session, 1)
    Path("killed/labels.csv").unlink()
    with opened(Path("killed")) as session:
        assert session.progress().labelled == 4


def test_an_edit_is_kept_and_answers_that_a_spreadsheet_drops_come_back(archive):
    with opened(archive) as session:
        answer(session, 3)
        header, first, _deleted, third = TABLE.read_text().splitlines()
        answer(session, 2)
        expected = [row["path"] for row in rows_of(TABLE)]
        del expected[1]
        edited = [f"{header},remark", first.replace(f",{truth(first)},", ",,") + ",blurred", third + ","]
        save(TABLE, "\r\n".join(edited).replace(",", ";"))
        last = session.batch().open[-1]
        session.answer(last, "blue")
        assert "3 rows" in session.progress().warnings[0]
    rows = rows_of(TABLE, ";")
    assert [row["path"] for row in rows] == [*expected, session.path(last).name]
    assert (rows[0]["label"], rows[0]["remark"]) == ("", "blurred")


@pytest.mark.parametrize("damage", ['path,label,selection\n"amber0.png,amber,', "path,lab"])
def test_a_broken_table_is_not_overwritten_and_the_answers_wait(archive, damage):
    with pytest.raises(StoreError, match=r"labels\.csv"), opened(archive) as session:
        answer(session, 2)
        whole = TABLE.read_text()
        TABLE.write_text(damage)
        answer(session, 2)
        assert session.progress().warnings
    with pytest.raises(DataError, match=r"labels\.csv"), opened(archive):
        pass
    assert TABLE.read_text() == damage
    TABLE.write_text(whole)
    with opened(archive):
        assert len(rows_of(TABLE)) == 4


def test_other_patients_get_a_warning_if_the_table_has_the_old_ones():
    draw(ARCHIVE, *names(40, "IMG_{patient}_{kind}{number}.png"))
    warned = []
    for field in ("name:1", "name:2", "name:2"):
        with opened(ARCHIVE, choices=Choices(roles={"group": (field,)})) as session:
            answer(session, 3)
            warned.append("old groups" in {finding.kind for finding in session.findings})
    assert warned == [False, True, False]


def test_patients_that_are_named_later_reach_the_table_without_another_answer():
    draw(ARCHIVE, *names(40, "IMG_{patient}_{kind}{number}.png"))
    with opened(ARCHIVE, choices=Choices(roles={"group": ("name:1",)})) as session:
        answer(session, 6)
    rows = [f"{row['path']},{row['label']},{row['selection']}\n" for row in rows_of(TABLE)]
    save(TABLE, "".join(["path,label,selection\n", *rows]))
    with opened(ARCHIVE, choices=Choices(roles={"group": ("name:2",)})) as session:
        assert "old groups" not in {finding.kind for finding in session.findings}
    assert [int(row["group"]) for row in rows_of(TABLE)] == [int(row.split("_")[1]) for row in rows]


def test_answers_wait_while_the_table_is_locked(archive, monkeypatch):
    def refuse(*_):
        raise PermissionError(errno.EACCES, "Permission denied")

    with opened(archive) as session:
        answer(session, 1)
        with monkeypatch.context() as locked:
            locked.setattr(os, "replace", refuse)
            answer(session, 2)
            assert "Permission denied" in session.progress().warnings[0]
            assert len(rows_of(TABLE)) == 1
    assert len(rows_of(TABLE)) == 3


def test_an_answer_that_cannot_be_saved_changes_nothing(archive, monkeypatch):
    def refuse(_):
        raise OSError(errno.ENOSPC, "No space left on device")

    with opened(archive) as session:
        batch = session.batch()
        with monkeypatch.context() as full, pytest.raises(StoreError, match="No space"):
            full.setattr(os, "fsync", refuse)
            answer(session, 1)
        assert session.batch() == batch
    assert not TABLE.exists()


def test_a_read_only_archive_needs_a_table_elsewhere_and_may_move(archive):
    archive.chmod(0o555)
    with pytest.raises(ConfigError, match="--to"), opened(archive):
        pass
    with opened(archive, to=Path("mine.csv")) as session:
        answer(session, 10)
    assert sorted(os.listdir(archive)) == sorted(names(40))
    archive.chmod(0o755)
    with opened(archive.rename("moved"), to=Path("mine.csv")) as session:
        answer(session, 10)
    assert len(as_init_reads(Path("mine.csv"))[0]) == 20
    with pytest.raises(DataError, match="other"), opened(draw(Path("other"), *names(40)), to=Path("mine.csv")):
        pass


@pytest.mark.parametrize(
    "classes", [("=1+1", "NA"), ("1", "01"), ("cyst, large", "a|b"), ("-1", "1-2"), ("é", 'say "x"; @y')], ids=ascii
)
def test_odd_classes_and_paths_stay_text(classes):
    files = [
        "=cmd.png",
        "a,b;=c.png",
        "007.png",
        " x.png",
        "e\u0301.png",
        'q"q.png',
        "-1.png",
        "1e5.png",
        "~a.png",
        "NA.png",
    ]
    expected = {name: classes[number % 2] for number, name in enumerate(files)}
    with opened(draw(ARCHIVE, *files), classes=classes) as session:
        for image in session.batch().images:
            session.answer(image, expected[session.path(image).name])
    assert not any(
        cell[0] in "=+-@0" for row in rows_of(TABLE) for cell in (row["path"], row["label"]) if cell != "007.png"
    )
    with opened(ARCHIVE, classes=()) as session:
        assert session.progress().counts == dict.fromkeys(classes, 5)
    assert as_init_reads()[1] == expected


@pytest.mark.parametrize("classes", [("a",), ("a", "A"), ("a", "a"), ("a", "nan"), ("a", "b\nc"), ()], ids=ascii)
def test_classes_that_cannot_work_are_refused(archive, classes):
    with pytest.raises(ConfigError), opened(archive, classes=classes):
        pass
    assert sorted(os.listdir(archive)) == sorted(names(40))


def test_only_a_name_that_a_spreadsheet_would_change_gets_a_dot():
    draw(ARCHIVE, "007.png", "IMG_1.png", "2020/1.png", "=a.png")
    for name in ("008", "1.20"):
        (ARCHIVE / name).write_bytes(dicom(np.zeros((8, 8), np.uint8)))
    with opened(ARCHIVE) as session:
        answer(session, 6)
    assert {row["path"] for row in rows_of(TABLE)} == {
        "007.png",
        "IMG_1.png",
        "2020/1.png",
        "./=a.png",
        "./008",
        "./1.20",
    }


def test_damaged_files_are_never_shown(archive):
    damaged = {*first_of_the_order(2, names(40)), "blue1.png"}
    for name in damaged:
        (archive / name).write_bytes((archive / name).read_bytes()[:60])
    with opened(archive, size=20) as session:
        assert {session.path(image).name for image in answer(session, 40)} == set(names(40)) - damaged
        assert str(len(damaged)) in session.progress().warnings[0]


def test_the_first_batch_does_not_wait_for_the_whole_archive(monkeypatch):
    may_go_on = threading.Event()
    encode = Features._encode
    chunks = []

    def only_one_chunk(features, chunk, **more):
        assert not chunks or may_go_on.wait()
        chunks.append(chunk)
        return encode(features, chunk, **more)

    monkeypatch.setenv("QUORATE_CACHE", "empty")
    monkeypatch.setattr(Features, "_encode", only_one_chunk)
    monkeypatch.setattr(learner, "FEWEST_CANDIDATES", 10)
    with opened(draw(ARCHIVE, *names(300)), size=5) as session:
        try:
            assert len(answer(session, 5)) == 5
            assert session.progress().is_encoding
            assert session.progress().encoded < 100
        finally:
            may_go_on.set()


def scans():
    ARCHIVE.mkdir()
    for number, name in enumerate(names(40, "{kind}{number}.dcm")):
        pixels = np.random.default_rng(number).integers(4000, size=(8, 8), dtype=np.uint16)
        (ARCHIVE / name).write_bytes(dicom(pixels, PatientID=f"{number // 4:03}"))


def side_table():
    rows = (f"{name},{number // 4:03}" for number, name in enumerate(names(40)))
    (draw(ARCHIVE, *names(40)) / "visits.csv").write_text("\n".join(["file,patient_id", *rows, ""]))


@pytest.mark.parametrize(
    ("prepare", "origin"),
    [
        (scans, "DICOM"),
        (side_table, "patient_id"),
        (lambda: draw(ARCHIVE, *names(40, "patient{patient}_{kind}{number}.png")), "{group:1..2}"),
        (lambda: draw(ARCHIVE, *names(40, "case{patient}/{kind}{number}.png")), "{group}"),
    ],
    ids=["dicom", "table", "names", "folders"],
)
def test_patients_are_found_and_reach_the_run(prepare, origin):
    prepare()
    with opened(ARCHIVE, size=40) as session:
        (found,) = (own.text for own in session.findings if own.kind == "patients")
        assert found.startswith("10 ")
        assert origin in found
        answer(session, 40)
    assert len({row["group"] for row in rows_of(TABLE) if row["selection"] == "random"}) == 8
    images = as_init_reads()[0]
    numbers = [int(path.stem.rpartition(truth(path))[2]) // 4 for path in images.paths]
    assert len(set(zip(images.groups, numbers, strict=True))) == len(set(images.groups)) == 10


def test_three_commands_train_a_model_and_nothing_is_encoded_twice(monkeypatch):
    monkeypatch.setenv("QUORATE_CACHE", "empty")
    with opened(draw(ARCHIVE, *names(100)), size=20) as session:
        answer(session, 80)
        session.wait_for_accuracy()
        assert session.progress().accuracy.value > 0.9
    encoded = []
    encode = Features._encode

    def noting(features, chunk, **more):
        encoded.extend(path for path in chunk.fresh.values() if path.parent.name == ARCHIVE.name)
        return encode(features, chunk, **more)

    monkeypatch.setattr(Features, "_encode", noting)
    for line in ("init archive --backbone tiny", "run archive.yaml", "init archive --site", "check site.yaml"):
        done = command(*line.split())
        assert done.exit_code == 0, done.output or done.exception
    assert encoded == []
    assert "labels.csv" in Path("archive.yaml").read_text()
    assert "labels.csv" in Path("site.yaml").read_text()
    with opened(ARCHIVE, backbone=None, model=Wanted("archive")) as session:
        assert len(answer(session, 10)) == 10


def test_init_does_not_take_the_hidden_record_for_a_table():
    with opened(draw(ARCHIVE, *names(40)), to=Path("mine.csv")) as session:
        answer(session, 20)
    (record,) = Path().glob(".*.json")
    done = command("init", "mine.csv", "--backbone", "tiny")
    assert done.exit_code == 0 and record.name not in done.output


def test_a_site_reads_the_table_as_it_is():
    with opened(draw(ARCHIVE, *names(80))) as session:
        answer(session, 50)
    assert command("init", "archive", "--site").exit_code == 0
    checked = command("check", "site.yaml")
    assert checked.exit_code == 0 and "10 of the 50" in checked.output
