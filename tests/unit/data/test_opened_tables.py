"""Which format a table is read in, and what its empty cells suggest."""

import json

import pytest

from quorate.data.reading.formats.captions import IMAGE
from quorate.data.reading.sheet_findings import lost_merges
from quorate.data.reading.tables import Join, TableRow, open_by_key


@pytest.mark.parametrize(("matches", "is_lenient"), [(None, False), (None, True), ("id", False)])
def test_the_key_of_captions_opens_a_json_file_as_captions_however_its_rows_are_matched(tmp_path, matches, is_lenient):
    file = tmp_path / "notes.json"
    file.write_text(json.dumps([{"file_name": "a.png", "caption": "a cat on a mat"}]))
    table = open_by_key(file, {}, Join(key=(IMAGE,), matches=matches), bool, is_lenient=is_lenient)
    assert table.header[0] == IMAGE


@pytest.mark.parametrize(("patients", "is_warned"), [("a--b--", True), ("a--b", True), ("a--bc", False)])
def test_merged_cells_seem_lost_only_if_half_of_the_values_have_a_gap_below_them(tmp_path, patients, is_warned):
    cells = [[f"{i}.png", patient.strip("-")] for i, patient in enumerate(patients)]
    file = tmp_path / "labels.csv"
    file.write_text("".join(",".join(row) + "\n" for row in [["file", "patient"], *cells]))
    table = open_by_key(file, {}, Join(key=("file",)), bool)
    rows = [TableRow(table, number, row) for number, row in enumerate(cells, start=2)]
    assert bool(lost_merges(rows, "patient")) == is_warned
