"""The check of a reading: `quorate init` asks if it is doubtful, and leaves out what is not to be learned."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner
from PIL import Image
from pydicom import uid

import quorate
from quorate import DataError
from quorate.cli.init import init
from quorate.data.image_copies import with_copies
from quorate.data.splitting.owners import owners_of
from quorate.discovery.check.doubts import _is_misspelt
from tests.support.layouts import answered, answers, few_pictures, found, photos, table, texts
from tests.support.reading import read_table
from tests.support.scans import scans

__all__ = ["few_pictures"]

TOY = "tests.support.toys:ToyBackbone"
PETS = ("cat", "dog")


@pytest.fixture(autouse=True)
def _here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


def test_folds_are_no_owners() -> None:
    photos("data/cross_validation/split{p}/{c}/{p}{i}.jpg", i=range(2))
    result = found("data")
    assert (result.images.classes, result.images.clients, len(result.images)) == (PETS, (), 24)
    assert result.has_simulated_owners and len(found("data", "--role", "owner=folder2").owners.clients) == 6


@pytest.mark.parametrize("parts", [("Images", "Test"), ("_train", "_test")])
def test_a_class_with_a_folder_for_each_part_is_a_question(parts: tuple[str, str]) -> None:
    photos("data/{c}{k}/{i}.png", k=parts)
    assert answers("spelling")[0].images.classes == PETS


def test_one_class_in_two_folders_is_a_question_also_among_many_classes() -> None:
    names = "Ant Aphid Beetle Borer Cricket Hopper Locust Maggot Midge Mite Moth Skipper Thrips Weed_train Weed_test"
    photos("data/{c}/{i}.jpg", (8, 8), c=names.split())
    joined, kept = answers("spelling")
    assert (len(joined.images.classes), len(kept.images.classes)) == (14, 15)
    written = Path("e.yaml").read_text()
    assert all(f"{name} (5)" in kept.said and name in written for name in names.split())


def test_classes_at_uneven_depths_of_a_split_are_all_read() -> None:
    kinds = ("fruit/apple/gala", "fruit/apple/fuji", "fruit/pear/anjou", "fruit/banana", "greens/leek")
    photos("data/{k}/{c}/{i}.png", k=("train", "test"), c=(*kinds, "greens/onion/red", "greens/onion/white"))
    assert found("data", "--role", "class=folder-1").images.classes == (
        "anjou",
        "banana",
        "fuji",
        "gala",
        "leek",
        "red",
        "white",
    )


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
    several = ["--column", "labels=label"] if objective == "multi_label" else []
    images = (found if again in PETS else answered)("data", *several).images
    assert (len(images), images.classes, images.objective) == (20, PETS, objective)


def test_one_slip_in_a_long_table_is_left_out_and_more_are_asked_about() -> None:
    photos("data/{c}{i}.png", (8, 8), i=range(60))
    table("data/a.csv", "image,label", "{c}{i}.png,{c}", "cat0.png,dog", i=range(60))
    result = found("data")
    assert (result.images.objective, result.images.class_counts().tolist()) == ("single_label", [59, 60])
    assert result.paths("rows with different labels") == ["cat0.png"]
    table("data/a.csv", "image,label", "{c}{i}.png,{c}", "cat{p}.png,dog", i=range(60))
    several = answered("data/a.csv")
    assert several.images.texts.count(PETS) == 6 and "several labels: 6" in several.said
    with pytest.raises(DataError, match="is listed twice"):
        read_table("data/a.csv", root="data", key="image", roles={"class": "label"})


def test_folds_that_overlap_are_no_patients() -> None:
    for i, path in enumerate(photos("all/{c}/{i}.png", i=range(15))):
        for fold in set(range(5)) - {i % 5}:
            (folder := Path(f"data/fold{fold}/{path.parent.name}")).mkdir(parents=True, exist_ok=True)
            shutil.copy(path, folder)
    result = found("data")
    assert (result.images.classes, len(result.images), result.images.clients) == (PETS, 120, ())
    images = with_copies(result.images, Path("cache").absolute())
    result = replace(result, owners=owners_of(images, result.experiment.data, seed=0))
    trained, tested = ({path.read_bytes() for path in result.files(part)} for part in ("train", "test"))
    assert tested and trained.isdisjoint(tested)


def test_of_two_owners_with_the_same_files_one_is_offered() -> None:
    photos("data/by_hospital/{s}/{c}/{s}{i}.png")
    shutil.copytree("data/by_hospital", "data/randomly")
    result = answers("copies")[0]
    assert len(result.images) == 20 and not result.warnings
    assert result.paths("excluded folders") == ["randomly"]


def test_an_owner_with_files_of_its_own_is_not_left_out_unasked() -> None:
    photos("data/first/{c}/{i}.png", i=range(10))
    shutil.copytree("data/first", "data/second")
    photos("data/third/{c}/other{i}.png", i=range(4))
    assert [len(answer.images) for answer in answers("copies")] == [20, 48]


@pytest.mark.parametrize(
    ("versions", "roles"),
    [(("orig", "rotated"), ""), (("before", "later"), "--role class=folder1 --role group=name")],
)
def test_versions_of_the_same_pictures_are_no_classes(versions: tuple[str, str], roles: str) -> None:
    for path in photos(f"data/{{c}}/{versions[0]}/{{c}}_{{i}}.png", i=range(10)):
        (turned := path.parent.with_name(versions[1])).mkdir(exist_ok=True)
        Image.open(path).rotate(90).save(turned / path.name)
    result = found("data", *roles.split())
    assert (result.images.classes, result.images.clients, len(set(result.images.groups))) == (PETS, (), 20)


@pytest.mark.parametrize("series", [("SE000001", "SE000002"), ("axial", "coronal")])
def test_series_are_neither_classes_nor_owners(series: tuple[str, str]) -> None:
    scans("data/{c}/patient{c}{p}/{k}/IM{i}.dcm", k=series, i=range(2), p=range(4), SeriesInstanceUID="{c}{p}{k}")
    result = answers("storage")[0] if "axial" in series else found("data")
    assert (result.images.classes, result.images.clients, len(set(result.images.groups))) == (PETS, (), 8)


def test_owners_that_give_the_class_away_are_a_question_and_a_warning_of_check() -> None:
    photos("data/north/cat/{i}.png", i=range(10))
    photos("data/{o}/dog/{i}.png", i=range(10))
    assert str(answers("gives away")[-1].finding("gives away")) in quorate.check("e.yaml", model=TOY).warnings


def test_a_picture_among_the_tools_of_a_download_is_no_owner_and_no_class() -> None:
    photos("data/scans/{c}/{i}.png", (8, 8), i=range(50))
    photos("data/tools/icons/logo.png")
    result = answers("stray")[0]
    assert (result.images.classes, len(result.images)) == (PETS, 100) and not result.warnings


def test_measurements_are_refused_unless_the_user_insists() -> None:
    photos("data/{p}{i}.png")
    table("data/labels.csv", "path,target", "{p}{i}.png,{p}{i}.5")
    with pytest.raises(DataError, match=r"30 classes look like measurements.*\(--column label=target \(the same"):
        found("data")
    assert {"measurements", "untested"} <= answers("measurements")[-1].warnings


@pytest.mark.parametrize("column", ["Classification", "verdict"])
def test_a_column_of_rare_diagnoses_gives_way(column: str) -> None:
    photos("data/{c}{p}{i}.png", i=range(2))
    table("data/clinical.csv", f"file,Diagnosis,{column}", "{c}{p}{i}.png,{c} type {p},{c}", i=range(2))
    result = answered("data") if column == "Classification" else answers("rare")[0]
    assert result.images.classes == PETS


def test_a_class_that_may_be_spelled_twice_is_a_question() -> None:
    photos("data/berlin/{c}/{i}.png", i=range(6))
    photos("data/paris/{c}/{i}.png", c=["cats", "dog"])
    joined, kept = answers("spelling")
    assert (joined.images.classes, kept.images.classes) == (PETS, ("cat", "cats", "dog"))
    assert kept.following("spelling").images.classes == PETS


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
    monkeypatch.setattr("quorate.cli.choosing.is_terminal", lambda: True)
    done = CliRunner().invoke(init, ["data"], input="7\n2\n", catch_exceptions=False)
    assert "2. --column label=room\n   rcat, rdog\n" in done.stderr
    assert "classes: rcat, rdog" in Path("data.yaml").read_text()


def test_owners_that_differ_in_case_are_one() -> None:
    photos("data/cat/{o}/{i}.jpg", o=["Field", "Lab"])
    photos("data/{c}/{o}/{i}.jpg", c=["dog", "fox"], o=["field", "lab"])
    assert list(found("data", "--role", "class=folder1", "--role", "owner=folder2").owners.clients) == ["field", "lab"]


def test_a_refusal_offers_the_fields_that_may_have_the_classes() -> None:
    photos("data/png_dir/{p}{i}.png")
    texts("data/tiff_dir/{p}{i}.tif")
    rows = ("{a}{i}.tif,{a}{i}.png,yes", "{b}{i}.tif,{b}{i}.png,no")
    table("data/overview.csv", "tiff_name,png_name,contrast,scanner", *rows, a=[1, 2, 3], b=[4, 5, 6])
    with pytest.raises(DataError, match=r"single class, 'png_dir', besides 30 files.*--role class=contrast \(no, yes"):
        found("data")
    images = found("data", "--role", "class=contrast", "--column", "path=png_name").images
    assert (images.classes, len(images)) == (("no", "yes"), 30)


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


def test_an_old_encoding_is_not_guessed() -> None:
    photos("data/s{p}{i}.png", p=[1, 2])
    table("data/labels.csv", "id,label,note", "s1{i},cat,38°", "s2{i},dog,38°")
    Path("data/labels.csv").write_bytes(Path("data/labels.csv").read_text().encode("cp1252"))
    with pytest.raises(DataError, match=r"row 2: not UTF-8 text.*--encoding cp1252 .*save it as UTF-8"):
        found("data")
    assert found("data", "--encoding", "cp1252").images.classes == PETS


def test_a_side_table_in_an_old_encoding_still_gives_the_patients() -> None:
    photos("data/{c}/{c}{p}{i}.png")
    table("data/visits.csv", "file,patient,note", "{c}{p}{i}.png,{c}-{p},38°")
    in_utf8 = found("data").images.groups
    Path("data/visits.csv").write_bytes(Path("data/visits.csv").read_text().encode("cp1252"))
    assert len(set(in_utf8)) > 1 and found("data").images.groups == in_utf8


def test_a_class_may_span_two_levels() -> None:
    photos("data/{c}/{i}.png", c=["apple/healthy", "apple/apple scab", "tomato/healthy"])
    classes = found("data", "--layout", "{class}/{subclass}/*").images.classes
    assert classes == ("apple healthy", "apple scab", "tomato healthy")
    with pytest.raises(DataError, match=r"\{class\}/\{subclass\}"):
        found("data", "--layout", "{class}/{class}/*")


@pytest.mark.parametrize("folder", ["unlabeled", "train/Unlabelled"])
def test_a_folder_without_labels_is_counted_and_left_out(folder: str) -> None:
    photos("data/train/{c}/{i}.png" if "/" in folder else "data/{c}/{i}.png")
    photos(f"data/{folder}/{{p}}{{i}}.png")
    result = found("data")
    assert result.images.classes == PETS and len(result.paths("no label")) == 30 and not result.warnings


def test_unlabeled_may_be_one_of_two_classes() -> None:
    photos("data/{c}/{i}.png", c=["labeled", "unlabeled"])
    assert answered("data", answer=1).images.classes == ("labeled", "unlabeled")


def test_rows_without_a_label_are_counted_and_left_out() -> None:
    photos("data/{c}{i}.png", c=[*PETS, "new"])
    table("data/labels.csv", "id,label,site", "{c}{i},{c},north", "new{i},,")
    result = found("data")
    assert (result.images.classes, len(result.images), list(result.owners.clients)) == (PETS, 10, ["north"])
    assert len(result.paths("no label")) == 5 and "not in the table" not in result.kinds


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
    assert all(len(result.paths(f"DICOM {kind}")) == 12 for kind in ("localizers", "screenshots", "segmentations"))


def test_simulated_owners_can_be_tested_with_any_seed_and_check_names_those_that_cannot() -> None:
    photos("data/{c}/{p}{i}.png", p=range(4))
    found("data")
    split = {"model": TOY, "use_all_labels": False}
    for seed in range(3):
        assert "no test image" not in str(quorate.check("e.yaml", seed=seed, **split).warnings)
    data = {"partition": {"params": {"alpha": 0.001, "at_least": 1}}}
    assert "no test image" in str(quorate.check("e.yaml", data=data, **split).warnings)
    assert "no test image" not in str(quorate.check("e.yaml", data=data, model=TOY).warnings)  # folds test every image
