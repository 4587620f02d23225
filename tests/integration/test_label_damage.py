"""A damaged log or a cut-off table of `quorate label` is named, and each makes up for the other."""

from pathlib import Path

import pytest

import quorate
from quorate import DataError
from quorate.data.reading.label_log import checked
from tests.support.labelling import answer, draw, names, opened, rows_of, save, whole_rows
from tests.support.reading import read_table, warning_kinds

ARCHIVE = Path("archive")
TABLE = ARCHIVE / "labels.csv"
LOG = ARCHIVE / ".labels.csv.log"
SHORTER = "shorter than its log"

DAMAGE = {
    "first byte": lambda line: b"#" + line[1:],
    "a key": lambda line: line.replace(b'"rows"', b'"rowz"'),
    "a path": lambda line: line.replace(b".png", b".pnf"),
    "cut": lambda line: line[:60] + b"\n",
}


@pytest.fixture(autouse=True)
def _ten_answers(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    draw(ARCHIVE, *names(14))
    with opened(ARCHIVE) as session:
        answer(session, 10)


def warnings_of_a_sitting():
    with opened(ARCHIVE) as session:
        return "\n".join(session.progress().warnings)


def damage_an_answer(damage, place=2):
    """Return the number of its line."""
    lines = LOG.read_bytes().splitlines(keepends=True)
    at = [at for at, line in enumerate(lines) if b'"answer"' in line][place]
    lines[at] = damage(lines[at])
    LOG.write_bytes(b"".join(lines))
    return at + 1


@pytest.mark.parametrize(("kind", "place"), [*((kind, 2) for kind in DAMAGE), ("cut", -1)])
def test_a_damaged_line_is_named_once_and_the_table_gives_the_log_its_answer_back(kind, place):
    expected = rows_of(TABLE)
    number = damage_an_answer(DAMAGE[kind], place)
    assert len(read_table(TABLE)) == 10
    said = warnings_of_a_sitting()
    assert f"line {number}" in said and LOG.name in said
    TABLE.unlink()
    assert f"line {number}" not in warnings_of_a_sitting()
    assert sorted(map(str, rows_of(TABLE))) == sorted(map(str, expected))


def test_without_the_table_a_damaged_line_is_named_and_the_moved_table_mends_it():
    expected = rows_of(TABLE)
    number = damage_an_answer(DAMAGE["first byte"])
    moved = TABLE.rename("moved.csv")
    assert f"line {number}" in warnings_of_a_sitting()
    assert len(rows_of(TABLE)) == 9
    moved.replace(TABLE)
    warnings_of_a_sitting()
    assert rows_of(TABLE) == expected


def test_lines_without_a_checksum_count():
    expected = rows_of(TABLE)
    LOG.write_bytes(b"".join(checked(line) + b"\n" for line in LOG.read_bytes().splitlines()))
    TABLE.unlink()
    assert b"crc32" not in LOG.read_bytes() and "damaged" not in warnings_of_a_sitting()
    assert rows_of(TABLE) == expected


@pytest.mark.parametrize("kept", [slice(6), slice(4, None)], ids=["cut off", "filtered"])
def test_readers_stop_at_a_table_that_lacks_many_rows_until_it_is_repaired(kept):
    save(TABLE, whole_rows(TABLE)[kept])
    for read in (lambda: read_table(TABLE), lambda: quorate.init(ARCHIVE, backbone="tiny")):
        with pytest.raises(DataError, match=r"labels\.csv.* 4\b") as stop:
            read()
        assert "quorate label" in stop.value.hint
    warnings_of_a_sitting()
    assert len(read_table(TABLE)) == 10


@pytest.mark.parametrize("kept", [slice(9), slice(1, None)], ids=["cut off", "deleted"])
def test_readers_name_a_single_missing_row_until_it_is_put_back_or_asked_again(kept):
    save(TABLE, whole_rows(TABLE)[kept])
    assert SHORTER in warning_kinds(read_table(TABLE))
    warnings_of_a_sitting()
    assert SHORTER not in warning_kinds(read_table(TABLE))


def test_readers_take_no_label_from_a_row_that_is_cut_off():
    text = TABLE.read_text()
    last_row = text.rindex("\n", 0, -1) + 1
    save(TABLE, text[: text.index(",", last_row) + 3])
    with pytest.raises(DataError, match="row 11") as stop:
        read_table(TABLE)
    assert "quorate label" in stop.value.hint


def test_the_rows_of_deleted_images_may_be_deleted_too():
    rows = whole_rows(TABLE)
    for row in rows[6:]:
        (ARCHIVE / row["path"]).unlink()
    save(TABLE, rows[:6])
    assert SHORTER not in warning_kinds(read_table(TABLE))
