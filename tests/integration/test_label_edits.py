"""The table of `quorate label` is a view of its log: edits count, and an old or broken copy undoes nothing."""

import os
from pathlib import Path

import pytest
from PIL import Image

import quorate
from quorate import ConfigError, DataError, StoreError
from quorate.use.labelling import table_view
from quorate.use.labelling.events import Event
from quorate.use.labelling.labels import Target
from tests.support.labelling import answer, draw, labels_in, names, opened, other_class, rows_of, save, whole_rows
from tests.support.reading import read_table

ARCHIVE = Path("archive")
TABLE = ARCHIVE / "labels.csv"
LOG = ARCHIVE / ".labels.csv.log"


@pytest.fixture(autouse=True)
def _archive(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    draw(ARCHIVE, *names(40))


def sitting(count=0, **options):
    """Give some answers, and return the warnings."""
    with opened(ARCHIVE, **options) as session:
        answer(session, count)
    return "\n".join(session.progress().warnings)


def corrected(rows, place=0):
    return [row | {"label": other_class(row["label"])} if own == place else row for own, row in enumerate(rows)]


def test_one_correction_in_a_spreadsheet_drops_no_newer_answer():
    with opened(ARCHIVE, size=20) as session:
        first = answer(session, 3)[0]
        spreadsheet = corrected(whole_rows(TABLE))
        answer(session, 10)
        session.answer(first, spreadsheet[0]["label"])
        expected = rows_of(TABLE)
        save(TABLE, spreadsheet)
    assert rows_of(TABLE) == expected and len(expected) == 13


@pytest.mark.parametrize("columns", [6, 5, 3, 2], ids=["whole", "no log_entry", "no hash", "no selection"])
def test_an_old_sorted_spreadsheet_brings_its_edit_and_undoes_nothing_of_later_sittings(columns):
    sitting(6)
    spreadsheet = corrected(whole_rows(TABLE))
    with opened(ARCHIVE) as session:
        session.undo()
        session.answer(session.batch().images[1], other_class(spreadsheet[1]["label"]))
        session.answer(session.batch().open[-1], "blue")
    expected = corrected(rows_of(TABLE))
    save(TABLE, sorted((dict(list(row.items())[:columns]) for row in spreadsheet), key=lambda row: row["path"]))
    assert expected[1]["path"] in sitting()
    assert sorted(rows_of(TABLE), key=str) == sorted(expected, key=str)


def test_an_edit_counts_once_however_often_its_spreadsheet_is_saved():
    with opened(ARCHIVE) as session:
        first = answer(session, 2)[0]
        spreadsheet = corrected(whole_rows(TABLE))
        save(TABLE, spreadsheet)
        answer(session, 1)
        assert session.entry(first).label == spreadsheet[0]["label"]
        session.answer(first, None)
        save(TABLE, corrected(spreadsheet, 1))
    assert [row["label"] for row in rows_of(TABLE)[:2]] == ["", other_class(spreadsheet[1]["label"])]


def test_an_edit_may_return_to_an_earlier_answer():
    sitting(2)
    first = labels_in(TABLE)
    for _ in range(2):
        save(TABLE, corrected(whole_rows(TABLE)))
        assert not sitting()
    assert labels_in(TABLE) == first


def test_a_typed_row_replaces_a_newer_answer_and_keeps_its_selection():
    sitting(2)
    spreadsheet = TABLE.read_text()
    sitting(2)
    expected = corrected(rows_of(TABLE), 3)
    save(TABLE, f"{spreadsheet}{expected[3]['path']},{expected[3]['label']}\n")
    assert expected[3]["path"] in sitting()
    assert sorted(rows_of(TABLE), key=str) == sorted(expected, key=str)


@pytest.mark.parametrize("place", [0, 8])
def test_a_deleted_row_is_asked_again(place):
    sitting(10)
    rows = whole_rows(TABLE)
    deleted = rows.pop(place)["path"]
    save(TABLE, rows)
    assert deleted in sitting()
    assert deleted not in labels_in(TABLE)
    sitting(40)
    assert len(labels_in(TABLE)) == len(rows_of(TABLE)) == 40


def test_a_filtered_table_gets_its_rows_back_and_emptied_cells_ask_again():
    sitting(20)
    expected = labels_in(TABLE)
    save(TABLE, [row for row in whole_rows(TABLE) if row["label"] == "blue"])
    assert sitting() and labels_in(TABLE) == expected
    save(TABLE, [row | {"label": "", "selection": ""} for row in whole_rows(TABLE)])
    sitting()
    assert labels_in(TABLE) == {}


def test_a_table_that_is_cut_off_within_a_row_spoils_no_answer():
    sitting(5)
    expected = rows_of(TABLE)
    for row, length in [(1, 3), (2, -100), (5, -88), (5, -81), (5, -40), (5, -14), (5, -5), (5, 0), (0, 99)]:
        lines = TABLE.read_text().splitlines()
        save(TABLE, "\n".join([*lines[:row], lines[row][: length or None]]))
        sitting()
        assert rows_of(TABLE) == expected, (row, length)


@pytest.mark.parametrize("more", [0, 14], ids=["between rows", "within a row"])
def test_a_slow_save_is_waited_for(more, monkeypatch):
    monkeypatch.setattr(table_view, "SETTLE_S", 3600)
    with opened(ARCHIVE) as session:
        answer(session, 6)
        save(Path("edited.csv"), corrected(whole_rows(TABLE), 5))
        whole = Path("edited.csv").read_bytes()
        half = len(b"".join(whole.splitlines(keepends=True)[:5])) + more
        with TABLE.open("wb", buffering=0) as file:
            file.write(whole[:half])
            answer(session, 1)
            assert os.path.samestat(os.fstat(file.fileno()), TABLE.stat()) and session.progress().warnings
            file.write(whole[half:])
    assert rows_of(TABLE)[:6] == rows_of(Path("edited.csv")) and len(rows_of(TABLE)) == 7


def test_a_deleted_table_is_written_again_with_its_owners():
    TABLE.write_text("path,label,owner\namber0.png,amber,north\n")
    sitting(5)
    expected = rows_of(TABLE)
    TABLE.unlink()
    assert LOG.name in sitting()
    assert rows_of(TABLE) == expected


def test_the_log_only_grows_and_a_damaged_line_loses_no_label():
    sitting(4)
    expected = rows_of(TABLE)
    lines = LOG.read_bytes().splitlines(keepends=True)
    damaged = b"".join([*lines[:2], b"\0\xff" * 50 + b"\n", *lines[3:]])[:-20]
    LOG.write_bytes(damaged)
    sitting(1)
    assert rows_of(TABLE)[:4] == expected and LOG.read_bytes().startswith(damaged)


def test_a_log_that_is_removed_during_a_sitting_takes_no_answer_in_silence():
    with pytest.raises(StoreError, match=LOG.name), opened(ARCHIVE) as session:
        answer(session, 2)
        LOG.unlink()
        answer(session, 1)
    sitting(1)
    assert len(rows_of(TABLE)) == 3


def test_undo_reaches_earlier_sittings_and_passes_over_an_edited_row():
    sitting(8)
    expected = rows_of(TABLE)
    sitting(5)
    save(TABLE, corrected(whole_rows(TABLE), 12))
    expected.append(rows_of(TABLE)[12])
    for _ in range(2):
        with opened(ARCHIVE) as session:
            images = {session.undo(), session.undo()}
            assert images <= set(session.batch().open)
    assert rows_of(TABLE) == expected


def test_a_renamed_class_stays_renamed_after_an_old_spreadsheet_and_undo():
    with opened(ARCHIVE) as session:
        first = answer(session, 6)[0]
        spreadsheet = whole_rows(TABLE)
        expected = {path: {"amber": "blue", "blue": "gold"}[label] for path, label in labels_in(TABLE).items()}
        session.answer(first, None)
    with opened(ARCHIVE, classes=(), renames={"amber": "blue", "blue": "gold"}) as session:
        assert session.classes == ("blue", "gold")
        assert session.undo() == first
    save(TABLE, spreadsheet)
    sitting(classes=())
    assert labels_in(TABLE) == expected


def test_two_classes_merge_when_one_gets_the_name_of_the_other():
    sitting(6, classes=("amber", "blue", "rare"))
    for _ in range(2):
        with opened(ARCHIVE, classes=(), renames={"amber": "blue"}) as session:
            assert session.progress().counts == {"blue": 6, "rare": 0}


@pytest.mark.parametrize(
    "renames", [{"green": "red"}, {"amber": "Blue"}, {"amber": "blue"}, {"amber": "nan"}, {"amber": "a" * 999}], ids=len
)
def test_a_renaming_that_cannot_work_changes_nothing(renames):
    sitting(6)
    before = TABLE.read_bytes(), LOG.read_bytes()
    with pytest.raises(ConfigError):
        sitting(classes=(), renames=renames)
    assert (TABLE.read_bytes(), LOG.read_bytes()) == before


def test_a_class_is_not_renamed_under_an_open_page():
    with opened(ARCHIVE) as session:
        answer(session, 1)
        with pytest.raises(ConfigError, match="page"):
            sitting(classes=(), renames={"amber": "gold"})


@pytest.mark.parametrize("kind", ["edit", "deletion", "typed label"])
def test_a_second_copy_of_the_same_table_does_not_take_a_change_back(kind):
    sitting(6)
    rows = whole_rows(TABLE)
    expected = labels_in(TABLE)
    empty = dict.fromkeys(rows[0], "") | {"path": next(name for name in names(40) if name not in expected)}
    changed = {"edit": corrected(rows), "deletion": rows[1:], "typed label": [*rows, empty | {"label": "blue"}]}[kind]
    save(TABLE, changed)
    sitting()
    save(TABLE, [*rows, empty])
    with pytest.raises(DataError, match="lacks newer"):
        read_table(TABLE)
    assert "behind its log" in sitting()
    assert labels_in(TABLE) == {row["path"]: row["label"] for row in changed}


@pytest.mark.parametrize("lost", [1, 3])
def test_missing_last_rows_are_a_save_that_was_cut_off(lost):
    sitting(10)
    expected = rows_of(TABLE)
    save(TABLE, whole_rows(TABLE)[:-lost])
    assert expected[-1]["path"] in sitting()
    assert rows_of(TABLE) == expected


def test_a_sorted_table_that_is_cut_off_under_a_page_gets_its_last_row_back():
    sitting(10)
    save(TABLE, whole_rows(TABLE)[::-1])
    with opened(ARCHIVE):
        expected = rows_of(TABLE)
        save(TABLE, whole_rows(TABLE)[:-1])
    assert rows_of(TABLE) == expected


def test_a_sort_of_only_some_columns_stops_every_reader():
    sitting(10)
    rows = whole_rows(TABLE)
    expected = rows_of(TABLE)
    moved = [{title: row[title] for title in ("path", "label", "selection")} for row in rows[::-1]]
    save(TABLE, [row | cells for row, cells in zip(rows, moved, strict=True)])
    for read in (sitting, lambda: read_table(TABLE), lambda: quorate.init(ARCHIVE, backbone="tiny")):
        with pytest.raises(DataError, match=r"row 2.*sha256"):
            read()
    TABLE.unlink()
    sitting()
    assert rows_of(TABLE) == expected


@pytest.mark.parametrize("newer", ["answer", "undo", "edit", "rename"])
def test_readers_stop_at_a_stale_table_until_it_is_repaired(newer):
    sitting(10)
    spreadsheet = whole_rows(TABLE)
    if newer == "edit":
        sitting(1)
        save(TABLE, corrected(whole_rows(TABLE)))
    with opened(ARCHIVE, classes=(), renames={"amber": "gold"} if newer == "rename" else {}) as session:
        answer(session, newer == "answer")
        if newer == "undo":
            session.undo()
    expected = labels_in(TABLE)
    save(TABLE, spreadsheet)
    for read in (lambda: read_table(TABLE), lambda: quorate.init(ARCHIVE, backbone="tiny")):
        with pytest.raises(DataError, match=r"labels\.csv.*\.png") as stop:
            read()
        assert "quorate label" in stop.value.hint
    sitting(classes=())
    images = read_table(TABLE)
    assert {path.name: images.classes[i] for path, i in zip(images.paths, images.labels, strict=True)} == expected


def test_readers_accept_edits_a_table_that_is_being_written_and_one_without_its_log():
    sitting(10)
    spreadsheet = corrected(whole_rows(TABLE))[:-1]
    save(TABLE, spreadsheet)
    assert len(read_table(TABLE)) == 9
    for is_brief in (False, True):
        with opened(ARCHIVE, is_brief=is_brief) as session, session._view._writing:
            image = session.batch().open[0]
            session.save({Target(session.labels.picture(image), image): "blue"}, Event(kind="import"))
            assert len(read_table(TABLE)) == 10 + is_brief
    save(TABLE, spreadsheet)
    LOG.write_bytes(b'\0\xff\n[]\n{"id": "r1", "rows": 3}\n' + b"[" * 100_000)
    assert len(read_table(TABLE)) == 9
    LOG.unlink()
    assert len(read_table(TABLE)) == 9


def test_readers_name_a_newer_row_that_the_log_has_twice():
    sitting(4)
    spreadsheet = whole_rows(TABLE)
    sitting(1)
    rows = whole_rows(TABLE)
    save(TABLE, [*rows, rows[-1]])
    sitting()
    save(TABLE, spreadsheet)
    with pytest.raises(DataError, match=rows[-1]["path"]):
        read_table(TABLE)


def test_a_converted_file_with_a_corrected_path_is_no_sign_of_a_sort():
    sitting(10)
    rows = whole_rows(TABLE)
    old = ARCHIVE / rows[0]["path"]
    with Image.open(old) as image:
        image.save(old.with_suffix(".bmp"))
    old.unlink()
    save(TABLE, [rows[0] | {"path": old.with_suffix(".bmp").name}, *rows[1:]])
    assert len(read_table(TABLE)) == 9
