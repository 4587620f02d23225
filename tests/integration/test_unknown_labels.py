"""With a column of 0 and 1 for each label, a label of an image can be unknown."""

from pathlib import Path

import numpy as np
import pytest

import quorate
from quorate import ConfigError, DataError, QuorateError
from quorate.data.datasets.csv import Csv
from quorate.data.image_list_cache import ImageListCache
from quorate.data.label_matrix import label_matrix
from quorate.data.reading.data_params import data_of, recipe_of
from quorate.data.splitting.owners import owners_of
from quorate.discovery.decision import decide
from quorate.schemas.objective import ABSENT, PRESENT, UNKNOWN
from quorate.use.labelled.trained_reading import Trained, TrainedReading
from tests.support.layouts import found, photos
from tests.support.product import Choices, Data, read_images
from tests.support.reading import read_data, read_table, warning_kinds
from tests.support.workbooks import workbook

COUNT = 24
SIGNS = {PRESENT: "1", ABSENT: "0", UNKNOWN: "?"}
AB = ("A", "B")


@pytest.fixture(autouse=True)
def _images(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    photos("data/s{i}.png", (8, 8), i=range(COUNT))


def _write(header, rows, name="data/t.csv", first=0):
    """Write a table whose rows are about s0.png, s1.png and so on."""
    lines = [f"path,{header}", *(f"s{n}.png,{row}" for n, row in enumerate(rows, first))]
    Path(name).write_text("\n".join([*lines, ""]))
    return name


def _signs(images, labels=AB):
    """For the number of each image a text such as `1?`: it has the first label, and the second is unknown."""
    rows = ("".join(SIGNS[value] for value in row) for row in label_matrix(images, labels).tolist())
    return dict(sorted(zip((int(path.stem[1:]) for path in images.paths), rows, strict=True)))


def _read(rows, header="A,B", **params):
    return read_table(_write(header, rows), **{"key": "path", "label_columns": AB} | params)


def _init(**choices):
    trial = decide(Path("data").absolute(), Choices(**choices), Path("cache")).trial
    assert data_of(recipe_of(trial.data)).params == trial.data.params
    return trial


def _texts(images):
    return {finding.kind: finding.text for finding in images.findings}


# --- cells


@pytest.mark.parametrize("key", ["path", ()])
@pytest.mark.parametrize("cell", ["-1", "-1.0", "\N{MINUS SIGN}1", "", "NaN", "NA", "n/a", "#N/A", "?"])
def test_an_uncertain_or_empty_cell_among_zeros_is_unknown(cell, key):
    images = _read(["1,0", "0,1", f"1,{cell}", f"{cell},0", f"{cell},{cell}"], key=key)
    assert _signs(images) == {0: "10", 1: "01", 2: "1?", 3: "?0"}
    assert images.recorded == AB and "s4.png" in _texts(images)["no label"]


@pytest.mark.parametrize(
    ("rows", "signs"),
    [
        (["1,", ",1", ","], ["10", "01", "00"]),
        (["1,", "0,1", ",", "0,NA", "0,?"], ["10", "01", "?0", "00", "0?"]),
        (["1,", "0,"], ["1?", "0?"]),
        (["1,", ","], ["10", "00"]),
        (["1,0", "0,1", "1"], ["10", "01", "1?"]),
    ],
    ids=["ticks", "ticks beside zeros", "empty beside zeros", "empty beside ticks", "a short row"],
)
def test_an_empty_cell_is_absent_only_among_ticks(rows, signs):
    assert list(_signs(_read(rows)).values()) == signs


def test_each_owner_in_one_table_has_its_own_empty_cells():
    rows = ["x,1,1", "x,0,", "y,1,", "y,0,", "z,1,", "z,,1", "z,,", "idle,,"]
    images = _read(rows, "site,A,B", roles={"owner": "site"})
    assert list(_signs(images).values()) == ["11", "00", "1?", "0?", "10", "01", "00"]


def test_the_user_can_say_that_empty_cells_are_unknown_also_among_ticks():
    rows, roles = ["x,1,0", "x,0,1", "registry,1,"], {"owner": "site"}
    ticked = _read(rows, "site,A,B", roles=roles)
    assert _signs(ticked)[2] == "10" and any("empty=unknown" in finding.option for finding in ticked.findings)
    told = _read(rows, "site,A,B", roles=roles, unknown_labels={"empty": "unknown"})
    assert _signs(told)[2] == "1?" and "ticks" not in {finding.kind for finding in told.findings}


def test_a_row_that_the_end_of_the_file_cuts_off_is_not_read():
    Path("data/t.csv").write_text("path,A,B\ns0.png,1,\ns1.png,,1\ns2.png,1")
    images = read_table("data/t.csv", key="path", label_columns=AB)
    assert _signs(images) == {0: "10", 1: "01"} and warning_kinds(images) == {"unknown cells"}


def test_a_workbook_has_unknown_labels_too():
    rows = [["path", "A", "B"], ["s0.png", 1, 0], ["s1.png", 0, 1], ["s2.png", -1, 1], ["s3.png", 1, None]]
    images = read_table(workbook(Path("data/t.xlsx"), {"labels": rows}), key="path", label_columns=AB)
    assert list(_signs(images).values()) == ["10", "01", "?1", "1?"]


def test_a_label_without_a_one_is_recorded_but_no_class():
    images = _read(["1,0", "0,0"])
    assert (images.classes, images.recorded, images.unknown) == (("A",), AB, ())
    assert _signs(images, "ABC") == {0: "10?", 1: "00?"}


def test_a_list_of_labels_has_none_that_is_unknown():
    images = read_table(_write("labels", ["A", "A|B", ""]))
    assert _signs(images, "ABC") == {0: "100", 1: "110", 2: "000"}


def test_an_annotator_who_does_not_know_contradicts_nobody():
    rows = [
        "s0.png,x,1,0",
        "s0.png,y,-1,0",
        "s1.png,x,1,0",
        "s1.png,y,0,0",
        "s2.png,x,0,",
        "s2.png,y,,",
        "s3.png,x,0,1",
    ]
    Path("data/t.csv").write_text("\n".join(["path,annotator,A,B", *rows, ""]))
    assert _signs(read_table("data/t.csv", key="path", label_columns=AB)) == {0: "10", 2: "0?", 3: "01"}


# --- several tables


def _two_tables(one="A,B", other="B,C", **params):
    _write(one, ["1,0", "0,1"], "data/x.csv")
    _write(other, ["1,0", "0,1"], "data/y.csv", first=2)
    titles = sorted({*one.split(","), *other.split(",")})
    return read_table("data/{owner}.csv", key="path", label_columns=titles, **params)


def test_a_column_that_a_table_lacks_is_unknown():
    assert list(_signs(_two_tables(), "ABCD").values()) == ["10??", "01??", "?10?", "?01?"]


def test_a_lacking_column_that_means_absent_does_so_for_the_labels_of_other_sites():
    images = _two_tables(unknown_labels={"no_column": "absent"})
    assert list(_signs(images, "ABCD").values()) == ["1000", "0100", "0100", "0010"]


def test_columns_of_two_owners_that_get_one_name_are_one_label():
    images = _two_tables(classes={"C": "A"})
    assert list(_signs(images).values()) == ["10", "01", "01", "10"]
    assert (images.recorded, images.unknown) == (AB, ())


def test_columns_of_one_table_that_get_one_name_are_absent_only_if_all_are():
    images = _read(["1,-1,0", "0,-1,1", "0,0,1"], "A,C,B", label_columns=["A", "C", "B"], classes={"C": "A"})
    assert list(_signs(images).values()) == ["10", "?1", "01"]


def test_side_tables_have_label_columns_too():
    _write("A,B", ["1,1", "0,-1", ",0"], "data/x.csv")
    _write("C", ["x", "", "x"], "data/y.csv", first=1)
    params = {"roles": {"labels": "x.csv:A+x.csv:B+y.csv:C"}, "tables": {f"{n}.csv": {"key": "path"} for n in "xy"}}
    assert _signs(read_data("folder", root="data", **params), "ABC") == {0: "11?", 1: "0?1", 2: "?00", 3: "??1"}
    images = read_data("folder", root="data", unknown_labels="absent", **params)
    assert list(_signs(images, "ABC").values()) == ["110", "001", "000", "001"]


# --- what the user says that they mean

MIXED = ["1,0", "0,1", "-1,", ",-1", "0,"]


@pytest.mark.parametrize(
    ("meanings", "signs"),
    [
        ("absent", ["00", "00", "00"]),
        ("present", ["11", "11", "01"]),
        ({"empty": "absent"}, ["?0", "0?", "00"]),
        ({"empty": "absent", "uncertain": "present"}, ["10", "01", "00"]),
        ("unknown", ["0?"]),
    ],
)
def test_each_kind_can_have_a_meaning(meanings, signs):
    assert list(_signs(_read(MIXED, unknown_labels=meanings)).values()) == ["10", "01", *signs]


@pytest.mark.parametrize("value", ["no", "", 0, False, ["absent"], {"blank": "absent"}, {"empty": None}, "x" * 9999])
def test_a_wrong_meaning_is_refused(value):
    with pytest.raises(QuorateError) as in_experiment:
        _read(MIXED, unknown_labels=value)
    with pytest.raises(ConfigError) as in_python:
        quorate.init("data", unknown=value)
    assert max(len(str(in_experiment.value)), len(str(in_python.value))) < 300


def test_a_meaning_needs_label_columns_and_is_stored_only_if_it_is_given():
    with pytest.raises(QuorateError, match="unknown_labels"):
        _read(["1,0", "0,1"], one_hot=True, unknown_labels="absent")
    assert "unknown_labels" not in Csv.Params(file="t.csv", label_columns=AB).model_dump()


def test_the_notes_count_by_kind_and_by_label():
    texts = _texts(_read(["1,0", "0,1", "-1,0", "0,", "1,", "1,-1"]))
    assert texts["unknown labels"].startswith("4 of 12 ") and "2 empty, 2 uncertain" in texts["unknown labels"]
    assert "B (3), A (1)" in texts["unknown by label"]


def test_minus_one_in_the_place_of_zero_gets_a_warning():
    rows = ["1,-1", "-1,1", "1,1"]
    assert warning_kinds(_read(rows)) == {"never absent"}
    assert not warning_kinds(_read(rows, unknown_labels="absent"))


@pytest.mark.parametrize(("own", "signs"), [({}, ["10", "01"]), ({"uncertain": "unknown"}, ["?0", "0?"])])
def test_new_images_get_the_meanings_of_the_run_unless_the_user_names_others(own, signs):
    source = Path(_write("A,B", MIXED * 4)).absolute()
    run = Csv.Params(
        file="t.csv", key="path", label_columns=AB, unknown_labels={"empty": "absent", "uncertain": "present"}
    )
    reading = TrainedReading(
        source,
        Choices(unknown_labels=own),
        Path("cache"),
        trained=Trained(run.recipe()),
        known=AB,
        objective="multi_label",
    )
    assert list(_signs(reading.read().images).values())[2:4] == signs
    assert "--unknown empty=absent" in str(reading.added)


# --- they stay with their images


def test_owners_and_the_stored_list_keep_unknown_labels():
    data = Data(name="csv", params={"file": _write("A,B", ["1,0", "0,1", "1,", "-1,0"] * 6), "label_columns": AB})
    images = read_images(data, Path("cache"))
    (owner,) = owners_of(images, data, seed=0).clients.values()
    cache = ImageListCache(Path("lists"))
    cache.get("key", lambda: images, refresh=True)
    assert _signs(owner.images, "ABC") == _signs(cache.load("key"), "ABC") == _signs(images, "ABC")
    assert _signs(images.take(np.array([0])), "ABC") == {0: "10?"}


def test_a_correction_settles_only_the_labels_that_it_names():
    params = {"file": _write("A,B,C", ["0,1,1", "1,-1,-1", "1,0,0"]), "label_columns": ["A", "B", "C"]}
    corrections = _write("labels", ["B"], "data/fixed.csv", first=1)
    images = read_images(Data(name="csv", params=params, corrections=corrections), Path("cache"))
    assert _signs(images, "ABCD") == {0: "011?", 1: "01??", 2: "100?"}
    assert images.unknown == ((), ("C",), ())


# --- init


@pytest.mark.parametrize("roles", [{}, {"class": ("Edema+Mass+Effusion",)}])
def test_one_uncertain_cell_drops_neither_its_label_nor_its_image(roles):
    _write("Edema,Mass,Effusion", [f"{n % 2},{-1 if n == 7 else n // 2 % 2},{n // 4 % 2}" for n in range(COUNT)])
    images = _init(roles=roles).images
    assert (images.classes, len(images)) == (("Edema", "Effusion", "Mass"), COUNT)
    assert _signs(images, ["Edema", "Mass"])[7] == "1?" and sum(map(len, images.unknown)) == 1


def test_init_reads_the_layout_of_chexpert():
    findings = ["1.0,,,", ",1.0,,0.0", ",-1.0,1.0,", ",,0.0,1.0", ",0.0,,-1.0", ",1.0,-1.0,"]
    rows = [f"{n % 2},{30 + n},Frontal,{'moved' * (n == 3)},,{findings[n % 6]}" for n in range(COUNT)]
    _write("Sex,Age,Frontal/Lateral,Remark,Unused,No Finding,Edema,Mass,Fracture", rows)
    labels = ("No Finding", "Edema", "Mass", "Fracture")
    images = _init().images
    assert images.recorded == labels and "No Finding" in _texts(images)["ticks"]
    assert list(_signs(images, labels).values())[:3] == ["1???", "01?0", "0?1?"]
    images = _init(unknown_labels={"empty": "absent", "uncertain": "present"}).images
    assert list(_signs(images, labels).values())[:3] == ["1000", "0100", "0110"]


@pytest.mark.parametrize("roles", [{}, {"group": ()}, "all titles"])
@pytest.mark.parametrize(
    "headers",
    [("A,B", "B,C"), ("A,B", "C,D,E"), ("A,B", "C"), ("A", "B,C"), ("A", "B"), ("Age,A", "B,C"), ("A,B", "b,C")],
)
def test_init_takes_the_union_of_the_owners_columns(headers, roles):
    for first, (owner, header) in enumerate(zip(("north", "south"), headers, strict=True)):
        photos(f"data/{owner}/s{{i}}.png", (8, 8), i=range(100 * first, 100 * first + 16))
        titles = header.split(",")
        rows = [
            ",".join(str(40 + n if own == "Age" else n >> i & 1) for i, own in enumerate(titles)) for n in range(16)
        ]
        _write(header, rows, f"data/{owner}/labels.csv", 100 * first)
    north, south = ({*header.upper().split(",")} - {"AGE"} for header in headers)
    roles = {"class": ("+".join(sorted(north | south)),)} if roles == "all titles" else roles
    images = _init(exclude=("./*.png",), roles=roles).images
    assert (set(images.classes), len(images)) == (north | south, 32)
    unknown = {(owner, frozenset(own)) for owner, own in zip(images.clients, images.unknown, strict=True)}
    assert unknown == {("north", frozenset(south - north)), ("south", frozenset(north - south))}


@pytest.mark.parametrize(
    ("rows", "objective", "count"),
    [
        (["1,0", "0,1", "1,", ",1"] * 6, "multi_label", 24),
        (["1,0", "0,1", "-1,0", "0,1"] * 6, "multi_label", 24),
        (["1,", ",1", "1,1"] * 8, "multi_label", 24),
        (["1,", ",1"] * 12, "single_label", 24),
        (["1,0", "0,1", ","] * 8, "single_label", 16),
        (["1,0", "0,1"] * 11 + ["1,0", "-1,0"], "single_label", 23),
    ],
)
def test_unknown_cells_are_not_taken_for_one_class_per_image(rows, objective, count):
    _write("A,B", rows)
    images = _init().images
    assert (images.objective, len(images)) == (objective, count)
    assert ("unknown cells" in warning_kinds(images)) == (count < COUNT)


def test_chosen_columns_of_patients_with_unknown_cells_give_several_labels():
    photos("data/p{p}/s{i}.png", (8, 8), p=range(12), i=range(2))
    rows = [f"p{n},{('1,0', '0,1', '-1,1', '1,')[n % 4]}" for n in range(12)]
    Path("data/patients.csv").write_text("\n".join(["id,A,B", *rows, ""]))
    images = _init(exclude=("./*.png",), roles={"class": ("A+B",)}).images
    assert (images.classes, images.unknown.count(("A",)), images.unknown.count(("B",))) == (AB, 6, 6)


@pytest.mark.parametrize(
    ("options", "written"),
    [
        ("", None),
        ("--unknown absent", dict.fromkeys(("empty", "uncertain", "no_column"), "absent")),
        ("--unknown empty=absent", {"empty": "absent"}),
        (
            "--unknown uncertain=present --unknown absent",
            {"empty": "absent", "uncertain": "present", "no_column": "absent"},
        ),
    ],
)
def test_init_writes_the_meanings_of_its_option(options, written):
    _write("A,B", MIXED * 4)
    result = found("data", *options.split())
    assert result.params.get("unknown_labels") == written
    assert ("unknown labels" in result.kinds) == ("--unknown absent" not in options)


def test_init_warns_if_the_option_has_no_effect():
    _write("label", ["cat", "dog"] * 12)
    result = found("data", "--unknown", "absent")
    assert "unused meanings" in result.warnings and "unknown_labels" not in result.params


def test_check_counts_the_unknown_labels():
    _write("A,B", MIXED * 4)
    findings = quorate.check(quorate.init("data", backbone="small", unknown={"empty": "absent"}, verbose=False))
    assert not findings.problems and any(line.startswith("8 of 40 ") for line in findings.summary)


def test_a_table_without_a_known_label_is_refused():
    with pytest.raises(DataError, match="no row has a label"):
        _read(["-1,-1", "-1,?"])
