"""The check of a reading: `quorate init` prefers another one or asks, and leaves out what is not to be learned."""

import shlex
import shutil
from collections.abc import Callable
from itertools import product
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner
from PIL import Image
from pydicom import uid

import quorate
from quorate.orchestrator.cli.init import init
from quorate.orchestrator.discovery.doubts import _is_misspelt
from quorate.orchestrator.discovery.options import Question
from quorate.schemas.errors import DataError
from tests.support.layouts import Found, found, photos, table, texts
from tests.support.scans import scans

TOY = "tests.support.toys:ToyBackbone"
PETS = ("cat", "dog")


@pytest.fixture(autouse=True)
def _here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


def _answers(says: str) -> list[Found]:
    """What each choice of the question gives."""
    with pytest.raises(Question, match=says) as asked:
        quorate.init("data")
    return [_with(str(option)) for option, _ in asked.value.answers]


def _with(option: str) -> Found:
    words = shlex.split(option)
    return found(*words[2:]) if words[0] == "quorate" else found("data", *words)


def test_folds_are_no_owners() -> None:
    photos("data/cross_validation/split{p}/{c}/{p}{i}.jpg", i=range(2))
    result = found("data")
    assert (result.images.classes, result.images.clients, len(result.images)) == (PETS, (), 24)
    assert "look like the folds of a cross-validation" in result.said and "simulated" in result.said


def _shades(shade: Callable[[int, int], int]) -> None:
    """Four folders with eight numbered ones each. shade: that of the pictures, by folder and number."""
    for (folder, kind), number, i in product(enumerate(("apple", "car", "cow", "cup")), range(8), range(5)):
        (path := Path(f"data/{kind}/{number}/{i}.png")).parent.mkdir(parents=True, exist_ok=True)
        noise = np.random.default_rng([folder, number, i]).integers(0, 8, (16, 16))
        Image.fromarray((30 + 25 * shade(folder, number) + noise).astype(np.uint8)).save(path)


@pytest.mark.slow
def test_numbers_that_begin_anew_in_each_folder_are_a_question() -> None:
    _shades(lambda folder, number: (number + 2 * folder) % 8)
    counts = {len(answer.images.classes) for answer in _answers("numbers that begin anew at each owner")}
    assert {4, 32} <= counts


@pytest.mark.slow
def test_numbers_that_mean_the_same_at_each_owner_are_classes() -> None:
    _shades(lambda _, number: number)
    assert found("data").images.classes == tuple("01234567")


@pytest.mark.parametrize("parts", [("Images", "Test"), ("_train", "_test")])
def test_a_class_with_a_folder_for_each_part_is_a_question(parts: tuple[str, str]) -> None:
    photos("data/{c}{k}/{i}.png", k=parts)
    assert _answers("one class in several parts of a split")[0].images.classes == PETS


def test_classes_at_uneven_depths_of_a_split_are_all_read() -> None:
    kinds = ("fruit/apple/gala", "fruit/apple/fuji", "fruit/pear/anjou", "fruit/banana", "greens/leek")
    photos("data/{k}/{c}/{i}.png", k=("train", "test"), c=(*kinds, "greens/onion/red", "greens/onion/white"))
    assert found("data").images.classes == ("anjou", "banana", "fuji", "gala", "leek", "red", "white")


def test_images_beside_test_are_no_classes_if_a_table_has_some() -> None:
    paths = photos("data/images/{i}.png", i=range(20))
    photos("data/test/x{i}.png", i=range(2))
    Path("data/legend.csv").write_text(
        "image,animal\n" + "".join(f"{path.name},{PETS[i % 2]}\n" for i, path in enumerate(paths)), encoding="utf-8"
    )
    assert found("data").images.classes == PETS


@pytest.mark.parametrize(
    ("again", "objective"), [("cat", "single_label"), ("CAT", "single_label"), ("DOG", "multi_label")]
)
def test_a_table_may_repeat_an_image_and_spell_labels_in_another_case(again: str, objective: str) -> None:
    paths = photos("data/images/{i}.png", i=range(20))
    rows = [f"{path.name},{PETS[i % 2]}\n" for i, path in enumerate(paths)]
    Path("data/a.csv").write_text("".join(["image,label\n", *rows, f"{paths[0].name},{again}\n"]), encoding="utf-8")
    images = found("data").images
    assert (len(images), images.classes, images.objective) == (20, PETS, objective)


def test_folds_that_overlap_are_no_patients() -> None:
    for i, path in enumerate(photos("all/{c}/{i}.png", i=range(15))):
        for fold in set(range(5)) - {i % 5}:
            (folder := Path(f"data/fold{fold}/{path.parent.name}")).mkdir(parents=True, exist_ok=True)
            shutil.copy(path, folder)
    images = found("data").images
    assert (images.classes, len(images), len(set(images.groups))) == (PETS, 120, 30)


def test_a_question_says_why_a_column_is_not_offered() -> None:
    paths = photos("data/images/{i}.png", i=range(20))
    rows = [f"{path.name},user{i % 3},{PETS[i % 2]}\n" for i, path in enumerate(paths)]
    again = f"{paths[0].name},user1,#REF!\n"
    Path("data/legend.csv").write_text("".join(["image,user,animal\n", *rows, again]), encoding="utf-8")
    with pytest.raises(Question, match=r"--column labels=animal does not work: .*#REF!"):
        quorate.init("data")


def test_of_two_owners_with_the_same_files_one_is_read() -> None:
    photos("data/by_hospital/{s}/{c}/{s}{i}.png")
    shutil.copytree("data/by_hospital", "data/randomly")
    result = found("data")
    assert len(result.images) == 20 and "hold the same files" in result.said and "warning" not in result.said


@pytest.mark.parametrize("versions", [("orig", "rotated"), ("before", "later")])
def test_versions_of_the_same_pictures_are_no_classes(versions: tuple[str, str]) -> None:
    for path in photos(f"data/{{c}}/{versions[0]}/{{c}}_{{i}}.png", i=range(10)):
        (turned := path.parent.with_name(versions[1])).mkdir(exist_ok=True)
        Image.open(path).rotate(90).save(turned / path.name)
    result = found("data")
    assert (result.images.classes, result.images.clients, len(set(result.images.groups))) == (PETS, (), 20)


@pytest.mark.parametrize("series", [("SE000001", "SE000002"), ("axial", "coronal")])
def test_series_are_neither_classes_nor_owners(series: tuple[str, str]) -> None:
    scans("data/{c}/patient{c}{p}/{k}/IM{i}.dcm", k=series, i=range(2), p=range(4), SeriesInstanceUID="{c}{p}{k}")
    result = found("data")
    assert (result.images.classes, result.images.clients, len(set(result.images.groups))) == (PETS, (), 8)


@pytest.mark.slow
def test_owners_that_give_the_class_away_are_a_question_and_a_warning_of_check() -> None:
    photos("data/north/cat/{i}.png", i=range(10))
    photos("data/{o}/dog/{i}.png", i=range(10))
    assert "warning: the owner gives the class away" in _answers("the owner gives the class away")[-1].said
    assert "the owner gives the class away" in str(quorate.check("e.yaml", model=TOY).warnings)


def test_a_picture_among_the_tools_of_a_download_is_no_owner_and_no_class() -> None:
    photos("data/scans/{c}/{i}.png", (8, 8), i=range(50))
    photos("data/tools/icons/logo.png")
    result = found("data")
    assert (result.images.classes, len(result.images)) == (PETS, 100) and "warning" not in result.said


def test_measurements_are_refused_unless_the_user_insists() -> None:
    photos("data/{p}{i}.png")
    table("data/labels.csv", "path,target", "{p}{i}.png,{p}{i}.5")
    with pytest.raises(DataError, match=r"30 classes look like measurements.*add --column label=target\)$"):
        found("data")
    assert "warning: no image is left for the test" in found("data", "--column", "label=target").said


@pytest.mark.parametrize("column", ["Classification", "verdict"])
def test_a_column_of_rare_diagnoses_gives_way(column: str) -> None:
    photos("data/{c}{p}{i}.png", i=range(2))
    table("data/clinical.csv", f"file,Diagnosis,{column}", "{c}{p}{i}.png,{c} type {p},{c}", i=range(2))
    result = found("data") if column == "Classification" else _answers("12 classes have fewer than 5 images")[0]
    assert result.images.classes == PETS


def test_a_class_that_may_be_spelled_twice_is_a_question() -> None:
    photos("data/berlin/{c}/{i}.png", i=range(6))
    photos("data/paris/{c}/{i}.png", c=["cats", "dog"])
    answers = _answers("'cat' and 'cats' may be one class")
    assert (answers[0].images.classes, answers[-1].images.classes) == (PETS, ("cat", "cats", "dog"))


@pytest.mark.parametrize(
    ("one", "other", "is_same"),
    [
        ("malignant", "malignent", True),
        ("benign mass", "bengin mass", True),
        ("cat", "cat.", True),
        ("HER2+", "HER2-", False),
        ("typical", "atypical", False),
        ("type a", "type b", False),
        ("grade1", "grade2", False),
        ("normal", "abnormal", False),
    ],
)
def test_only_slips_and_plurals_are_other_spellings(one: str, other: str, is_same: bool) -> None:
    assert _is_misspelt(one, other, True) == is_same and not _is_misspelt(one, other, False)


def test_a_terminal_is_asked(monkeypatch: pytest.MonkeyPatch) -> None:
    photos("data/{p}{i}.png", p=[1, 2])
    table("data/labels.csv", "file,kind,room", "1{i}.png,cat,rcat", "2{i}.png,dog,rdog")
    monkeypatch.setattr("quorate.orchestrator.cli.init._is_terminal", lambda: True)
    done = CliRunner().invoke(init, ["data"], input="7\n2\n", catch_exceptions=False)
    assert "2. --column label=room\n   rcat, rdog\n" in done.stderr
    assert "classes: rcat, rdog" in Path("data.yaml").read_text()


def test_an_offered_layout_works_although_owners_differ_in_case() -> None:
    photos("data/cat/{o}/{i}.jpg", o=["Field", "Lab"])
    photos("data/{c}/{o}/{i}.jpg", c=["dog", "fox"], o=["field", "lab"])
    (offer,) = (line for line in found("data").said.splitlines() if line.startswith("another reading"))
    assert list(_with(offer.partition("): ")[2]).owners.clients) == ["field", "lab"]


def test_only_choices_that_work_are_offered() -> None:
    photos("data/png_dir/{p}{i}.png")
    texts("data/tiff_dir/{p}{i}.tif")
    rows = ("{a}{i}.tif,{a}{i}.png,yes", "{b}{i}.tif,{b}{i}.png,no")
    table("data/overview.csv", "tiff_name,png_name,contrast,scanner", *rows, a=[1, 2, 3], b=[4, 5, 6])
    (answer,) = _answers("single class, 'png_dir', besides 30 files.*overview.csv")
    assert (answer.images.classes, len(answer.images)) == (("no", "yes"), 30)


def test_a_refusal_names_the_tables_that_it_saw() -> None:
    photos("data/{i}.png")
    table("data/patients.csv", "name,label", "smith,cat")
    with pytest.raises(DataError, match=r"name no classes; tables that were seen but not used: patients\.csv"):
        found("data")


@pytest.mark.parametrize(("text", "says"), [("", "is empty"), ("path,label\n", "has only one row")])
def test_an_empty_table_is_called_so(text: str, says: str) -> None:
    texts("labels.csv", text)
    with pytest.raises(DataError, match=rf"labels\.csv {says} \(write a header"):
        found("labels.csv")


def test_decimal_commas_are_not_taken_for_the_numbers_of_images() -> None:
    photos("data/{p}{i}.png", p=[1, 2])
    table("data/labels.csv", "file;label;size", "1{i}.png;cat;0,2{i}", "2{i}.png;dog;0,1{i}")
    assert found("data").images.classes == PETS


def test_an_old_encoding_is_no_question_if_no_name_depends_on_it() -> None:
    photos("data/{c}{i}.png")
    table("data/labels.csv", "id,label,note", "{c}{i},{c},38°")
    Path("data/labels.csv").write_bytes(Path("data/labels.csv").read_text().encode("cp1252"))
    assert found("data").images.classes == PETS


@pytest.mark.parametrize("layout", ["{class}/{subclass}/*", "{class}/{class}/*"])
def test_a_class_may_span_two_levels(layout: str) -> None:
    photos("data/{c}/{i}.png", c=["apple/healthy", "apple/apple scab", "tomato/healthy"])
    assert found("data", "--layout", layout).images.classes == ("apple healthy", "apple scab", "tomato healthy")


@pytest.mark.parametrize("folder", ["unlabeled", "train/Unlabelled"])
def test_a_folder_without_labels_is_counted_and_left_out(folder: str) -> None:
    photos("data/train/{c}/{i}.png" if "/" in folder else "data/{c}/{i}.png")
    photos(f"data/{folder}/{{p}}{{i}}.png")
    result = found("data")
    assert result.images.classes == PETS and "left out (no label): 30" in result.said and "warning" not in result.said


def test_unlabeled_may_be_one_of_two_classes() -> None:
    photos("data/{c}/{i}.png", c=["labeled", "unlabeled"])
    assert "warning: the class 'unlabeled' may hold images without a label" in found("data").said


def test_rows_without_a_label_are_counted_and_left_out() -> None:
    photos("data/{c}{i}.png", c=[*PETS, "new"])
    table("data/labels.csv", "id,label,site", "{c}{i},{c},north", "new{i},,")
    result = found("data")
    assert (result.images.classes, len(result.images), list(result.owners.clients)) == (PETS, 10, ["north"])
    assert "left out (no label): 5" in result.said and "not in the table" not in result.said


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore")
def test_rows_of_hugging_face_without_a_label_are_counted_and_left_out() -> None:
    datasets = pytest.importorskip("datasets")
    pictures = [{"bytes": path.read_bytes(), "path": None} for path in photos("loose/{c}{i}.png")]
    packed = datasets.Dataset.from_dict({"image": pictures, "label": [*PETS * 4, None, None]})
    packed.cast_column("image", datasets.Image()).save_to_disk("data")
    result = found("data")
    assert len(result.images) == 8 and "left out (no label): 2" in result.said


def test_dicom_files_that_are_no_scans_are_counted_and_left_out() -> None:
    scans("data/{c}/{p}/slice{i}.dcm", i=range(2))
    scans("data/{c}/{p}/scout.dcm", ImageType="ORIGINAL\\PRIMARY\\LOCALIZER")
    scans("data/{c}/{p}/dose.dcm", SOPClassUID=uid.SecondaryCaptureImageStorage)
    scans("data/{c}/{p}/mask.dcm", SOPClassUID=uid.SegmentationStorage)
    scans("data/overview/{p}/scout.dcm", c=["overview"], ImageType="ORIGINAL\\PRIMARY\\LOCALIZER")
    result = found("data", "--layout", "{class}/**")
    assert result.images.class_counts().tolist() == [12, 12, 6]
    assert all(f"left out (DICOM {kind}): 12" in result.said for kind in ("localizers", "screenshots", "segmentations"))


@pytest.mark.slow
def test_simulated_owners_can_be_tested_with_any_seed_and_check_names_those_that_cannot() -> None:
    photos("data/{c}/{p}{i}.png", p=range(4))
    found("data")
    split = {"model": TOY, "use_all_labels": False}
    for seed in range(3):
        assert "no test image" not in str(quorate.check("e.yaml", seed=seed, **split).warnings)
    data = {"partition": {"params": {"alpha": 0.001, "at_least": 1}}}
    assert "no test image" in str(quorate.check("e.yaml", data=data, **split).warnings)
    assert "no test image" not in str(quorate.check("e.yaml", data=data, model=TOY).warnings)  # folds test every image
