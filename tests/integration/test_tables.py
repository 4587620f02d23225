"""Tables as editors, spreadsheets and programs save them: the same rows, whatever the spelling of the file."""

import codecs
import csv
import io
import os
import subprocess
import sys
import tracemalloc
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from quorate import DataError
from quorate.infra.formats import workbooks
from quorate.infra.formats.tables import LARGEST, LONGEST, Table, open_table
from quorate.infra.formats.text_encoding import text_encoding
from tests.support.workbooks import workbook

SIMULATED_MAC = str(Path(__file__).parents[1] / "support/simulated_mac")
HEADER = ["path", "label"]


def _fit(cells: Sequence[str]) -> int:
    return len({"path", "label"} & set(cells))


def _open(tmp_path: Path, data: bytes, encoding: str | None = None) -> Table:
    (tmp_path / "t.csv").write_bytes(data)
    return open_table(tmp_path / "t.csv", _fit, encoding)


def _cells(table: Table) -> list[list[str]]:
    return [cells for _, cells in table.rows(table.top)]


CELLS = st.text(st.characters(exclude_categories=["C", "Z"]) | st.sampled_from(' ",;\t\n'), max_size=8).map(str.strip)
ENCODINGS = {"utf-8": b"", "utf-8-sig": b"", "utf-16-le": codecs.BOM_UTF16_LE, "utf-16-be": codecs.BOM_UTF16_BE}


@settings(deadline=None, suppress_health_check=list(HealthCheck), max_examples=150)
@given(
    rows=st.lists(st.lists(CELLS, min_size=2, max_size=2).filter(any), max_size=5),
    dialect=st.fixed_dictionaries(
        {
            "delimiter": st.sampled_from(",;\t"),
            "quoting": st.sampled_from([csv.QUOTE_MINIMAL, csv.QUOTE_ALL]),
            "lineterminator": st.sampled_from(["\n", "\r\n"]),
        }
    ),
    encoding=st.sampled_from(sorted(ENCODINGS)),
    above=st.sampled_from(["", "\n", "sep=;\n", "Scans of our clinic\n\n"]),
    whole=st.booleans(),
)
def test_what_a_program_writes_as_csv_is_read_back(  # noqa: PLR0917
    tmp_path: Path, rows: list[list[str]], dialect: dict[str, Any], encoding: str, above: str, whole: bool
) -> None:
    text = io.StringIO()
    csv.writer(text, **dialect).writerows([HEADER, *rows])
    written = above + (text.getvalue() if whole else text.getvalue().removesuffix(dialect["lineterminator"]))
    found = _open(tmp_path, ENCODINGS[encoding] + written.encode(encoding))
    assert _cells(found) == [HEADER, *rows]
    assert found.ended == whole


def test_a_workbook_is_read_as_a_person_sees_it(tmp_path: Path) -> None:
    sheets = {
        "About": [["made in June"]],
        "Bilder": [["", None], ["path", "label", "age"], ["ä;1.png", 3.0, 1.5], [None, None], ["b.png", 0.1 + 0.2]],
    }
    table = open_table(workbook(tmp_path / "images.xlsx", sheets), _fit)
    assert list(table.rows(table.top)) == [
        (2, ["path", "label", "age"]), (3, ["ä;1.png", "3", "1.5"]), (5, ["b.png", "0.3", ""]),
    ]  # fmt: skip


def test_two_sheets_with_such_a_table_are_refused(tmp_path: Path) -> None:
    both = {"train": [HEADER, ["a.png", "cat"]], "test": [HEADER, ["b.png", "cat"]]}
    with pytest.raises(DataError, match="the sheets 'train', 'test' each have such a table"):
        open_table(workbook(tmp_path / "images.xlsx", both), _fit)


def test_a_value_far_outside_the_table_ends_no_process(tmp_path: Path) -> None:
    # As a matrix, which the library makes of it, this sheet has 17 billion cells.
    with pytest.raises(DataError, match="as a workbook: it is too large; a single value far outside"):
        open_table(workbook(tmp_path / "images.xlsx", {"a": [HEADER]}, XFD1048576="x"), _fit)


def test_a_workbook_opens_on_a_mac(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", SIMULATED_MAC)
    assert workbooks.read_sheets(workbook(tmp_path / "images.xlsx", {"a": [["path", 3]]})) == {"a": b"path,3\n"}


def test_a_huge_sheet_is_refused_on_a_mac_before_it_is_in_memory(tmp_path: Path) -> None:
    file = workbook(tmp_path / "images.xlsx", {"a": [HEADER]}, BL1048576="x")  # 2**26 cells of 32 bytes
    program = "import sys, _workbook; _workbook.WATCHED_MEMORY = 2**27; _workbook.main(*sys.argv[1:])"
    env = os.environ | {"PYTHONPATH": SIMULATED_MAC}
    command = [sys.executable, "-c", program, file, tmp_path]
    done = subprocess.run(command, cwd=Path(workbooks.__file__).parent, env=env, capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (1, b"memory allocation failed\n")
    assert not (tmp_path / "0.csv").exists()


def test_what_only_looks_like_a_workbook_is_refused(tmp_path: Path) -> None:
    with pytest.raises(DataError, match=r"t.csv as a workbook: .*\(save its sheet as `CSV UTF-8`\)"):
        _open(tmp_path, b"PK\x03\x04 and so on")


@pytest.mark.parametrize(
    ("data", "says"),
    [
        ("path,label\na.png,Käse\n".encode("cp1252"), r"row 2: not UTF-8 text: b'K\\xe4se' \(.*encoding: cp1252"),
        ("path,label\na.png,cat\n".encode("utf-16-le"), "row 1: a zero byte is not text .*encoding: utf-16-le"),
        (codecs.BOM_UTF16_LE + "path,label\na,".encode("utf-16-le") + b"\x00\xd8\x0a\x00", "row 2: not UTF-16-LE"),
        ("path,label\na.png,Käse\n".encode("utf-32"), "row 1: a zero byte is not text .save it as UTF-8"),
        (b"path,label\n" + b"x" * (LONGEST + 1), "row 2: longer than"),
    ],
)
def test_what_is_no_text_of_the_encoding_is_named_with_its_row(tmp_path: Path, data: bytes, says: str) -> None:
    with pytest.raises(DataError, match=says):
        list(_open(tmp_path, data).rows())


def test_an_encoding_is_taken_as_said_unless_the_file_says_its_own(tmp_path: Path) -> None:
    rows = [["path", "label"], ["a.png", "Käse"]]
    text = "path,label\na.png,Käse\n"
    assert _cells(_open(tmp_path, text.encode("cp1252"), "cp1252")) == rows
    assert _cells(_open(tmp_path, text.encode("utf-16-le"), "utf-16-le")) == rows
    assert _cells(_open(tmp_path, text.encode("utf-8-sig"), "cp1252")) == rows


def test_a_wrong_byte_of_a_named_encoding_is_shown_with_that_name(tmp_path: Path) -> None:
    with pytest.raises(DataError, match=r"row 2: not CP1252 text: b'K\\x81se'"):
        _open(tmp_path, b"path,label\na.png,K\x81se\n", "cp1252")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_bars_of_flickr30k_are_found_in_each_encoding(tmp_path: Path, encoding: str) -> None:
    text = "image_name| comment_number| comment\n1.jpg| 0| A cat, asleep\n"
    assert _cells(_open(tmp_path, text.encode(encoding)))[1] == ["1.jpg", "0", "A cat, asleep"]


@pytest.mark.parametrize("encoding", sorted(ENCODINGS))
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_json_lines_are_read_in_each_encoding(tmp_path: Path, encoding: str, end: str) -> None:
    text = f'{{"path": "a.png", "label": "Möwe"}}{end}{{"path": "b.png", "label": "a\u2028b"}}{end}'
    (tmp_path / "t.jsonl").write_bytes(ENCODINGS[encoding] + text.encode(encoding))
    assert _cells(open_table(tmp_path / "t.jsonl", _fit)) == [HEADER, ["a.png", "Möwe"], ["b.png", "a\u2028b"]]


def test_json_in_another_encoding_is_refused_with_its_line(tmp_path: Path) -> None:
    (tmp_path / "t.json").write_bytes('{"a.png": "cat",\n "b.png": "Möwe"}'.encode("cp1252"))
    with pytest.raises(DataError, match=r"t\.json.*line 2.*UTF-8"):
        open_table(tmp_path / "t.json", _fit)


@pytest.mark.parametrize("name", ["latin-9000", "base64", "rot13", "", "a\0b"])
def test_what_is_no_encoding_of_text_is_refused(name: str) -> None:
    assert text_encoding("CP1252") == "CP1252"
    with pytest.raises(ValueError, match="is not an encoding"):
        text_encoding(name)


def test_a_file_over_the_limit_is_refused_at_once(tmp_path: Path) -> None:
    with (tmp_path / "t.csv").open("wb") as file:
        file.truncate(LARGEST + 1)
    tracemalloc.start()
    try:
        with pytest.raises(DataError, match=f"at most {LARGEST} are read"):
            open_table(tmp_path / "t.csv", _fit)
        assert tracemalloc.get_traced_memory()[1] < LARGEST // 100, "it was read"
    finally:
        tracemalloc.stop()
