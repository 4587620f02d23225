"""One recipe gives one row per image, whichever key names a table."""

import csv
import json
from pathlib import Path

import pytest

from quorate import ConfigError, DataError
from quorate.data.image_contents import with_contents
from quorate.data.reading.data_params import data_of, recipe_of
from quorate.data.reading.fields import MAIN, Column, Combined, field_text, parse_field
from quorate.data.reading.path_fields import Place
from quorate.data.reading.rows import ImageRow, ImageRows
from quorate.data.splitting.owners import owners_of
from quorate.data.splitting.run_split import Splitter
from quorate.discovery.decision import decide
from quorate.discovery.options import Question
from tests.support.layouts import photos
from tests.support.product import Choices, Data
from tests.support.reading import read_data, read_table, warning_kinds

COUNT = 48
PETS = ("cat", "dog")


@pytest.fixture(autouse=True)
def _images(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    photos("data/images/s{i}.png", (8, 8), i=range(COUNT))


def _write(header, rows, name="data/t.csv"):
    with open(name, "w", newline="") as file:
        csv.writer(file).writerows([header.split(","), *rows])
    return name


def _init(**choices):
    """The images that `init` reads, and its warnings by kind."""
    trial = decide(Path("data").absolute(), Choices(match="name", **choices), Path("cache")).trial
    assert data_of(recipe_of(trial.data)).params == trial.data.params
    findings = (*trial.images.findings, *trial.reading.findings)
    return trial.images, {own.kind: own.text for own in findings if own.level == "warning"}


def _numbers(images):
    return [int(path.stem[1:]) for path in images.paths]


def _groups(images):
    pairs = list(zip(_numbers(images), images.groups, strict=False))
    return sorted(sorted(n for n, own in pairs if own == group) for group in set(images.groups) - {""})


def _patients(path=lambda n: f"images/s{n}.png", patient=lambda n: f"P{n // 4}"):
    return _write("path,label,patient", [(path(n), PETS[n // 4 % 2], patient(n)) for n in range(COUNT)])


def test_each_image_has_a_row_with_its_roles_or_the_reason_why_it_is_left_out():
    rows = ["s0,cat,A,007,train,", "s1,dog,B,7,Test,", "s2,,A,8,train,", "s3,cat,A,9,,", "s4,cat,A,9,train,x"]
    file = _write("id,dx,site,patient,set,bad", [row.split(",") for row in rows])
    roles = {"class": "dx", "owner": "site", "group": "patient", "split": "set", "skip": "bad=x"}
    params = {"file": file, "root": "data/images", "key": "id", "roles": roles}
    found = ImageRows(recipe_of(Data(name="csv", params=params))).all
    assert found[:2] == [
        ImageRow("s0.png", ("cat",), "A", group="7", split="train"),
        ImageRow("s1.png", ("dog",), "B", group="7", split="test"),
    ]
    assert [row.left_out for row in found[2:]] == ["no label", "no split", "bad=x"]


TABLES = {
    "zeros": {"patient": lambda n: ("{}", "{:04}", "{}.0", " {:02}")[n % 4].format(n // 4)},
    "case and separators": {"patient": lambda n: ("P{}", "p-{}", "P_{:03}", "p {}")[n % 4].format(n // 4)},
    "missing": {"patient": lambda n: f"P{n // 4}" if n < 36 else ("NA", "n/a", "NULL", "?", "#N/A", "")[n % 6]},
    "Windows": {"path": lambda n: f"D:\\scans\\s{n}.png"},
    "Label Studio": {"path": lambda n: f"/data/upload/1/{n:08x}-s{n}.png"},
    "converted": {"path": lambda n: f"s{n}.dcm"},
    "partly converted": {"path": lambda n: f"images/s{n}.{'dcm' if n % 3 else 'png'}"},
}


@pytest.mark.parametrize("kind", TABLES)
def test_the_patients_are_the_same_in_the_main_table_and_in_a_side_table(kind):
    expected = [list(range(n, n + 4)) for n in range(0, 36 if kind == "missing" else COUNT, 4)]
    _patients(**TABLES[kind])
    main, _ = _init()
    tables = {"t.csv": {"key": "path", "any_extension": True}}
    side = read_data(
        "folder", root="data", match="name", roles={"class": "t.csv:label", "group": "t.csv:patient"}, tables=tables
    )
    old = read_data("folder", root="data", groups={"table": "t.csv", "image": "path", "column": "patient"})
    assert len(main) == COUNT and main.paths == tuple(path.absolute() for path in side.paths)
    assert main.group_spellings == side.group_spellings
    assert _groups(main) == _groups(side) == _groups(old) == expected


@pytest.mark.parametrize(
    ("kind", "groups", "warning"),
    [("zeros", 34, "divided groups"), ("case and separators", 48, "divided groups"), ("missing", 13, "missing id")],
)
def test_an_older_experiment_keeps_its_groups_and_gets_a_warning_that_roles_cure(kind, groups, warning):
    file = _patients(**TABLES[kind])
    images = read_table(file, columns={"group": "patient"})
    assert len(_groups(images)) == groups and warning in warning_kinds(images)
    assert warning not in warning_kinds(read_table(file, roles={"group": "patient"}))


@pytest.mark.parametrize(("path", "warning"), [("s{}.dcm", "other extensions"), ("other{}.png", "no group")])
def test_a_side_table_that_misses_its_images_gets_a_warning(path, warning):
    _patients(path=path.format)
    images = read_data("folder", root="data", roles={"group": "t.csv:patient"}, tables={"t.csv": {"key": "path"}})
    assert not images.groups and warning in warning_kinds(images)


@pytest.mark.parametrize("word", ["missing", "\\N", "999", "-1", "0"])
def test_another_word_for_unknown_patients_gets_a_warning(word):
    _patients(patient=lambda n: f"P{n // 4}" if n < 32 else word)
    assert "missing id" in _init()[1]


@pytest.mark.parametrize(("before", "after"), [("columns", "roles"), ("roles", "columns")])
def test_new_images_of_a_patient_stay_in_its_part_if_the_next_run_names_it_by_another_key(before, after):
    def month(start, key):
        rows = [(f"images/s{start + n}.png", PETS[n % 2], f"P{n:03}") for n in range(24)]
        images = with_contents(read_table(_write("path,label,patient", rows), **{key: {"group": "patient"}}))
        return images, owners_of(images, Data(), seed=start)

    def tested(owners):
        (owner,) = owners.clients.values()
        return {n % 24 for n in _numbers(owner.images.take(owner.parts.test))}

    first, second = month(0, before), month(24, after)
    later = Splitter(Data(), seed=24)
    record, _ = later.decide(second[0], [Splitter(Data(), seed=0).decide(first[0])[0]])
    assert tested(later.owners(second[0], record)) == tested(first[1]) != tested(second[1])


def test_two_words_for_unknown_patients_do_not_hide_each_other():
    _patients(patient=lambda n: f"P{n // 2}" if n < 28 else ("missing", "not recorded")[n % 2])
    assert "missing id" in _init()[1]


@pytest.mark.parametrize("ending", [",0", ".00"])
def test_an_id_with_other_decimals_gets_a_warning(ending):
    _patients(patient=lambda n: f"{n // 2}{ending * (n % 2)}")
    assert "divided groups" in _init()[1]


def test_wrong_paths_are_refused_before_a_long_table_is_read():
    Path("long.csv").write_text("path,label\n" + "".join(f"D:/{n}.png,cat\n" for n in range(2000)) + '"broken')
    with pytest.raises(DataError, match="row 2: "):
        read_table("long.csv")


def test_columns_still_change_an_experiment_that_has_a_key():
    params = {"key": "path", "roles": {"class": "label", "group": "patient"}}
    images = read_table(_patients(), columns={"label": "patient", "group": None}, **params)
    assert (len(images.classes), images.groups) == (12, ())


@pytest.mark.parametrize("roles", [{}, {"class": "label", "labels": "label"}, {"class": "label", "group": "folder1"}])
def test_roles_that_cannot_work_are_refused(roles):
    with pytest.raises(ConfigError):
        read_table(_patients(), key="path", roles=roles)


@pytest.mark.parametrize("title", ["dx", "name", "folder1", "name:x", "HER2+", "a+b", "t.csv:x", "ratio: a/b"])
def test_any_title_can_be_written_as_a_field(title):
    column, tables = Column(MAIN, title), [MAIN, "t.csv"]
    for field in (column, Combined((Place(1), column)), Combined((Column("t.csv", "x"), column, Place(2)))):
        assert parse_field(field_text(field, tables), tables) == field


# --- cells that are not understood


def _flags(cell, places):
    rows = [(f"s{n}", n % 2, cell if n in places else n // 2 % 2, n // 4 % 2) for n in range(COUNT)]
    _write("image,Edema,Mass,Fracture", rows)


@pytest.mark.parametrize("roles", [{}, {"class": ("Edema+Mass+Fracture",)}])
@pytest.mark.parametrize("cell", ["maybe", "2", "#REF!"])
def test_one_odd_cell_leaves_out_its_image_and_not_its_column(cell, roles):
    _flags(cell, [7])
    images, warnings = _init(roles=roles)
    assert (images.objective, images.classes) == ("multi_label", ("Edema", "Fracture", "Mass"))
    assert set(range(COUNT)) - set(_numbers(images)) == {7}
    assert all(text in warnings["unknown cells"] for text in ("row 9", "Mass", repr(cell)))


def test_rows_without_a_one_that_change_the_task_are_named():
    _write("image,cat,dog", [(f"s{n}", *("10", "01", "00")[n % 3]) for n in range(COUNT)])
    assert "rare lists" in _init()[1]


def test_a_column_with_many_odd_cells_is_named():
    _flags("u", range(20))
    images, warnings = _init()
    assert images.classes == ("Edema", "Fracture") and "'Mass'" in warnings["unknown cells"]


def test_one_odd_cell_does_not_remove_the_split():
    parts = ["tset", *["test"] * 11, *["train"] * 36]
    _write("image,label,split", [(f"s{n}", PETS[n % 2], part) for n, part in enumerate(parts)])
    images, warnings = _init()
    assert (len(images), images.parts.count("test")) == (47, 11) and "'tset'" in warnings["unknown cells"]


@pytest.mark.parametrize(
    ("header", "usual", "odd"),
    [("image,label", [["cat"], ["dog"]], ["cat|dog"]), ("image,cat,dog", ["10", "01"], "11")],
)
def test_one_row_that_changes_the_task_is_named(header, usual, odd):
    _write(header, [(f"s{n}", *(odd if n == 7 else usual[n % 2])) for n in range(COUNT)])
    images, warnings = _init()
    assert images.objective == "multi_label" and "s7.png" in warnings["rare lists"]


# --- Label Studio


def _export(rows):
    def cell(labels):
        return json.dumps({"choices": labels}) if labels[1:] else labels[0]

    cells = [(who, cell(labels), f"/data/upload/1/{n:08x}-s{n}.png") for n, who, labels in rows]
    return _write("annotator,choice,image", cells)


@pytest.mark.parametrize("other", ["dog", "dog, small", "Kröte"])
def test_several_choices_are_several_labels(other):
    answers = [["cat"], [other], ["cat", other]]
    file = _export((n, 1, answers[n % 3]) for n in range(COUNT))
    images, _ = _init()
    assert list(map(set, images.texts)) == [set(answers[n % 3]) for n in _numbers(images)]
    older = read_table(file, root="data", match="name", columns={"path": "image", "label": "choice"})
    assert len(older.classes) == 3 and "lists as classes" in warning_kinds(older)


@pytest.mark.parametrize(("further", "objective"), [([], "single_label"), (["blurred"], "multi_label")])
def test_images_on_which_annotators_disagree_are_left_out(further, objective):
    second = [(n, 2, [*further, PETS[(n + (n < 6)) % 2]]) for n in range(COUNT)]
    _export([*((n, 1, [PETS[n % 2], *further]) for n in range(COUNT)), *second])
    images, warnings = _init()
    assert (images.objective, sorted(_numbers(images))) == (objective, list(range(6, COUNT)))
    assert "annotators disagree" in warnings


def test_the_rows_of_one_annotator_are_several_labels():
    _export([*((n, n % 3, [PETS[n % 2]]) for n in range(COUNT)), *((n, n % 3, ["blurred"]) for n in range(20))])
    images, warnings = _init(columns={"labels": "choice"})
    assert images.class_counts().tolist() == [20, 24, 24] and not warnings


def test_an_older_experiment_keeps_the_labels_of_both_annotators_with_a_warning():
    file = _export([(0, 1, ["cat"]), (0, 2, ["dog"])])
    images = read_table(file, root="data", match="name", columns={"path": "image", "labels": "choice"})
    assert images.texts == (PETS,) and warning_kinds(images) == {"annotators disagree"}


def test_a_task_that_nobody_has_annotated_is_not_an_image_without_findings():
    _export([*((n, 1, ["blurred", PETS[n % 2]]) for n in range(40)), (40, 1, [""]), (41, "", [""])])
    assert sorted(_numbers(_init()[0])) == list(range(41))


def test_annotators_who_write_one_number_differently_agree():
    _export([(n, who, [f"{n % 2}{ending}"]) for n in range(COUNT) for who, ending in ((1, ""), (2, ".0"))])
    images, warnings = _init()
    assert (len(images), images.classes, warnings) == (COUNT, ("0", "1"), {})


def test_annotators_in_a_column_with_another_title_are_asked_about():
    _write(
        "image,rater,label", [(f"s{n}", who, PETS[(n + who * (n < 12)) % 2]) for n in range(COUNT) for who in (0, 1)]
    )
    with pytest.raises(Question, match="column annotator"):
        _init()


def test_several_choices_in_json_are_several_labels():
    answers = ["cat", "black and white", {"choices": ["cat", "black and white"]}]
    records = [{"image": f"/data/upload/1/s{n}.png", "choice": answers[n % 3]} for n in range(COUNT)]
    Path("data/export.json").write_text(json.dumps(records))
    images, _ = _init()
    assert (len(images), images.classes, images.class_counts().tolist()) == (
        COUNT,
        ("black and white", "cat"),
        [32, 32],
    )
    assert "lists as classes" in _init(roles={"class": ("choice",)})[1]


def test_outside_label_studio_a_row_without_an_annotator_has_no_finding():
    _write("image,labels,annotator", [(f"s{n}", *(("cat|dog", "ann") if n % 2 else ("", ""))) for n in range(COUNT)])
    assert len(_init()[0]) == COUNT


def test_a_column_of_folds_beside_labels_gets_no_warning():
    _write("image,cat,dog,fold", [(f"s{n}", n % 2, 1 - n % 2, n % 3) for n in range(COUNT)])
    assert not _init()[1]
