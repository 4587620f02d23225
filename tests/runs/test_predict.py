"""`quorate predict`: flags, CSV for spreadsheets, one answer per group, and answers that are printed as they come."""

import csv
import gc
import io
import json
import tracemalloc
from contextlib import redirect_stdout
from pathlib import Path

import numpy as np
import pytest
import torch
from click.testing import CliRunner

from quorate.infra.formats.safe_csv import csv_line
from quorate.learning.inference.classifier import Answer, Classifier
from quorate.use.predicting import given_images
from quorate.use.predicting.rows import GroupAnswer
from tests.support.dicom_files import dicom
from tests.support.layouts import expand
from tests.support.product import quorate as cli
from tests.support.scans import scans
from tests.support.serving import TOY, coloured, flag_by_colour, run
from tests.support.toys import COLOURS

__all__ = ["run"]

SCANS = {"ann/ann_1.png": "blue", "ann/ann_2.png": "blue", "ann/ann_3.png": "amber", "bob/bob_1.png": "green"}


@pytest.fixture
def predict(run, tmp_path, monkeypatch):
    """The command, in a folder that has SCANS in `scans`."""
    monkeypatch.chdir(tmp_path)
    for name, colour in SCANS.items():
        write(f"scans/{name}", coloured(colour))
    return lambda *words: CliRunner().invoke(cli, ["predict", str(run), *words, "--plugin", TOY])


def write(name, data):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_bytes(data)


def table_of(done):
    assert done.stdout_bytes.startswith(b"\xef\xbb\xbf"), done.exception
    return list(csv.DictReader(io.StringIO(done.stdout_bytes.decode("utf-8-sig"), newline=""), strict=True))


def sizes(done):
    assert done.exit_code == 0, done.exception
    return {group["group"]: group["images"] for group in json.loads(done.stdout)["groups"]}


def warnings_of(done):
    return [line for line in done.stderr.splitlines() if "no flag for unfamiliar images" not in line]


def test_flags_are_in_all_three_forms(predict, monkeypatch):
    flag_by_colour(monkeypatch)
    ends = [line.partition("%")[2] for line in predict("scans", "--top", "1").stdout.splitlines()]
    assert ends == ["  [unfamiliar]", "  [unfamiliar]", "", "  [unsure]"]
    flags = [(True, False), (True, False), (False, False), (False, True)]
    assert [
        (one["unfamiliar"], one["unsure"]) for one in json.loads(predict("scans", "--json").stdout)["images"]
    ] == flags
    rows = table_of(predict("scans", "--csv"))
    assert [(json.loads(row["unfamiliar"]), json.loads(row["unsure"])) for row in rows] == flags


def test_json_keeps_its_keys_and_is_a_document_also_without_a_readable_image(predict):
    document = json.loads(predict("scans", "--json").stdout)
    assert set(document) == {"run", "version", "sha256", "classes", "images", "unreadable", "left_out"}
    assert list(document["images"][0]) == ["image", "top", "unfamiliar", "unsure"]
    assert document["images"][0]["unfamiliar"] is None
    assert json.loads(predict("absent.png", "--json").stdout)["images"] == []


def test_csv_has_a_row_for_every_image_with_the_numbers_of_json(predict):
    write("scans/cut.png", coloured("blue")[:40])
    done = predict("scans", "--csv", "--top", "9")
    *rows, cut = table_of(done)
    ranks = ["class", "probability", "class_2", "probability_2", "class_3", "probability_3"]
    assert done.exit_code == 1 and list(cut) == ["image", *ranks, "unfamiliar", "unsure", "error"]
    assert (cut["image"], cut["class"]) == ("scans/cut.png", "") and cut["error"].startswith("cannot read")
    for row, one in zip(rows, json.loads(predict("scans", "--json").stdout)["images"], strict=True):
        cells = [cell for top in one["top"] for cell in (top["class"], f"{top['probability']:.6f}")]
        assert list(row.values()) == [one["image"], *cells, "", "", ""]


@pytest.mark.parametrize(
    "text", ["=1+1", "+1", "-1", "@SUM(A1)", " =1", "\t=1", "\r=1", "＝1", "a;=1", 'a;"=1', "a\n=1"]
)
@pytest.mark.parametrize("is_read_back", [False, True])
def test_no_cell_is_a_formula_whichever_separator_a_spreadsheet_expects(text, is_read_back):
    for separator in ",;\t":
        line = csv_line([text, text], is_read_back=is_read_back)
        rows = csv.reader(io.StringIO(line, newline=""), delimiter=separator)
        assert not [cell for row in rows for cell in row if cell.lstrip().startswith(tuple("=+-@＝"))]


def test_ordinary_cells_stay_as_they_are():
    assert csv_line(["a-b=c", 'Müller, "A"', 0.25, 3, True, None]) == 'a-b=c,"Müller, ""A""",0.250000,3,true,\r\n'


def test_names_of_files_groups_and_classes_are_no_formulas(predict, monkeypatch):
    among = Classifier.among

    def renamed(model, texts):
        facts = model.facts.model_copy(update={"classes": ("=A1", "+b", "@c"), "thresholds": (0.0, 0.0, 1.0)})
        return among(Classifier(**vars(model) | {"facts": facts}), texts)

    monkeypatch.setattr(Classifier, "among", renamed)
    write("=2+3/ü.png", coloured("amber"))
    (row,) = table_of(predict("=2+3", "--csv"))
    assert (row["image"], row["class"], row["labels"]) == ("'=2+3/ü.png", "'=A1", "'=A1|+b")
    assert {row["class_2"], row["class_3"]} == {"'+b", "'@c"}
    assert table_of(predict("=2+3", "--csv", "--per", "folder"))[0]["group"] == "'=2+3"


def test_a_group_gets_the_mean_of_its_images_in_all_three_forms(predict, monkeypatch):
    flag_by_colour(monkeypatch)
    images = json.loads(predict("scans/ann", "--json").stdout)["images"]
    blue = np.mean([top["probability"] for one in images for top in one["top"] if top["class"] == "blue"])
    ann, bob = json.loads(predict("scans", "--per", "folder", "--json", "--top", "1").stdout)["groups"]
    counts = {"images": 3, "unfamiliar": True, "unsure": False, "unfamiliar_images": 2, "unsure_images": 0}
    assert ann == {"group": "scans/ann", "top": [{"class": "blue", "probability": pytest.approx(blue)}], **counts}
    assert (bob["images"], bob["unfamiliar"], bob["unsure"]) == (1, False, True)
    row = table_of(predict("scans", "--per", "folder", "--csv"))[0]
    assert {key: json.loads(row[key]) for key in counts} == counts
    line = predict("scans", "--per", "folder", "--top", "1").stdout.splitlines()[0]
    assert line == f"scans/ann    3 images  blue {100 * blue:.1f} %  [unfamiliar]  (2 unfamiliar)"


@pytest.mark.parametrize(
    ("images", "unfamiliar", "unsure"),
    [
        ("a a a", False, False),
        ("a a a!", False, False),
        ("a a!", True, False),
        ("a a a?", False, False),
        ("a a?", False, True),
        ("a b", False, True),
        ("a a b", False, False),
        ("a a? b", False, True),
    ],
)
def test_the_flags_of_a_group_follow_the_majority(images, unfamiliar, unsure):
    group = GroupAnswer.empty(2)
    for image in images.split():  # its class, ! if it is unfamiliar, ? if it is unsure
        group.add(Answer(torch.tensor([0.9, 0.1] if "a" in image else [0.1, 0.9]), "!" in image, "?" in image))
    assert (group.combined().unfamiliar, group.combined().unsure) == (unfamiliar, unsure)


@pytest.mark.parametrize("pattern", ["{group}/**", "{group}_*.png", "*/{group}_{number}.png"])
def test_a_pattern_names_the_groups(predict, pattern):
    assert sizes(predict("scans", "--per", pattern, "--json")) == {"ann": 3, "bob": 1}


@pytest.mark.parametrize(
    ("pattern", "names", "groups"),
    [
        ("{group}_*", "c7_left_1.png c7_right_1.png c8_left_1.png", {"c7": 2, "c8": 1}),
        ("{group}_*", "C07_a.png c7.png c7_b.png", {"C07": 3}),
        ("{group}{letter}.*", "7a.png 7b.png 8a.png", {"7": 2, "8": 1}),
        ("{group}/{group}_*", "x/7_a.png x/7_b.png y/7_a.png", {"x/7": 2, "y/7": 1}),
        ("{group}/*", "x/p1/1.png y/p1/1.png y/p2/1.png", {"p1": 2, "p2": 1}),
        ("{group}/**", "Ann/ct/1.png ann/mr/deep/1.png bob/1.png", {"Ann": 2, "bob": 1}),
        ("{owner}/{group}/*", "x/p1/1.png x/p1/2.png x/p2/1.png", {"p1": 2, "p2": 1}),
        ("{group}", "p1/0.png p1/1.png p2/0.png", {"p1": 2, "p2": 1}),
        ("{group}/", "p1/0.png p1/1.png p2/0.png", {"p1": 2, "p2": 1}),
        ("./{group}/*", "p1/0.png p1/1.png p2/0.png", {"p1": 2, "p2": 1}),
        ("*/{group}", "x/p1/0.png x/p1/1.png x/p2/0.png", {"p1": 2, "p2": 1}),
        ("{group}/scan/*", "p1/scan/0.png p1/a.png p2/a.png", {"p1": 1, "new/p1/a.png": 1, "new/p2/a.png": 1}),
        ("{group}_Rücken*.png", "p1_Ru\u0308cken0.png p1_Rücken1.png p2_Ru\u0308cken0.png", {"p1": 2, "p2": 1}),
        ("{group}_Ru\u0308cken*", "p1_Rücken0.png p1_Rücken1.png p2_Rücken0.png", {"p1": 2, "p2": 1}),
        ("{group}_ru*", "p1_Ru\u0308cken0.png p1_Ru\u0308cken1.png p2_Ru\u0308cken0.png", {"p1": 2, "p2": 1}),
        ("{group}\\*.png", "p1/1.png p1/2.png p2/1.png", {"p1": 2, "p2": 1}),
    ],
)
def test_a_pattern_is_a_rule_of_groups_or_else_a_layout(predict, pattern, names, groups):
    for name in names.split():
        write(f"new/{name}", coloured("blue"))
    assert sizes(predict("new", "--per", pattern, "--json")) == groups


@pytest.mark.parametrize(
    ("pattern", "names", "warning", "cure"),
    [
        ("{group}_*.png", "patient_{p}_0.png patient_{p}_1.png", "only the group 'patient'", "patient_{group}_*"),
        ("{group}/*/*", "p{p}/0.png p{p}/1.png", "only the group 'new'", "{group}/**"),
        ("{group}/*", "p{p}/0.png p{p}/old/0.png", "both name a group", "{group}/**"),
        ("{group}/*", "p{p}/ct/0.png p{p}/mr/0.png", "are one group by their names", "{group}/**"),
        ("{group}/*/*", "p{p}/0.png p{p}/scan/0.png", "both name a group", "{group}/**"),
    ],
)
def test_a_pattern_that_may_pool_patients_is_warned_of_with_a_cure(predict, pattern, names, warning, cure):
    for name in " ".join(expand(names, p=(1, 2))).split():
        write(f"new/{name}", coloured("blue"))
    said = predict("new", "--per", pattern).stderr
    assert warning in said and cure in said
    cured = predict("new", "--per", cure, "--json")
    assert list(sizes(cured).values()) == [2, 2] and not warnings_of(cured)


def test_names_that_count_as_a_whole_are_not_joined_across_folders_in_silence(predict):
    assert not warnings_of(predict("scans", "--per", "{group}_*", "--json"))
    for name in ("ann", "bob"):
        write(f"scans/{name}/photo.png", coloured("blue"))
    assert "begin the pattern with '**/'" in predict("scans", "--per", "{group}_*").stderr
    assert sorted(sizes(predict("scans", "--per", "**/{group}_*", "--json")).values()) == [1, 1, 1, 3]


def test_a_rule_sees_the_folders_above_the_given_one(predict, monkeypatch):
    monkeypatch.chdir("scans/ann")
    assert sizes(predict(".", "--per", "{group}/*", "--json")) == {"ann": 3}


def test_the_images_of_a_linked_folder_are_classified(predict):
    write("archive/1.png", coloured("blue"))
    Path("scans/cy").symlink_to("../archive")
    assert sizes(predict("scans", "--per", "folder", "--json")) == {"scans/ann": 3, "scans/bob": 1, "scans/cy": 1}


def test_dicom_files_are_grouped_by_patient_across_folders_and_other_images_stay_alone(predict):
    pixels = np.full((8, 8, 3), COLOURS["blue"], np.uint8)
    for name, patient in {"ct/1/IM1": "P-1", "ct/1/IM2": "P-2", "ct/2/IM1": "p-1", "ct/2/IM2": ""}.items():
        write(name, dicom(pixels, "RGB", PatientID=patient))
    done = predict("ct", "scans/bob", "--per", "patient", "--json")
    assert sizes(done) == {"P-1": 2, "P-2": 1, "ct/2/IM2": 1, "scans/bob/bob_1.png": 1}
    assert "found no group for 2 images" in done.stderr and "anonymiser" not in done.stderr
    assert "if an anonymiser wrote it" in predict("ct/1/IM1", "ct/2/IM1", "--per", "patient").stderr


@pytest.mark.parametrize(
    ("patient", "studies", "groups", "warning"),
    [
        ("P{p}", 3, [2, 2, 2], ""),
        ("ANON", 3, [2, 2, 2], "without a usable patient id is a group (3)"),
        ("P7", 3, [6], "'P7' joins 3 studies"),
        ("", 1, [2], "without a usable patient id is a group (1)"),
        ("x{i}", 1, [1, 1], "one study has 2 patient ids"),
    ],
)
def test_ids_that_may_be_placeholders_are_warned_of(predict, patient, studies, groups, warning):
    scans("ct/{p}{i}.dcm", c="a", p=range(studies), i=range(2), PatientID=patient)
    done = predict("ct", "--per", "patient", "--json")
    assert list(sizes(done).values()) == groups
    assert warning in done.stderr and bool(warnings_of(done)) == bool(warning)


def test_a_placeholder_that_looks_like_an_id_is_warned_of_beside_real_ids(predict):
    scans("ct/north/{p}.dcm", c="a", p=range(3), PatientID="4711")
    scans("ct/south/{p}.dcm", c="b", p=range(3))
    assert "'4711' joins 3 studies: if an anonymiser" in predict("ct", "--per", "patient").stderr


def test_patients_of_two_hospitals_with_the_same_id_get_two_answers(predict):
    pixels = np.full((8, 8, 3), COLOURS["blue"], np.uint8)
    for i, (patient, issuer) in enumerate([("7", "North"), ("7", "South"), ("7", "NORTH"), ("8", "North")]):
        write(f"ct/IM{i}", dicom(pixels, "RGB", PatientID=patient, IssuerOfPatientID=issuer))
    assert sizes(predict("ct", "--per", "patient", "--json")) == {"7 of North": 2, "7 of South": 1, "8": 1}


@pytest.mark.parametrize("series", ["", "ct/"])
def test_a_row_for_another_patient_never_names_a_file_of_the_same_name(predict, series):
    for name in ("1.png", "2.png"):
        write(f"new/ann/{series}{name}", coloured("blue"))
    rows = ["path,case", f"ann/{series}1.png,A", f"bob/{series}1.png,B", f"bob/{series}2.png,B"]
    write("cases.csv", "\n".join(rows).encode())
    done = predict("new", "--table", "cases.csv", "--per", "case", "--json")
    assert sizes(done) == {"A": 1, f"new/ann/{series}2.png": 1}


def test_a_name_that_several_files_have_needs_its_folders(predict):
    write("scans/bob/ann_1.png", coloured("green"))
    write("cases.csv", b"path,case\nann_1.png,A\n")
    assert "write its folders" in str(predict("scans", "--table", "cases.csv", "--per", "case").exception)


def test_a_table_names_the_groups_by_path_name_or_id(predict):
    write("old/bob_1.png", b"another file of the same name")
    rows = ["File;Case", "scans/ann/ann_1.png;7", "ann_2.png;8", "ann_3;7", "old/bob_1.png;9", "absent.png;9"]
    write("cases.csv", "\n".join(rows).encode())
    done = predict("scans", "--table", "cases.csv", "--per", "case", "--path-column", "file", "--json")
    assert sizes(done) == {"7": 2, "8": 1, "scans/bob/bob_1.png": 1}
    assert predict("scans", "--table", "cases.csv", "--per", "case", "--json").stdout == done.stdout


@pytest.mark.parametrize("head", ["file,image", "image_width,profile"])
def test_an_unclear_column_of_file_names_is_not_guessed(predict, head):
    write("cases.csv", f"{head},case\nann_1.png,bob_1.png,A\n".encode())
    assert "for --path-column" in str(predict("scans", "--table", "cases.csv", "--per", "case").exception)


def test_a_table_may_have_another_encoding(predict):
    write("cases.csv", "path,case\nann_1,Müller\nann_2,MÜLLER\nann_3,Müller\nbob_1,Bob\n".encode("cp1252"))
    done = predict("scans", "--table", "cases.csv", "--per", "case", "--encoding", "cp1252", "--json")
    assert sizes(done) == {"Müller": 3, "Bob": 1}


def test_rows_for_similar_names_name_no_image_if_any_row_is_exact(predict):
    write("cases.csv", b"path,case\nANN-01.jpg,x\nann_1.png,A\nANN-02.jpg,y\nann 2,z\nann_3.png,A\nbob 1,B\n")
    done = predict("scans", "--table", "cases.csv", "--per", "case", "--json")
    assert sizes(done) == {"A": 2, "scans/ann/ann_2.png": 1, "scans/bob/bob_1.png": 1}


@pytest.mark.parametrize("cell", ["", "unknown"])
def test_an_exact_row_without_a_group_keeps_similar_rows_away(predict, cell):
    write("cases.csv", f"path,case\nbob_1.png,{cell}\nbob-1.jpg,B\n".encode())
    assert "finds no group" in str(predict("scans", "--table", "cases.csv", "--per", "case").exception)


def test_a_table_without_an_exact_row_names_images_by_their_words_and_says_so(predict):
    write("cases.csv", b"path,case\nANN-01.jpg,A\nANN-02.jpg,A\nann 3,A\nbob 1,B\n")
    done = predict("scans", "--table", "cases.csv", "--per", "case", "--json")
    assert sizes(done) == {"A": 3, "B": 1} and "no row names an image exactly" in done.stderr


@pytest.mark.parametrize(("one", "other", "is_warned"), [("07", "7", True), ("a-1", "a_1", True), ("7", "7.0", False)])
def test_ids_that_a_column_of_groups_keeps_apart_are_joined_with_a_warning(predict, one, other, is_warned):
    write("cases.csv", f"path,case\nann_1,{one}\nann_2,{other}\nann_3,unknown\nbob_1,unknown\n".encode())
    done = predict("scans", "--table", "cases.csv", "--per", "case", "--json")
    assert sizes(done) == {one: 2, "scans/ann/ann_3.png": 1, "scans/bob/bob_1.png": 1}
    assert (f"{one!r} and {other!r} are one group" in done.stderr) == is_warned


def test_an_unreadable_image_is_reported_and_its_group_is_answered_without_it(predict):
    write("scans/bob/cut.png", coloured("blue")[:40])
    done = predict("scans", "--per", "folder", "--json")
    document = json.loads(done.stdout)
    assert done.exit_code == 1 and [one["image"] for one in document["unreadable"]] == ["scans/bob/cut.png"]
    assert [group["images"] for group in document["groups"]] == [3, 1]


@pytest.mark.parametrize(
    ("words", "cause"),
    [
        ("--csv --json", "either --json or --csv"),
        ("--per ward", "--per takes patient, folder"),
        ("--per patient", "only DICOM files have a patient id"),
        ("--per {group}.jpg", "finds no group for any image"),
        ("--per {group}/*.jpg", "finds no group for any image"),
        ("--per {group}/nothing/*", "finds no group for any image"),
        ("--per {group}/{ward}", "which is none of"),
        ("--per {group}/**/x.png", "finds no group for any image"),
        ("--table t.csv --per case --encoding latin-99", "is not an encoding"),
        ("--table t.csv", "--table needs --per"),
        ("--table absent.csv --per case", "cannot read absent.csv"),
        ("--table t.csv --per cases", "did you mean 'case'"),
        ("--table t.csv --per case --path-column file", "no column 'file' for --path-column"),
        ("--table t.csv --per path --path-column case", "no row of t.csv names one of the images"),
        ("--table t.csv --per case", "is in the group 'y' here, and in 'x' above"),
    ],
)
def test_a_mistake_names_its_cause_and_prints_no_answer(predict, words, cause):
    write("t.csv", b"path,case\nann_1.png,x\nann_1,y\n")
    done = predict("scans", *words.split())
    assert getattr(done.exception, "exit_code", done.exit_code) == 2 and done.stdout == ""
    assert cause in f"{done.exception} {done.stderr}"


class Watching(io.RawIOBase):
    """An output that keeps nothing but the traced memory at every 250th write.

    It collects the garbage first: `json.dumps` leaves cycles, and Python keeps freed objects for reuse until then.
    """

    def __init__(self):
        self.writes, self.memory = 0, np.zeros(1000, np.int64)

    def writable(self):
        return True

    def write(self, data):
        if self.writes % 250 == 249:
            gc.collect()
            self.memory[self.writes // 250] = tracemalloc.get_traced_memory()[0]
        self.writes += 1
        return len(data)


@pytest.mark.parametrize("form", [[], ["--csv"], ["--json"]], ids=str)
def test_memory_does_not_grow_with_the_number_of_images(run, form, tmp_path, monkeypatch):
    monkeypatch.setattr(given_images, "AHEAD", 50)
    monkeypatch.setattr("sys.intern", str)  # pathlib interns names, and Python rebuilds that large table now and then
    answer = Answer(torch.tensor([0.2, 0.3, 0.5]))
    monkeypatch.setattr(Classifier, "_answers", lambda _, paths: (answer for _ in paths))
    for i in range(3000):
        write(tmp_path / f"{i // 50}/{i % 50}.png", b"")

    def highest(*images):
        tracemalloc.start()
        try:
            with io.TextIOWrapper(out := Watching()) as text, redirect_stdout(text):
                cli(["predict", str(run), *map(str, images), "--plugin", TOY, *form], standalone_mode=False)
        finally:
            tracemalloc.stop()
        return out.writes, out.memory.max()

    highest(tmp_path / "0")
    (_, few), (writes, many) = highest(*(tmp_path / str(i) for i in range(10))), highest(tmp_path)
    assert writes >= 3000 and many - few < 20 * 2500  # bytes for each further image; its path alone takes 300
