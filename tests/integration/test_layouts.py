"""Path patterns, and the data sets `folder` and `csv` with the parameters that describe a layout."""

import shutil
from pathlib import Path

import numpy as np
import pytest

import quorate
from quorate import DataError, PluginError
from quorate.data.reading.path_patterns import Exclusions, PathPattern
from quorate.data.splitting.run_split import Splitter
from quorate.orchestrator.experiment.starting_model import split_warnings
from quorate.plugin import Choice, Images
from quorate.schemas.names import separator_variants
from quorate.schemas.splits import SplitChanges
from tests.support.dicom_files import dicom
from tests.support.layouts import expand, found, photos, table, texts
from tests.support.product import Data, load


@pytest.fixture(autouse=True)
def _here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


def read(name: str, **params: object) -> Images:
    return load("quorate.data.datasets", Choice(name=name, params=params)).images(Path("cache"))


@pytest.mark.parametrize(
    ("pattern", "path", "fields"),
    [
        ("{owner}/{class}/{group}/*.dcm", "a/b/c/1.DCM", {"owner": "a", "class": "b", "group": "c"}),
        ("{owner}/{class}/*.dcm", "a/b/c/1.dcm", None),
        ("{class}/{owner}", "a/b/1.png", {"class": "a", "owner": "b"}),
        ("{class}\\*", "a/1.png", {"class": "a"}),
        ("{class}_*.jpg", "pitted_surface_1.jpg", {"class": "pitted_surface"}),
        ("{class}_{group}_{number}.*", "cat_p7_12.jpg", {"class": "cat", "group": "p7"}),
        ("{class}{number}.*", "glass123.jpg", {"class": "glass"}),
        ("**/{class}/*", "a/1.png", {"class": "a"}),
        ("{class}/**", "a/b/c/1.png", {"class": "a"}),
        ("{split}/{class}/*", "Validation/a/1.png", {"split": "Validation", "class": "a"}),
        ("{split}/{class}/*", "ground_truth/a/1.png", None),
        ("{class}/{class}_*", "a/b_1.png", None),
        ("K\u00f6ln (1)+/{class}/*", "Ko\u0308ln (1)+/a/1.png", {"class": "a"}),
        ("{class}/*.png", "a/1xpng", None),
    ],
)
def test_what_a_pattern_matches(pattern: str, path: str, fields: dict | None) -> None:
    assert PathPattern(pattern).match(path) == fields


def test_an_exclusion_without_a_slash_matches_at_any_depth() -> None:
    excluded = Exclusions(["*_mask.png", "old/", "a/b"])
    paths = ["x/y/1_MASK.png", "x/old", "a/b", "x/a/b", "x/older", "1.png"]
    assert [path in excluded for path in paths] == [True, True, True, False, False, False]


@pytest.mark.parametrize(
    ("name", "params", "says"),
    [
        ("folder", {"layout": ["class/owner"]}, "a layout needs {class}"),
        ("folder", {"layout": ["/data/{class}/*"]}, "must be a path below the root"),
        ("folder", {"layout": ["../{class}/*"]}, "must be a path below the root"),
        ("folder", {"layout": ["{class}" + "*a" * 100_000]}, "over 6 wildcards"),
        ("folder", {"layout": ["{class}/*", "{owner}/{class}/*"]}, "need the same fields"),
        ("folder", {"layout": ["{class}/*"], "domains": {}}, "either `layout` or `domains`"),
        ("folder", {"split_lists": "train.txt"}, "split_lists needs {split}"),
        ("csv", {"file": "t.csv", "layout": ["{class}/*"]}, "the table gives the classes"),
        ("csv", {"file": "t.csv", "one_hot": True}, "one_hot needs label_columns"),
    ],
)
def test_wrong_parameters_are_refused(name: str, params: dict, says: str) -> None:
    with pytest.raises(PluginError, match=says):
        read(name, root="data", **params)


def test_a_layout_gives_what_the_usual_folders_give() -> None:
    photos("data/{o}/{c}/{i}.png", i=[1, 10, 2])
    usual, described = read("folder", root="data"), read("folder", root="data", layout=["{domain}/{class}/*"])
    assert (usual.paths, usual.domains, usual.classes) == (described.paths, described.domains, described.classes)


def test_links_are_followed_but_not_in_a_circle() -> None:
    photos("data/cat/{i}.png")
    photos("far/{i}.png")
    Path("data/dog").symlink_to("../far")
    Path("data/cat/again").symlink_to("..")
    assert read("folder", root="data", layout=["{class}/**"]).class_counts().tolist() == [5, 5]


def test_a_damaged_image_in_a_layout_is_refused_and_not_taken_for_a_side_file() -> None:
    photos("data/{c}/{i}.png")
    texts("data/cat/9.png")
    with pytest.raises(DataError, match=r"9\.png: not an image"):
        read("folder", root="data", layout=["{class}/*"])


def test_a_split_needs_training_images() -> None:
    photos("data/test/{c}/{i}.png")
    with pytest.raises(DataError, match="the split has no training images, only test"):
        read("folder", root="data", layout=["{split}/{class}/*"])


def _scans(template: str, patient: str) -> None:
    pixels = np.random.default_rng(0)
    for path, name in zip(expand(template), expand(f"{template}|{patient}"), strict=True):
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        Path(path).write_bytes(dicom(pixels.integers(0, 256, (8, 8), np.uint8), PatientID=name.partition("|")[2]))


@pytest.mark.parametrize("extension", [".dcm", ""])
def test_the_patient_of_a_dicom_file_is_its_group(extension: str) -> None:
    _scans("data/{c}/IM{p}{i}" + extension, "Zaphod {p}")
    result = found("data")
    assert result.images.groups == tuple(f"zaphod {path.name[2]}" for path in result.images.paths)
    assert "60 images in 6 groups" in result.said and "Zaphod" not in result.said + Path("e.yaml").read_text()


def test_one_patient_id_for_all_files_of_an_owner_is_not_used() -> None:
    _scans("data/berlin/{c}/{p}{i}.dcm", "{p}")
    _scans("data/paris/{c}/{i}.dcm", "anonymous")
    result = found("data")
    assert (
        len(set(result.images.groups)) == 6 + 1
        and result.images.groups.count("") == 10
        and "warning: all DICOM files of an owner have one" in result.said
    )


def test_check_suggests_a_column_of_patients_and_a_column_called_group_is_not_used_unasked() -> None:
    photos("{c}{p}{i}.png")
    table("t.csv", "path,label,patient_id", "{c}{p}{i}.png,{c},{p}")
    experiment = {"data": {"name": "csv", "params": {"file": "t.csv"}}, "model": "tests.support.toys:ToyBackbone"}
    assert "`roles: {group: patient_id}`" in str(quorate.check(experiment, method="fedavg").warnings)
    grouped = read("csv", file="t.csv", columns={"group": "patient_id"})
    assert (len(set(grouped.groups)), grouped.warnings) == (6, ())
    table("t.csv", "path,label,group", "{c}{p}{i}.png,{c},control")
    assert read("csv", file="t.csv").groups == ()


@pytest.mark.parametrize(
    ("text", "params", "says"),
    [
        ("path,label\n0,cat\n1,dog\n", {}, "row 2: there is no .*set data.params.root"),
        (
            "path,label\n0,cat\n",
            {"root": ".", "match": "name"},
            r"row 2: '0' may mean a/0.png or b/0.png \(leave the wrong ones out",
        ),
        ("path,label\nb/1.png,cat\n", {"root": "."}, "row 2: cannot read b/1.png: No such file"),
        ("path,label\n1,cat\n01.0,dog\n", {"root": ".", "match": "name"}, "row 3: a/1.png is listed twice"),
        ("path,label\ns3://scans/1.png,cat\n", {}, "row 2: s3://scans/1.png is a URL"),
        ("path,cat,dog\na/0.png,1,0\n", {}, r"set `label_columns: \[cat, dog\]`, and `one_hot: true`"),
        ("path,a,b\na/0.png,1,1\n", {"label_columns": ["a", "b"], "one_hot": True}, "row 2: 2 of the label_columns"),
        ("path,a,b\na/0.png,0,0\n", {"label_columns": ["a", "b"], "one_hot": True}, "row 2: 0 of the label_columns"),
        ("a/0.png cat\n", {}, "or set `header: false`"),
        ("a/0.png\na/1.png cat\n", {"header": False}, "row 1: 1 cells for 2 columns"),
        ("a/0.png cat\na/1.png oak tree\n", {"header": False}, "row 2: 3 cells for 2 columns"),
        ("path,label\na/0.png,cat\n", {"columns": {"group": "patient"}}, "no column 'patient'"),
    ],
)
def test_what_is_wrong_with_a_table_is_named(text: str, params: dict, says: str) -> None:
    photos("a/{i}.png")
    photos("b/0.png")
    texts("t.csv", text)
    with pytest.raises(DataError, match=says):
        read("csv", file="t.csv", **params)


def test_a_path_in_a_list_may_have_spaces() -> None:
    photos("my scans/{c} ({i}).png")
    table("t.txt", "", "my scans/{c} ({i}).png  {c}")
    assert read("csv", file="t.txt", header=False).class_counts().tolist() == [5, 5]


def test_tables_of_one_pattern_need_the_same_columns() -> None:
    photos("{i}.png")
    texts("a.csv", "path,label\n0.png,cat\n")
    texts("b.csv", "path,label,split\n1.png,dog,test\n")
    with pytest.raises(DataError, match=r"only one of a\.csv and b\.csv has a column 'split'"):
        read("csv", file="{owner}.csv")
    with pytest.raises(DataError, match=r"no file matches \{split\}\.csv"):
        read("csv", file="{split}.csv")


def test_only_separators_between_words_are_a_matter_of_spelling() -> None:
    names = ["oak tree", "Oak_Tree", "oak-tree", "oaktree", "1-2", "12", "-1", "1", "b-", "b", "grade 1", "grade1"]
    assert separator_variants(names) == [["Oak_Tree", "oak tree", "oak-tree", "oaktree"], ["grade 1", "grade1"]]


def test_folders_of_studies_are_joined_by_their_patient() -> None:
    _scans("data/{c}/1.2.840.{c}.{p}.{i}/IM0", "{c}{p}")
    images = read("folder", root="data", layout=["{class}/{group}/*"])
    pairs = {
        (group, path.parent.name.rpartition(".")[0]) for group, path in zip(images.groups, images.paths, strict=True)
    }
    assert len(pairs) == len(set(images.groups)) == 12


def test_folders_that_dicom_shows_to_be_patients_are_no_classes() -> None:
    _scans("data/{c}/{c}{o}/IM{i}", "{c}{o}")
    assert found("data").params["layout"] == ["{class}/{group}/*"]
    with pytest.raises(DataError, match="name no classes"):
        found("data/cat")


def test_an_image_without_a_group_stands_alone_with_a_warning() -> None:
    photos("{i}.png")
    texts("t.csv", "path,label,p\n0.png,cat,7\n1.png,cat,7.0\n2.png,dog,\n3.png,dog,nan\n")
    images = read("csv", file="t.csv", columns={"group": "p"})
    assert images.groups == ("7", "7", "", "") and images.warnings[0].startswith("2 of the images have no group")


def test_a_run_that_began_when_dicom_was_skipped_keeps_its_split() -> None:
    for path in photos("data/{c}/{i}.png", i=range(12)):
        shutil.copy(path, path.with_stem(f"copy{path.stem}"))
    splitter = Splitter(Data(params={"root": "data"}), seed=0)
    record, _ = splitter.decide(read("folder", root="data"))
    before = splitter.owners(read("folder", root="data"), record).clients["client-0"].parts
    _scans("data/{c}/{p}{i}.dcm", "{p}")
    after = splitter.owners(read("folder", root="data"), record).clients["client-0"].parts
    assert (after.train.tolist(), after.test.tolist()) == (before.train.tolist(), before.test.tolist())


def test_the_warning_of_one_copy_is_in_the_singular() -> None:
    (said,) = split_warnings(SplitChanges(new=0, not_tested=0, is_complete=True, copied=1))
    assert said.startswith("1 of the test images has a copy")
