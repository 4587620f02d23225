"""The titles of a table are read as a person reads them, in a workbook and as CSV."""

import shlex
from itertools import groupby, product
from pathlib import Path

import pytest

from quorate import DataError
from quorate.data.reading.tables import is_group_name
from quorate.discovery.options import Question
from quorate.infra.formats.tables import open_table, with_joined_header
from tests.support.layouts import answered, found, photos, table
from tests.support.reading import read_data, read_table
from tests.support.workbooks import workbook

KINDS = ("box", "disc", "wedge")
NUMBERS = range(24)
VALUES = {
    "file": [f"scans/s{i}.png" for i in NUMBERS],
    "kind": [KINDS[i // 2 % 3] for i in NUMBERS],
    "number": [str(i // 2 % 3) for i in NUMBERS],
    "other": [KINDS[i % 3] for i in NUMBERS],
    "quality": [("good", "poor")[i % 2] for i in NUMBERS],
    "checked": [("ann", "bob")[i % 2] for i in NUMBERS],
    "patient": [f"P{i // 2}" for i in NUMBERS],
    "town": [("north", "south")[i // 12] for i in NUMBERS],
    "limb": [("arm", "leg")[i // 6 % 2] for i in NUMBERS],
    "date": [f"2024-01-0{i % 4 + 1}" for i in NUMBERS],
}
VALUES |= {kind: ["x" * (own == kind) for own in VALUES["kind"]] for kind in KINDS}
TRUTH = dict(zip(VALUES["file"], VALUES["kind"], strict=True))


@pytest.fixture(autouse=True)
def _beside_the_scans(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    photos("scans/s{i}.png", i=NUMBERS)


def write(header, columns, form="csv"):
    """A table with these rows of titles. In the form `merged`, a title above others covers the gaps on its right."""
    top = [line.split(",") for line in header.split("/")]
    cells = (VALUES[name] for name in columns.split()) if isinstance(columns, str) else columns
    rows = [*top, *map(list, zip(*cells, strict=True))]
    if form == "csv":
        table("t.csv", *map(",".join, rows))
        return "t.csv"
    merged = [area for number, row in enumerate(top[:-1], 1) for area in _areas(row, number) if form == "merged"]
    return str(workbook(Path("t.xlsx"), {"a": [[cell or None for cell in row] for row in rows]}, merged=merged))


def _areas(row, number):
    for is_gap, own in groupby(range(len(row)), key=lambda c: not row[c]):
        if is_gap and (places := list(own))[0]:
            yield f"{chr(64 + places[0])}{number}:{chr(65 + places[-1])}{number}"


def labels(result):
    return {f"scans/{path.name}": label for path, label in result.labels().items()}


def answers(file, *words):
    with pytest.raises(Question) as asked:
        found(file, *words)
    return [shlex.split(str(option)) for option, _ in asked.value.answers]


@pytest.mark.parametrize("form", ["csv", "merged", "plain"])
def test_the_image_quality_is_no_diagnosis_and_the_site_of_a_lesion_no_owner(form):
    header = "File,Image quality,,Diagnosis,,Lesion,,Patient,/,Class,Checked,Histology,Date,Site,Seen,ID no.,Town"
    result = found(write(header, "file quality checked kind date limb date patient town", form))
    assert labels(result) == TRUTH and result.has_simulated_owners and len(set(result.images.groups)) == 12


@pytest.mark.parametrize("form", ["csv", "merged"])
@pytest.mark.parametrize(
    "header",
    [
        ",Reading,Origin,/,label,patient,site/file,,,",
        ",Reading,Origin,Origin/,label,patient,site/file,,,",
        "group,Reading,Origin,/field,label,patient,site/file,,,",
        ",Reading,Origin,/,label,patient,site",
        ",Reading,Person,Origin/,label,patient,site/file,,,",
        ",2024,,/,Reading,Origin,/,label,patient,site/file,,,",
        ",label,patient,site",
        "Exported:,2024-01-02,,/file,class,patient,site",
    ],
)
def test_the_headers_of_pandas_are_read(header, form):
    result = found(write(header, "file kind patient town", form))
    assert labels(result) == TRUTH and not result.warnings
    assert set(result.images.clients) == {"north", "south"} and len(set(result.images.groups)) == 12


@pytest.mark.parametrize(
    ("header", "columns"),
    [
        ("file,Diagnosis,/,Histology,Clinical", "file kind other"),
        ("file,Image quality,,Pathology/,Class,Date,Result", "file quality date kind"),
        ("file,Scanner,,Pathology/,Class,Date,Result", "file quality date kind"),
        ("file,dx_type,dx", "file quality kind"),
        ("path,label,diagnosis", "file kind other"),
        ("file,Diagnosis,/,Reader,Label", "file quality kind"),
        ("File,Lesion,/,Site,Class", "file limb kind"),
        ("file,Reader 1,,Reader 2,/,Diagnosis,Date,Diagnosis,Date", "file other date kind date"),
        ("file,image_quality_class,histology", "file quality kind"),
        ("file,class,diagnosis", "file quality kind"),
        ("file,first diagnosis,diagnosis of the panel", "file other kind"),
        ("file,label,second opinion", "file other kind"),
    ],
)
def test_init_stops_if_two_columns_may_have_the_classes(header, columns):
    file = write(header, columns)
    results = [labels(found(file, *words)) for words in answers(file)]
    assert len(results) > 1 and results.count(TRUTH) == 1


@pytest.mark.parametrize(
    ("header", "columns"),
    [
        ("file,class,diagnosis", "file number kind"),
        ("file,confirmed diagnosis,view", "file kind limb"),
        ("File,,View/,Class,Side", "file kind limb"),
        ("File,Image quality,,Diagnosis,/,Class,Checked,Histology,2024", "file quality checked kind number"),
        ("file,diagnosis date,final diagnosis", "file date kind"),
        ("file,Image quality,,Findings,,/,Class,Checked,box,disc,wedge", "file quality checked box disc wedge"),
    ],
)
def test_init_does_not_ask_if_one_column_fits_best(header, columns):
    assert labels(found(write(header, columns))) == TRUTH


def test_init_stops_if_two_columns_may_have_the_owners():
    file = write("file,label,site,hospital", "file kind limb town")
    owners = [set(found(file, *words).images.clients) for words in answers(file)]
    assert owners == [{"arm", "leg"}, {"north", "south"}]


def test_a_terminal_asks_for_the_classes_and_the_owners(monkeypatch):
    monkeypatch.setattr("quorate.cli.choosing.is_terminal", lambda: True)
    monkeypatch.setattr("click.prompt", lambda *_, **__: 2)
    result = found(write("file,class,diagnosis,site,hospital", "file quality kind limb town"))
    assert labels(result) == TRUTH and set(result.images.clients) == {"north", "south"}


@pytest.mark.parametrize(
    "header",
    [
        "Author,Jane,/file,class,site",
        "Study,Blood smears,/file,class,centre",
        "Study A,,Exported/file,label,site",
        "file,Clinical data,/,Class,Site",
        "file,diagnosis confirmed,site",
    ],
)
def test_a_remark_or_a_harmless_group_changes_no_role(header):
    result = found(write(header, "file kind town"))
    assert labels(result) == TRUTH and set(result.images.clients) == {"north", "south"} and not result.warnings


def test_the_zeros_and_ones_of_two_readers_are_no_labels_of_their_own():
    result = answered(write("file,label_ann,label_bob", [VALUES["file"], "01" * 12, "0111" * 6]))
    assert result.images.classes == ("0", "1")


def test_the_dummies_of_pandas_give_one_class():
    assert len(found(write("file,class_box,class_disc,class_wedge", marked("1", "0"))).images.classes) == 3


REMARKS = [["x" * (i % 6 == first) for i in NUMBERS] for first in (0, 1)]


def test_crosses_for_remarks_do_not_replace_the_classes():
    assert labels(found(write("file,box,disc,wedge,blurred,repeat", [*marked("1", "0"), *REMARKS]))) == TRUTH
    result = found(write("file,histology,blurred,repeat", [VALUES["file"], VALUES["kind"], *REMARKS]))
    assert labels(result.following("other classes")) == TRUTH


def test_crosses_for_remarks_do_not_replace_the_captions():
    texts = [f"a {kind} on the {limb} of {chr(97 + i) * 3}" for i, (kind, limb) in enumerate(product(KINDS * 4, "ab"))]
    result = found(write("file,description,blurred,repeat", [VALUES["file"], texts, *REMARKS]))
    assert result.images.objective == "captions"


def test_a_row_without_a_cross_is_named():
    columns = marked("x", "")
    columns[1][7] = ""
    result = found(write("file,box,disc,wedge", columns))
    assert "rare lists" in result.warnings and "s7.png" in result.finding("rare lists").text


def marked(yes, no):
    return [VALUES["file"], *([yes if cell else no for cell in VALUES[kind]] for kind in KINDS)]


@pytest.mark.parametrize(
    ("yes", "no"), [("x", ""), ("X", "-"), ("x", "0"), ("✓", ""), ("✓", "✗"), ("✗", ""), ("☒", "☐"), ("Y", "N")]
)
def test_a_mark_in_the_column_of_a_class_gives_that_class(yes, no):
    file = write("file,box,disc,wedge", marked(yes, no))
    assert labels(found(file)) == labels(found(file, "--role", "class=box+disc+wedge")) == TRUTH


@pytest.mark.parametrize("no", ["", "-"])
def test_several_crosses_in_a_row_are_several_labels(no):
    columns = marked("x", no)
    columns[1][:12] = ["x"] * 12
    images = found(write("file,box,disc,wedge", columns)).images
    texts = {path.name: set(own) for path, own in zip(images.paths, images.texts, strict=True)}
    assert texts == {f"s{i}.png": {kind, "box" if i < 12 else kind} for i, kind in enumerate(VALUES["kind"])}
    assert not images.unknown


def test_crosses_beside_ticks_and_gaps_are_not_guessed():
    columns = marked("✓", "")
    columns[2][0] = "✗"
    with pytest.raises(DataError, match="which column"):
        found(write("file,box,disc,wedge", columns))


def test_joined_columns_of_plus_and_minus_keep_their_classes():
    file = Path(write("file,box,disc,wedge", marked("+", "-"))).absolute()
    assert len(classes := read_table(file, key="file", roles={"class": "box+disc+wedge"}).classes) == 3
    assert not set(classes) & set(KINDS)


def test_titles_of_patients_are_known():
    titles = "MRN,Patient MRN,Patient ID no.,Pat.-Nr.,patient_identifier,Medical record number,Anonymised patient ID"
    assert all(map(is_group_name, f"{titles},NHS number,Participant #,ID of the patient,MRN (hashed)".split(",")))
    assert not any(map(is_group_name, ["Patient age", "Patient sex", "No. of lesions", "Age group", "ID", "mRNA"]))
    assert len(set(found(write("file,label,Patient MRN", "file kind patient")).images.groups)) == 12


def test_older_experiments_read_the_same_columns():
    header = "File,Image quality,,Diagnosis,/,Class,Checked,Histology,Date"
    file = Path(write(header, "file quality checked kind date", "merged")).absolute()
    assert read_table(file, key="File", roles={"class": "Class"}).classes == ("good", "poor")
    write(header, "file quality checked kind date")
    for title in ("Diagnosis", "Histology"):
        params = {"root": str(Path.cwd()), "layout": ["scans/*"], "tables": {"t.csv": {"key": "File"}}}
        assert read_data("folder", **params, roles={"class": f"t.csv:{title}"}).classes == KINDS


@pytest.mark.parametrize(
    "text", [",id,label/0,ann,cat/1,bob,dog/2,eve,dog", "id,label,/a.png,cat,odd/b.png,dog,/c.png,dog,", "a,a/b,c/d,e"]
)
def test_a_first_row_of_data_is_not_taken_for_titles(text):
    table("t.csv", *text.split("/"))
    opened = with_joined_header(open_table(Path("t.csv"), len), len)
    assert [",".join(cells) for _, cells in opened.rows()] == text.split("/")
