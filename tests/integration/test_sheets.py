"""What a sheet shows a person is read, or else named with the row that the sheet shows."""

from pathlib import Path

import numpy as np
import pytest

from quorate import DataError
from quorate.data.reading.unsure import Unsure
from quorate.infra.formats.tables import open_table
from quorate.infra.formats.workbooks import UNSAVED, Formatting
from quorate.schemas.experiment import Setting
from quorate.use.predicting.group_names import TableGroups
from quorate.workers.execution.run_data import RunData
from tests.support.layouts import found, photos, table
from tests.support.reading import read_table, warning_kinds
from tests.support.toys import experiment
from tests.support.workbooks import DATE, STRUCK, ZEROS, Xml, ods, workbook, xlsb

FILE = Path("t.xlsx")
HEADER = ["file", "patient", "diagnosis", "hospital"]
ROWS = [[f"scans/{i}.png", f"P{i // 4}", ["cyst", "mass"][i // 4 % 2], ["north", "south"][i // 24]] for i in range(48)]
MERGED = [f"{column}{row}:{column}{row + 3}" for column in "BCD" for row in range(2, 50, 4)]
ROLES = {"key": "file", "roles": {"class": "diagnosis", "group": "patient"}}
FORMULA = Xml("", "<f>A1</f><v/>")


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def scans():
    return photos("scans/{i}.png", i=range(48))


def with_gaps(*columns, gap=None):
    """The table with values in these columns only in the first row of each patient."""
    return [HEADER, *([gap if i % 4 and c in columns else v for c, v in enumerate(row)] for i, row in enumerate(ROWS))]


def sheet(rows, **more):
    return workbook(FILE.absolute(), {"a": rows}, **more)


def read(file):
    return {number: "|".join(cells) for number, cells in open_table(file, len).rows()}


def warnings(images):
    return {own.kind: str(own) for own in images.findings if own.level == "warning"}


def test_init_gives_each_image_its_merged_patient_diagnosis_and_hospital(scans):
    sheet(with_gaps(1, 2, 3), merged=MERGED)
    said = found("t.xlsx").said
    assert "48 images in 12 groups" in said and "cyst (24), mass (24)" in said and "north (24), south (24)" in said
    assert "left out" not in said and "t.xlsx: row" not in said


def test_a_title_is_read_with_its_group_and_can_be_named_with_or_without_it(scans):
    upper = [None, "Patient", None, "diagnosis", None, "Hospital", None]
    lower = ["file", "ID", "age", "code", "text", "name", "ward"]
    body = [[file, patient, 40, int(kind == "cyst"), kind, site, 3] for file, patient, kind, site in ROWS]
    file = sheet([["images", *upper[1:]], lower, *body], merged=["B1:C1", "D1:E1", "F1:G1"])
    assert len(read_table(file, key="file", roles={"class": "text", "group": "ID"})) == 48
    sheet([["file", *upper[1:]], [None, *lower[1:]], *body], merged=["A1:A2", "B1:C1", "D1:E1", "F1:G1"])
    for options in ((), ("--role", "group=Patient ID"), ("--role", "group=ID")):
        said = found("t.xlsx", *options).said
        assert "48 images in 12 groups" in said and "cyst (24), mass (24)" in said and "north (24), south (24)" in said
    for title in ("Patient ID", "ID"):
        assert len(set(read_table(file, key="file", roles={"class": "diagnosis text", "group": title}).groups)) == 12


def test_a_group_does_not_hide_what_its_titles_say(scans):
    sheet([["file", "Clinical data", None, None], [None, *HEADER[1:]], *ROWS], merged=["A1:A2", "B1:D1"])
    said = found("t.xlsx").said
    assert "48 images in 12 groups" in said and "cyst (24), mass (24)" in said and "north (24), south (24)" in said


def test_a_cell_that_is_merged_across_columns_invents_no_owner(scans):
    rows = [HEADER, *map(list, ROWS)]
    rows[8][2:] = ["not gradable", None]
    file = sheet(rows, merged=["C9:D9"])
    with pytest.raises(DataError, match="row 9: no client"):
        read_table(file, key="file", roles={"class": "diagnosis", "owner": "hospital"})
    assert "merged across" not in warnings(read_table(file, **ROLES))
    rows[8][1:] = ["P1", None, "north"]
    images = read_table(sheet(rows, merged=["B9:C9"]), **ROLES)
    assert len(images) == 47 and "row 9:" in warnings(images)["merged across"]


def test_predict_finds_merged_patients_also_in_hidden_rows(scans):
    images = [Path(row[0]) for row in ROWS]
    groups = TableGroups(sheet(with_gaps(1), merged=MERGED, hidden=[3]), "patient", "file", images, None)
    assert list(map(groups.name, images)) == [row[1] for row in ROWS]


SHEETS = {
    "old values under a merged cell": (
        [["f", "d"], ["1", "a"], ["2", "old"], [None, "old"]], ["B2:B4"], {1: "f|d", 2: "1|a", 3: "2|a"},
    ),
    "an empty merged cell": ([["f", "d"], ["1", None], ["2", "old"]], ["B2:B3"], {1: "f|d", 2: "1|", 3: "2|"}),
    "down and across": (
        [["f", "l", "r"], ["1", "a"], ["2"], ["3", "b", "c"]], ["B2:C3"],
        {1: "f|l|r", 2: "1|a|", 3: "2|a|", 4: "3|b|c"},
    ),
    "to the end of the sheet": ([["f", "d"], ["1", "a"], ["2"]], ["B2:XFD1048576"], {1: "f|d", 2: "1|a", 3: "2|a"}),
    "a title and a note": (
        [["title"], [], ["f", "d"], ["1", "a"], ["note"]], ["A1:B2", "A5:B5"],
        {1: "title|", 3: "f|d", 4: "1|a", 5: "note|"},
    ),
    "only for a wider column": (
        [["f", None, "d"], ["1", None, "a"]], ["A1:B1", "A2:B2"], {1: "f||d", 2: "1||a"},
    ),
    "a header of two rows": (
        [["on", None, "Monday"], ["f", "findings", None, "p"], [None, "x", "y"], ["1", 0, 1, "7"]], ["A2:A3", "B2:C2"],
        {1: "on||Monday|", 3: "f|x|y|p", 4: "1|0|1|7"},
    ),
    "groups with the same titles": (
        [["f", "left", None, "right"], [None, "x", "y", "x", "z"], ["1", 1, 2, 3, 4]], ["B1:C1", "D1:E1"],
        {2: "f|left x|y|right x|z", 3: "1|1|2|3|4"},
    ),
    "vague titles": (
        [["ID", "site", "case", None], [None, "name", "No.", "age"], ["1", "a", 2, 3]], ["A1:A2", "C1:D1"],
        {2: "ID|site name|case No.|age", 3: "1|a|2|3"},
    ),
    "one group": (
        [[None, "patient", None], ["f", "ID", "age"], ["1", "a", 2]], ["B1:C1"], {2: "f|patient ID|age", 3: "1|a|2"},
    ),
    "a tall header": ([["f", "d"], [], ["1", "a"]], ["A1:A2", "B1:B2"], {1: "f|d", 3: "1|a"}),
    "one title above two columns": (
        [["f", "d"], ["1", "a", "b"]], ["B1:C1"], {1: "f|d|", 2: "1|a|b"},
    ),
    "empty rows and columns first": (
        [[], [], [None, "f", "d"], [None, "1", "a"], [None, "2"]], ["C4:C5"], {3: "f|d", 4: "1|a", 5: "2|a"},
    ),
}  # fmt: skip


@pytest.mark.parametrize(("rows", "merged", "shown"), SHEETS.values(), ids=SHEETS)
def test_merged_cells_are_read_as_they_are_shown(rows, merged, shown):
    assert read(sheet(rows, merged=merged, before='<dimension ref="A1"/>')) == shown


def test_cells_of_all_kinds_are_read():
    cells = {
        "#REF!": Xml('t="e"', "<f>A1</f><v>#REF!</v>"),
        UNSAVED: FORMULA,
        "cyst": Xml('t="str"', "<f>A1</f><v>cyst</v>"),
        "": Xml('t="str"', "<f>A1</f><v></v>"),
        "0": Xml("", "<f>A1</f><v>0</v>"),
        "7": Xml(ZEROS, "<v>7</v>"),
        "2024-01-31": Xml(DATE, "<v>45322</v>"),
        "TRUE": Xml('t="b"', "<v>1</v>"),
        "1234567890123456": 1234567890123456,
        "rich": Xml('t="inlineStr"', "<is><r><t>ri</t></r><r><rPr><b/></rPr><t>ch</t></r></is>"),
        "mass": "mass\N{NO-BREAK SPACE}",
    }
    assert read(sheet([list(cells.values())])) == {1: "|".join(cells)}


def test_zeros_are_unsaved_only_if_no_formula_has_another_value():
    zero, one = (Xml("", f"<f>A1</f><v>{value}</v>") for value in (0, 1))
    settings = '<calcPr fullCalcOnLoad="1"/>'
    assert read(sheet([[1, zero, zero]], settings=settings)) == {1: f"1|{UNSAVED}|{UNSAVED}"}
    assert read(sheet([[1, zero, one]], settings=settings)) == {1: "1|0|1"}


def test_libreoffice_has_merged_hidden_struck_and_broken_cells_too():
    def cell(text, attributes="", tag="table-cell"):
        return f'<table:{tag} office:value-type="string" {attributes}><text:p>{text}</text:p></table:{tag}>'

    def row(*cells, attributes=""):
        return f"<table:table-row {attributes}>{''.join(cells)}</table:table-row>"

    xml = (
        '<table:table-column/><table:table-column table:visibility="collapse"/>',
        row("<table:table-cell/>", attributes='table:number-rows-repeated="2"'),
        row(cell("1"), cell("a", 'table:number-rows-spanned="2"')),
        row(cell("2"), cell("old", tag="covered-table-cell"), attributes='table:visibility="filter"'),
        row(cell("3", 'table:style-name="struck"'), cell("#N/A", 'office:string-value="" calcext:value-type="error"')),
    )
    file = ods(Path("t.ods"), row(cell("about")), "".join(xml))
    opened = open_table(file, lambda cells: len(cells) > 1)
    assert list(opened.rows()) == [(3, ["1", "a"]), (4, ["2", "a"]), (5, ["3", "#N/A"])]
    assert opened.formatting == Formatting(hidden_rows=[4], hidden_columns=[1], struck=[[5, 0]], across=[])


def test_a_binary_workbook_has_merged_cells_too():
    assert read(xlsb(Path("t.xlsb"), [["1", "a"], ["2", ""]], (0, 1, 1, 1))) == {1: "1|a", 2: "2|a"}


def test_what_is_hidden_or_struck_is_asked_about(scans):
    rows = [[], HEADER, *map(list, ROWS)]
    rows[8][2] = rows[6][3] = Xml(STRUCK, "<v>1</v>")  # the hospital is not read
    rows[10][3] = FORMULA
    columns = '<cols><col min="3" max="4" hidden="1"/></cols>'
    file = sheet(rows, hidden=[1, 5, 6], before=columns)
    with pytest.raises(Unsure, match=r"row 5: .*hidden.*2 such rows.*row 9: .*struck"):
        read_table(file, **ROLES)
    assert len(read_table(file, drop=["hidden", "struck"], **ROLES)) == 45
    assert len(read_table(file, keep="hidden", drop="struck", **ROLES)) == 47
    images = read_table(file, keep=["hidden", "struck"], **ROLES)
    said = warnings(images)
    assert len(images) == 48 and "row 11:" in said["unsaved formulas"]
    assert "'diagnosis'" in said["hidden column"]


@pytest.mark.parametrize("column", [0, 2])
def test_init_names_formulas_without_values(scans, column):
    sheet([HEADER, *([FORMULA if c == column else v for c, v in enumerate(row)] for row in ROWS)])
    with pytest.raises(DataError, match="recalculate"):
        found("t.xlsx", "--root", "scans")


def test_a_broken_formula_is_no_image_without_labels(scans):
    rows = [["path", "labels"], ["scans/0.png", "a|b"], ["scans/1.png", Xml('t="e"', "<v>#N/A</v>")]]
    with pytest.raises(DataError, match=r"row 3: .*#N/A"):
        read_table(sheet(rows))


def csv_file(rows):
    table("t.csv", *(",".join(map(str, row)) for row in rows))
    return Path("t.csv").absolute()


def test_a_csv_file_saved_from_merged_cells_names_them(scans):
    for column in (1, 2):
        said = warnings(read_table(csv_file(with_gaps(column, gap="")), **ROLES))["lost merges"]
        assert f"row 3: {HEADER[column]!r}" in said and "merged" in said
    with pytest.raises(DataError, match=r"row 3: no client .*merged"):
        read_table(csv_file(with_gaps(3, gap="")), key="file", roles={"class": "diagnosis", "owner": "hospital"})


def test_some_images_without_labels_are_no_lost_merges(scans):
    for unlabelled in (range(5, 48, 6), range(20, 48)):
        rows = [HEADER, *([*row[:2], "" if i in unlabelled else row[2], ""] for i, row in enumerate(ROWS))]
        assert "lost merges" not in warning_kinds(read_table(csv_file(rows), **ROLES))


def test_labels_that_are_missing_at_random_are_no_lost_merges(scans):
    for share in (0.2, 0.4):
        is_known = [True, *(np.random.default_rng(0).random(47) < share)]
        rows = [HEADER, *([*row[:2], row[2] if is_known[i] else "", row[3]] for i, row in enumerate(ROWS))]
        for write in (csv_file, sheet):
            assert "lost merges" not in warning_kinds(read_table(write(rows), **ROLES))


@pytest.mark.parametrize("write", [csv_file, sheet])
def test_patients_and_labels_that_begin_uneven_blocks_are_lost_merges(scans, write):
    labels = dict(zip((0, 3, 8, 10, 16, 21, 30, 33, 40, 44), ["cyst", "mass"] * 5, strict=True))
    rows = [[row[0], f"P{i}" if i in labels else "", labels.get(i, ""), row[3]] for i, row in enumerate(ROWS)]
    assert "lost merges" in warning_kinds(read_table(write([HEADER, *rows]), key="file", roles={"class": "diagnosis"}))


@pytest.mark.parametrize("column", [1, 2])
def test_lost_merges_may_differ_in_height(scans, column):
    rows = [row for i, row in enumerate(with_gaps(column, gap="")) if i not in (2, 7, 8)]
    assert "lost merges" in warning_kinds(read_table(csv_file(rows), **ROLES))


def test_ditto_marks_are_named(scans):
    assert "row 3: 'diagnosis'" in warnings(read_table(sheet(with_gaps(2, gap='"')), keep='"', **ROLES))["ditto marks"]


def test_init_takes_the_titles_below_a_row_of_groups(scans):
    csv_file([["image", "values", ""], *(row[:3] for row in [HEADER, *ROWS])])
    assert "48 images in 12 groups" in found("t.csv").said


def test_a_run_keeps_the_images_and_the_split_that_an_earlier_release_has_read(scans, tmp_path):
    roles = {"class": "diagnosis", "owner": "hospital"}
    data = {"name": "csv", "params": {"file": str(sheet(with_gaps(2))), "key": "file", "roles": roles}}
    setting = Setting(experiment=experiment(tmp_path, data=data))
    record, _ = RunData(setting, "run", tmp_path / "one", None).begin()

    def parts(cache):
        owners, _ = RunData(setting.model_copy(update={"split": record}), "run", tmp_path / cache, None).owners()
        return [(list(own.images.paths), own.parts.test.tolist()) for own in owners.clients.values()]

    before = parts("one")
    assert len(read_table(sheet(with_gaps(2), merged=MERGED), **ROLES)) == 48
    assert sum(len(paths) for paths, _ in before) == 12
    assert parts("one") == parts("without its list") == before
