"""`quorate init` on tables of labels as people keep them, and on the forms of Hugging Face."""

import json
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

import quorate
from quorate import DataError
from quorate.cli.init import init
from quorate.workers.execution.site import read_site
from tests.support.layouts import expand, few_pictures, found, masks, photos, run_init, table, texts
from tests.support.product import read_owners

__all__ = ["few_pictures"]

PETS = ("cat", "dog")
TOY = "tests.support.toys:ToyBackbone"


@pytest.fixture(autouse=True)
def _here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


def _pets(template: str = "data/images/s{n}{i}.jpg") -> dict[Path, str]:
    """Five cats and five dogs, whose paths do not say which is which."""
    return {path.absolute(): pet for n, pet in enumerate(PETS) for path in photos(template, n=[n])}


@pytest.mark.parametrize("source", ["data", "data/labels.csv"])
@pytest.mark.parametrize(
    ("header", "cat", "dog"),
    [
        ("path,label", "images/s0{i}.jpg,cat", "images/s1{i}.jpg,dog"),
        ("image_id,label", "s0{i},cat", "s1{i},dog"),
        ("Datei;Befund", "S0{i}.JPG;cat", "S1{i}.JPG;dog"),
        ("Our scans,\n\nfile,dx", "C:\\scans\\s0{i}.jpg,cat", "C:\\scans\\s1{i}.jpg,dog"),
        (",id,target,name", "{i},s0{i},0,cat", "1{i},s1{i},1,dog"),
        ("annotator,choice,id,image", "1,cat,{i},/data/upload/1/8f3a2b1c-s0{i}.jpg", "2,dog,1{i},/data/?d=s1{i}.jpg"),
        ("image,cat,dog", "s0{i},1.0,0.0", "s1{i},0.0,1.0"),
        ("", "images/s0{i}.jpg   cat", "images/s1{i}.jpg   dog"),
        ("", "s0{i}.jpg,cat", "s1{i}.jpg,dog"),
    ],
)
def test_the_table_is_found_and_understood(source: str, header: str, cat: str, dog: str) -> None:
    expected = _pets()
    table("data/labels.csv", header, cat, dog)
    result = found(source)
    assert result.labels() == expected and result.experiment.objective == "single_label"
    assert "10 images, labels from data/labels.csv" in result.said


def test_folders_that_only_store_files_are_no_classes() -> None:
    expected = _pets("data/images_part_{i}/s{n}{i}.jpg")
    table("data/metadata.csv", "image_id,label", "s0{i},cat", "s1{i},dog")
    assert found("data").labels() == expected


def test_a_table_that_repeats_the_class_folders_is_only_mentioned() -> None:
    photos("data/{c}/{i}.jpg")
    table("data/labels.csv", "path,label", "cat/{i}.jpg,0", "dog/{i}.jpg,1")
    result = found("data")
    assert result.images.classes == PETS and result.paths("unused tables") == ["labels.csv"]
    assert not result.warnings and found("data", "--role", "class=label").images.classes == ("0", "1")


def test_columns_for_patients_owners_and_the_split_are_used() -> None:
    photos("data/{c}/{o}{p}{i}.jpg", i=range(2))
    rows = ("{c}/{o}{p}{i}.jpg,{c},{o}{p},{o}{p}{i},{o}," + part for part in ("Training", "test"))
    lines = [line for row, p in zip(rows, ([1, 2, 3, 4], [5, 6]), strict=True) for line in expand(row, p=p, i=range(2))]
    table("data/labels.csv", "file,diagnosis,Patient ID,study_id,hospital,set", *lines)
    result = found("data")
    assert (list(result.owners.clients), len(set(result.images.groups))) == (["berlin", "paris"], 12)
    assert {path.name[-6] for path in result.files("test")} == {"5", "6"}
    assert result.files("val") and not found("data", "--column", "split=").images.parts
    assert "12 groups from the column 'Patient ID'" in result.said
    assert not found("data", "--column", "group=").images.groups


def test_folders_give_the_owners_and_patients_that_a_table_lacks() -> None:
    photos("data/site_{o}/patient_{o}{p}/{o}{p}{c}.jpg")
    table("data/labels.csv", "id,label", "{o}{p}{c},{c}")
    photos("data/site_rome/patient_7/unlisted.jpg")
    result = found("data", "--layout", "{owner}/{group}/*")
    assert (list(result.owners.clients), len(set(result.images.groups))) == (["site_berlin", "site_paris"], 12)
    assert result.paths("not in the table") == ["site_rome/patient_7/unlisted.jpg"]


def test_a_table_for_each_owner_with_the_same_ids_and_other_column_names() -> None:
    photos("data/Dataset {n}/{p:03}.bmp", n=[1, 2], p=range(1, 21))
    masks("data/Dataset {n}/{p:03}.png", n=[1, 2], p=range(1, 21))
    photos("data/Dataset {n}.png", n=[1, 2])
    table("data/Class Labels of Dataset 1.csv", "image ID,class label", "{a},cat", "{b},dog", a=[1, 2], b=range(3, 7))
    table("data/Class Labels of Dataset 2.csv", "image ID,class", "{a},dog", "{b},cat", a=[1, 2], b=range(3, 7))
    result = found("data")
    cats = sorted(f"{path.parent.name}/{path.name}" for path, pet in result.labels().items() if pet == "cat")
    assert cats == [*expand("Dataset 1/00{a}.bmp", a=[1, 2]), *expand("Dataset 2/00{b}.bmp", b=range(3, 7))]
    assert {name: len(o.images) for name, o in result.owners.clients.items()} == {"Dataset_1": 6, "Dataset_2": 6}


def test_a_table_in_the_folder_of_each_owner() -> None:
    photos("data/{o}/images/{c}{i}.jpg")
    for owner in ("berlin", "paris"):
        table(f"data/{owner}/labels.csv", "path,label", "images/{c}{i}.jpg,{c}")
    assert {name: len(o.images) for name, o in found("data").owners.clients.items()} == {"berlin": 10, "paris": 10}
    run_init("data", "--site")
    site = read_site(Path("site.yaml"))
    assert list(read_owners(site.data, seed=0, cache=Path("cache"), site="north").clients) == ["north"]


def test_a_table_for_each_part_of_the_split() -> None:
    photos("data/{s}_images/{n}{i}.jpg", n=[1, 2])
    table("data/train.csv", "id,label", "1{i},cat", "2{i},dog")
    table("data/test.csv", "id,label", "1{i},dog", "2{i},cat")
    result = found("data")
    assert {path.parent.name for path in result.files("test")} == {"test_images"} and len(result.files("val")) == 2
    assert result.labels()[Path("data/test_images/10.jpg").absolute()] == "dog"


def test_test_images_of_a_competition_have_no_labels() -> None:
    expected = _pets("data/train_images/s{n}{i}.jpg")
    photos("data/test_images/t{i}{p}.jpg")
    table("data/train.csv", "id,label", "s0{i},cat", "s1{i},dog")
    table("data/test.csv", "id", "t{i}{p}")
    table("data/sample_submission.csv", "id,label", "t{i}{p},cat")
    assert found("data").labels() == expected


def test_two_possible_label_columns_are_a_question_with_its_answers() -> None:
    photos("data/src/images/cell{p}{i}.png")
    photos("data/doc/overview.jpg")
    table(
        "data/src/labels.csv", "", "images/cell{a}{i}.png  1.0  mono", "images/cell{b}{i}.png  0.0  poly", a=[1], b=[2]
    )
    with pytest.raises(
        DataError, match=r"which column .*--column label=2 \(0.0, 1.0\) or --column label=3 \(mono, poly"
    ):
        found("data")
    with pytest.raises(DataError, match=r"columns=\{'label': '2'\} \(0.0"):
        quorate.init("data")
    result = found("data", "--column", "label=2", "--column", "client=3")
    assert (result.images.classes, list(result.owners.clients)) == (("0.0", "1.0"), ["mono", "poly"])


def test_images_elsewhere_are_found_by_their_paths_or_by_the_option_that_the_message_names() -> None:
    expected = _pets()
    table("tables/paths.csv", "path,label", "../data/images/s0{i}.jpg,cat", "../data/images/s1{i}.jpg,dog")
    table("tables/ids.csv", "id,label", "s0{i},cat", "s1{i},dog")
    assert found("tables/paths.csv").labels() == expected
    with pytest.raises(DataError, match=r"no column names images under .*tables \(name their folder with --root"):
        found("tables/ids.csv")
    assert found("tables/ids.csv", "--root", "data").labels() == expected


def test_a_table_of_urls_is_named() -> None:
    table("labels.csv", "path,label", "s3://scans/{i}.png,{c}")
    with pytest.raises(DataError, match=r"row 2: s3://scans/0\.png is a URL, but images must be on a disk"):
        found("labels.csv")


def test_a_table_in_an_old_encoding_is_named_and_then_read() -> None:
    _pets()
    rows = ["id,label", *expand("s0{i},Käfer"), *expand("s1{i},Kröte")]
    Path("data/labels.csv").write_bytes("\n".join(rows).encode("cp1252"))
    with pytest.raises(DataError, match="row 2: not UTF-8 text"):
        found("data")
    assert found("data", "--encoding", "cp1252").images.classes == ("Kröte", "Käfer")


def test_all_mistakes_of_a_table_are_listed() -> None:
    _pets()
    table("data/labels.csv", "id,label", "s0{i},cat", ",dog", "s11,#REF!", "s12,dog", "s13,dog,7")
    done = CliRunner().invoke(init, ["data", "--column", "label=label", "--match", "name"])
    assert "row 7: no path" in done.stderr and "row 8: no label: #REF!" in done.stderr
    assert "row 10: 3 cells for 2 columns" in str(done.exception) and not done.exception.others


@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("form", ["csv", "jsonl", "parquet", "save_to_disk"])
def test_the_forms_of_hugging_face(form: str) -> None:
    datasets = pytest.importorskip("datasets")
    rows = [{"file_name": path.name, "label": pet} for path, pet in _pets("data/train/s{n}{i}.jpg").items()]
    if form == "csv":
        table("data/train/metadata.csv", "file_name,label", "s0{i}.jpg,cat", "s1{i}.jpg,dog")
    elif form == "jsonl":
        texts("data/train/metadata.jsonl", "\n".join(map(json.dumps, rows)))
    else:
        pictures = [{"bytes": Path("data/train", row["file_name"]).read_bytes(), "path": None} for row in rows]
        packed = datasets.Dataset.from_dict({"img": pictures, "class": [row["label"] for row in rows]})
        packed = packed.cast_column("img", datasets.Image())
        packed.to_parquet("packed/train.parquet") if form == "parquet" else packed.save_to_disk("packed")
    result = found("data" if form in ("csv", "jsonl") else "packed")
    assert result.experiment.data.name == ("csv" if form in ("csv", "jsonl") else "huggingface")
    assert result.images.class_counts().tolist() == [5, 5]


@pytest.mark.parametrize("source", ["data", "data/train.csv"])
def test_the_labels_for_training_do_not_go_to_test_images_of_the_same_names(source: str) -> None:
    expected = _pets("data/train/{n}{i}.jpg")
    _pets("data/test/{n}{i}.jpg")
    table("data/train.csv", "id,sex,target", "0{i},f,cat", "1{i},f,dog")
    table("data/test.csv", "id,sex", "0{i},f", "1{i},m")
    result = found(source)
    assert result.labels() == expected and result.paths("outside the layout") == expand("test/{n}{i}.jpg", n="01")


def test_ids_that_fit_two_folders_equally_are_a_question_unless_the_files_are_the_same() -> None:
    expected = _pets("data/jpg1/s{n}{i}.jpg")
    table("data/labels.csv", "id,label", "s0{i},cat", "s1{i},dog")
    shutil.copytree("data/jpg1", "data/jpg2")
    assert found("data").labels() == expected
    _pets("data/jpg2/s{n}{i}.jpg")
    with pytest.raises(DataError, match=r"jpg2/s00.jpg \(--layout 'jpg1/\*' --match name or --layout 'jpg2/\*'"):
        found("data")
    assert found("data", "--layout", "jpg1/*").labels() == expected


def test_a_row_number_is_not_taken_for_the_image() -> None:
    expected = _pets("data/{n}{i}.jpg")
    table("data/labels.csv", "case_id,image,label", "1{i},0{i},cat", "0{i},1{i},dog")
    assert found("data").labels() == expected
    table("data/labels.csv", "a,b,label", "1{i},0{i},cat", "0{i},1{i},dog")
    with pytest.raises(DataError, match=r"which column names the images\? \(--column path=a or --column path=b"):
        found("data")


def test_the_patient_is_the_group_and_not_a_body_part() -> None:
    photos("data/{p}{i}.jpg")
    table(
        "data/labels.csv",
        "file,label,part,patient_id",
        "{a}{i}.jpg,cat,x{i},{a}",
        "{b}{i}.jpg,dog,x{i},{b}",
        a=[1, 2, 3],
        b=[4, 5, 6],
    )
    texts("data/{s}_list.txt", "10.jpg", s=["train_val", "test"])
    texts("data/test_loss.txt", "0.5")
    result = found("data")
    assert result.images.groups == tuple(path.name[0] for path in result.images.paths)
    assert result.paths("other lists") == ["test_list.txt", "train_val_list.txt"]


def test_class_folders_beat_a_table_whose_titles_name_no_labels() -> None:
    photos("data/{c}/{i}.jpg")
    table("data/meta.csv", "file,kind", "{c}/{i}.jpg,kind{i}")
    result = found("data")
    assert (result.experiment.data.name, result.images.classes) == ("folder", PETS)
    assert "other classes" in result.warnings


def test_a_broken_table_does_not_give_way_to_the_folders() -> None:
    photos("data/{c}/{i}.jpg")
    table("data/meta.csv", "file,label,split", "{c}/{i}.jpg,{c},train", "cat/0.jpg,cat,train,7")
    with pytest.raises(DataError, match="row 12: 4 cells"):
        found("data")


@pytest.mark.parametrize("missing", [1, 60, 3000])
@pytest.mark.parametrize(
    ("header", "row"),
    [
        ("file,site,label", "w{n}.png,{o},{c}"),
        ("id;site;label", "w{n};{o};{c}"),
        ("", "w{n}.png {c}"),
        ("", "w{n},{c}"),
    ],
)
def test_a_table_is_read_alike_if_its_first_images_are_missing(header: str, row: str, missing: int) -> None:
    rows = [row.format(n=n, o=("north", "south")[n // 2 % 2], c=PETS[n % 2]) for n in range(missing + 40)]
    photos("data/images/w{i}.png", (8, 8), i=range(missing, missing + 40))
    table("data/wings.csv", header, *rows)
    result = found("data/wings.csv")
    assert (result.images.class_counts().tolist(), len(result.images.skipped)) == ([20, 20], missing)
    assert (list(result.owners.clients) == ["north", "south"]) == bool(header) == result.params.get("header", True)


def test_an_image_with_rows_for_two_parts_is_only_tested_on() -> None:
    photos("data/{c}/{i}.jpg")
    table("data/meta.csv", "file,label,split", "{c}/{i}.jpg,{c},train", "cat/0.jpg,cat,test")
    result = found("data")
    assert result.paths("several parts") == ["cat/0.jpg"]
    assert result.files("test") == [Path("data/cat/0.jpg").absolute()]
