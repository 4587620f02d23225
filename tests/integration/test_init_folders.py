"""`quorate init` on folders as people keep them. No file is moved."""

import os
import zipfile
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

import quorate
from quorate import ConfigError, DataError
from quorate.workers.execution.site import read_site
from tests.support.layouts import (
    answered,
    expand,
    few_pictures,
    found,
    masks,
    photos,
    roles_shown,
    run_init,
    table,
    texts,
)
from tests.support.product import read_owners

__all__ = ["few_pictures"]

PETS = ("cat", "dog")
TOY = "tests.support.toys:ToyBackbone"


@pytest.fixture(autouse=True)
def _here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


@pytest.mark.parametrize(
    ("template", "layout", "owners", "groups"),
    [
        ("{c}/{i}.png", None, 0, 0),
        ("{o}/{c}/{i}.png", None, 2, 0),
        ("download/{c}/{i}.ppm", None, 0, 0),
        ("{s}/{s}/{c}/{i}.png", None, 0, 0),
        ("seg_{s}/{c}/{i}.png", None, 0, 0),
        ("download/v2/{o}/{c}/{i}.png", "download/v2/{owner}/{class}/*", 2, 0),
        ("download/{s}/{o}/{c}/{i}.png", "download/{split}/{owner}/{class}/*", 2, 0),
        ("{o}/images/{c}/{i}.png", "{owner}/images/{class}/*", 2, 0),
        ("{c}/Imgs/{i}.png", "{class}/Imgs/*", 0, 0),
        ("{c}/{c}_images/{i}.png", "{class}/*/*", 0, 0),
        ("{c}/hospital_{o}/{i}.png", "{class}/{owner}/*", 2, 0),
        ("{c}/{s}/{i}.png", "{class}/{split}/*", 0, 0),
        ("{c}/patient_{p}/{i}.png", "{class}/{group}/*", 0, 6),
        ("{c}/{c[0]}x{p}/{i}.png", "{class}/{group}/*", 0, 12),
        ("P{p:03}/{c}/{i}.png", "{group}/{class}/*", 0, 6),
        ("{o}/{c}/{o[0]}{c[0]}{p}/{i}.png", "{owner}/{class}/{group}/*", 2, 24),
        ("{c}/case{p}/series{i}/1.png", "{class}/{group}/*/*", 0, 6),
        ("a {{b}} *c/v2/{c}/{i}.png", "a *b* *c/v2/{class}/*", 0, 0),
    ],
)
def test_the_layout_is_found(template: str, layout: str | None, owners: int, groups: int) -> None:
    template = template.replace("{c[0]}", "{k}").replace("{o[0]}", "{o}")
    expected = {
        path.absolute(): pet for pet in PETS for path in photos(f"data/{template}", c=[pet], k=[pet[0]])
    }  # fmt: skip
    result = found("data")
    assert result.labels() == expected
    assert result.params.get("layout") == (layout and [layout])
    assert len(result.owners.clients) in ([owners] if owners else [3, 4])  # 10 images are too few to test four
    assert (result.has_simulated_owners) == (not owners)
    assert all(len(owner.parts.test) for owner in result.owners.clients.values())
    assert len(set(result.images.groups)) == groups
    assert f"2 classes: cat ({len(expected) // 2}), dog ({len(expected) // 2})" in result.said
    if "{s}" in template:
        assert {path for path in expected if "test" in str(path.relative_to(Path.cwd()))} == set(result.files("test"))


@pytest.mark.parametrize("template", ["IMAGES/{c}_{i}.jpg", "{c}.{i}.jpg", "{c}1{i}.jpg", "site_{o}/{c} ({i}).jpg"])
def test_classes_in_the_names_of_files_are_offered(template: str) -> None:
    expected = {path.absolute(): pet for pet in PETS for path in photos(f"data/{template}", c=[pet])}
    assert answered("data").labels() == expected


@pytest.mark.parametrize("template", ["{c}/patient_{p}/{i}.png", "P{p:03}/{c}/{i}.png"])
def test_a_patient_is_on_one_side_and_with_one_owner(template: str) -> None:
    photos(f"data/{template}", p=range(20), i=range(2))
    places: dict[str, set] = {}
    for name, owner in found("data").owners.clients.items():
        for part in ("train", "val", "test"):
            for i in getattr(owner.parts, part):
                places.setdefault(owner.images.groups[i], set()).add((name, part))
    assert len(places) == 20 and {len(own) for own in places.values()} == {1}


def test_the_fields_are_shown_with_their_roles_and_a_layout_still_chooses() -> None:
    photos("data/{c}/{o}/{i}.png")
    guess = found("data")
    assert guess.images.classes == ("berlin", "paris")
    assert roles_shown(guess.said) == {"folder1": "owner", "folder2": "class"}
    chosen = found("data", "--layout", "{class}/{owner}/*")
    assert (chosen.images.classes, list(chosen.owners.clients)) == (PETS, ["berlin", "paris"])
    assert quorate.init("data", layout="{class}/{owner}")["data"]["params"]["layout"] == ["{class}/{owner}"]


def test_numbered_folders_may_be_owners_or_patients() -> None:
    photos("data/{p}/{c}/{i}.png")
    result = found("data")
    assert len(result.owners.clients) == 6 and "; from folder1\n" in result.said
    images = found("data", "--role", "group=folder1").images
    assert (images.groups, images.clients) == (tuple(path.parts[-3] for path in images.paths), ())


def test_owners_that_share_no_class_are_warned_of() -> None:
    photos("data/cat/{name}/{i}.png", name=["smith", "miller"])
    photos("data/dog/{name}/{i}.png", name=["jones", "brown"])
    assert "no shared class" in found("data").warnings
    assert "{class}/{group}/*" in " ".join(quorate.check("e.yaml", model=TOY).warnings)
    with pytest.raises(DataError, match=r"classes or patients\? The names of classes leave the site"):
        run_init("data", "--site")


def test_an_owner_with_one_more_level_is_not_lost() -> None:
    photos("data/{o}/{c}/{i}.png")
    photos("data/rome/export/{c}/{i}.png")
    assert {name: len(o.images) for name, o in found("data").owners.clients.items()} == dict.fromkeys(
        ("berlin", "paris", "rome"), 10
    )


def test_pictures_of_a_readme_and_side_files_are_left_out_and_counted() -> None:
    photos("data/{c}/{i}.jpg")
    texts("data/{c}/{i}.json", "{}")
    assert len(found("data").images) == 10
    checked = quorate.check("e.yaml", model=TOY)
    assert not checked.problems and "ignored (side files, and what operating systems add): 10" in checked.facts
    photos("data/overview.jpg")
    result = found("data")
    assert len(result.images) == 10
    assert result.paths("outside the layout") == ["overview.jpg"] and "not images" in result.kinds


def test_a_flat_test_folder_without_labels_is_left_out_although_it_is_larger() -> None:
    photos("data/train/{c}/{i}.jpg")
    photos("data/test/{i}.jpg", i=range(30))
    result = found("data")
    assert (result.images.classes, len(result.images), result.images.parts) == (PETS, 10, ())
    assert set(result.paths("outside the layout")) == set(expand("test/{i}.jpg", i=range(30)))


def test_test_images_without_a_label_are_asked_about_and_can_be_excluded() -> None:
    photos("data/train/{c}/{i}.jpg")
    photos("data/test/unknown/{i}.jpg")
    assert answered("data").images.classes == PETS
    assert "never trained" in answered("data", answer=1).warnings
    assert found("data", "--exclude", "test").images.classes == PETS


def test_a_test_folder_beside_owners_is_held_out() -> None:
    photos("data/{o}/{c}/{i}.jpg", o=["berlin", "paris", "test"])
    owners = found("data").owners
    assert (list(owners.clients), list(owners.held_out)) == (["berlin-0", "paris-0"], ["test"])


@pytest.mark.parametrize(
    ("images", "mask_files"),
    [
        ("{c}/{c}{i}.png", ["{c}/{c}{i}_mask.png"]),
        ("{c}/{c} ({i}).png", ["{c}/{c} ({i})_mask.png", "{c}/{c} (0)_mask_1.png"]),
        ("{c}/images/{i}.png", ["{c}/masks/{i}.png"]),
        ("{c}/images/img_{i}.png", ["{c}/masks/mask_{i}.png"]),
        ("{c}/{i}_image.png", ["{c}/{i}_mask.png"]),
        ("{c}/{i}.png", ["{c}/mask_{i}.png"]),
        ("{c}/IMD{i}.bmp", ["{c}/IMD{i}_lesion.bmp"]),
        ("{c}/Imgs/{i}.jpg", ["{c}/Imgs/{i}.png"]),
        ("bottle/{s}/{c}/{i}.png", ["bottle/ground_truth/{c}/{i}_mask.png"]),
        ("{s}/{c}/{i}.png", ["ground_truth/{c}/{i}_mask.png"]),
    ],
)
def test_masks_are_left_out(images: str, mask_files: list[str]) -> None:
    wanted = {path.absolute() for path in photos(f"data/{images}")}
    for template in mask_files:
        masks(f"data/{template}")
    result = found("data")
    assert (set(result.images.paths), result.images.classes) == (wanted, PETS)
    assert "masks" in result.kinds and not result.warnings


def test_check_warns_of_masks_and_its_cure_works() -> None:
    photos("data/{c}/{i}.png")
    masks("data/{c}/{i}_mask.png")
    experiment = {"data": {"params": {"root": "data"}}, "model": TOY, "method": "fedavg"}
    (warning,) = (text for text in quorate.check(experiment).warnings if "look like masks" in text)
    assert warning.startswith("10 images") and '`exclude: ["*_mask.*"]`' in warning
    cured = quorate.check(experiment, data={"params": {"exclude": "*_mask.*"}})
    assert "left out (excluded): 10, such as cat/0_mask.png" in cured.facts and "masks" not in str(cured.warnings)


@pytest.mark.parametrize("draw", [photos, masks])
def test_a_class_may_be_called_mask(draw) -> None:
    draw("data/{c}/{i}.png", c=["mask", "face"])
    assert found("data").images.classes == ("face", "mask")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_split_lists_are_kept(encoding: str) -> None:
    photos("data/real/{c}/{i}.jpg")
    table("data/real_train.txt", "", "real/{c}/{i}.jpg 0", i=range(4))
    table("data/real_test.txt", "", "e:\\old\\real\\{c}\\4.jpg 0")
    for file in Path("data").glob("*.txt"):
        file.write_bytes(file.read_text().encode(encoding))
    result = found("data")
    assert {path.name for path in result.files("test")} == {"4.jpg"} and len(result.files("test")) == 2
    assert "given split" in result.kinds


@pytest.mark.parametrize(
    ("train", "why"), [([0], "it lists only 4 of 10 images"), (range(5), "cat/4.jpg is also in the list for test")]
)
def test_split_lists_that_do_not_fit_are_named(train: range, why: str) -> None:
    photos("data/{c}/{i}.jpg")
    table("data/train.txt", "", "{c}/{i}.jpg", i=train)
    table("data/test.txt", "", "{c}/4.jpg")
    result = found("data")
    assert why in result.finding("unused lists").text and not result.images.parts


def test_lists_with_further_words_are_named_and_a_pattern_reads_them() -> None:
    photos("data/images/{c}/{c}_{i}.png", i=range(6))
    for pet in PETS:
        for part, numbers in {"train": range(4), "val": [4], "test": [5]}.items():
            table(f"data/lists/{pet}/{part}CT_{pet}.txt", "", pet + "%{i}.png", i=numbers)
    texts("data/lists/cat/train_loss.log")
    result = found("data")
    assert "lists/cat/testCT_cat.txt" in result.paths("other lists") and not result.images.parts
    images = result.following("unused split").images
    tested = {path.name for path, part in zip(images.paths, images.parts, strict=True) if part == "test"}
    assert tested == {"cat_5.png", "dog_5.png"}  # the download has replaced the % in their names


def test_lists_that_give_no_split_are_named_also_in_deep_folders() -> None:
    photos("data/{c}/{c}{i}.png")
    table("data/a/b/c/trainCats.txt", "", "cat{i}.png")
    texts("data/train_test_split.txt", "1 0\n2 1\n")
    texts("data/{name}.txt", "cat0.png", name=["trainer", "latest"])
    assert found("data").paths("other lists") == ["a/b/c/trainCats.txt", "train_test_split.txt"]


@pytest.mark.parametrize(
    ("train", "test"), [("trainlist01", "testlist01"), ("trainval", "test"), ("train_wo_test", "test_wo_train")]
)
def test_lists_with_unclear_names_are_named_and_not_used(train: str, test: str) -> None:
    photos("data/{c}/{c}{i}.png")
    table(f"data/{train}.txt", "", "{c}/{c}{i}.png 1", i=range(4))
    table(f"data/{test}.txt", "", "{c}/{c}4.png")
    result = found("data")
    assert result.paths("other lists") == [f"{test}.txt", f"{train}.txt"] and not result.images.parts


def test_of_several_folds_one_is_offered() -> None:
    photos("data/{c}/{c}{i}.png")
    for fold in (1, 2):
        table(f"data/trainlist0{fold}.txt", "", "{c}/{c}{i}.png", i=[i for i in range(5) if i != fold])
        table(f"data/testlist0{fold}.txt", "", "{c}/{c}{i}.png", i=[fold])
    chosen = found("data").following("unused split")
    assert {path.name for path in chosen.files("test")} == {"cat1.png", "dog1.png"}
    assert chosen.paths("other lists") == ["testlist02.txt", "trainlist02.txt"]


def test_a_list_beside_those_that_are_used_is_named() -> None:
    photos("data/{c}/{c}{i}.png", i=range(12))
    for name, numbers in {"train": range(8), "val": range(8, 11), "test01": [11]}.items():
        table(f"data/{name}.txt", "", "{c}/{c}{i}.png", i=numbers)
    result = found("data")
    assert result.images.parts and result.paths("other lists") == ["test01.txt"]


def test_a_training_list_whose_name_ends_in_test_is_never_tested_on() -> None:
    photos("data/{c}/{c}{i}.png")
    for name, numbers in {"a_train": range(3), "a_test": [3], "a_train_wo_test": [4]}.items():
        table(f"data/{name}.txt", "", "{c}/{c}{i}.png", i=numbers)
    result = found("data")
    assert not result.images.parts and "a_train_wo_test.txt" in result.paths("other lists")


def test_a_table_is_read_although_examples_lie_beside_the_split_and_are_named_after_its_columns() -> None:
    for part in ("train", "test"):
        photos(f"data/{part}/{{c}}{part[1]}{{i}}.png")
        rows = [f"{pet}{part[1]}{i}.png,{int(pet == 'cat')},{int(pet == 'dog')}" for pet in PETS for i in range(5)]
        Path(f"data/{part}/_classes.csv").write_text("\n".join(["filename,Cat,Dog", *rows]))
    photos("data/examples/{c}.png")
    images = found("data").images
    assert images.classes == ("Cat", "Dog") and len(images) == 20


def test_chosen_lists_that_leave_out_many_images_are_warned_of() -> None:
    photos("data/{c}/{c}{i}.png", i=range(12))
    for name, numbers in {"trainA": range(5), "testA": [5]}.items():
        table(f"data/{name}.txt", "", "{c}/{c}{i}.png", i=numbers)
    result = found("data", "--role", "split={split}A.txt")
    assert len(result.images) == 12 and "partial role" in result.warnings


def test_a_plot_with_the_name_of_a_table_does_not_hide_it() -> None:
    photos("data/images/{c}{i}.png")
    photos("data/plots/labels.png")
    texts("data/boxes/{c}{i}.txt", "0 0.5 0.5 1 1")
    rows = [f"images/{pet}{i}.png,{'young' if i < 2 else 'old'}" for pet in PETS for i in range(5)]
    Path("data/labels.csv").write_text("\n".join(["path,label", *rows]))
    assert found("data").images.classes == ("old", "young")


def test_tables_that_add_a_split_to_class_folders_are_offered() -> None:
    photos("data/{c}/{c}{i}.png")
    for name, numbers in {"labels": range(5), "train": range(4), "test": [4]}.items():
        rows = [f"{i},{pet}/{pet}{i}.png,{pet},{i % 3}" for pet in PETS for i in numbers]
        Path(f"data/{name}.csv").write_text("\n".join(["row,image,kind,scent", *rows]))
    assert {path.name for path in found("data").following("unused split").files("test")} == {"cat4.png", "dog4.png"}
    chosen = found("data", "--force", "--role", "class={split}.csv:kind")
    assert {path.name for path in chosen.files("test")} == {"cat4.png", "dog4.png"}


def test_folders_with_the_same_files_are_named_and_one_option_leaves_a_set_out() -> None:
    for path in photos("data/sets/all/{c}/{i}.png", i=range(120)):
        copy = Path("data/sets/parted", "train" if int(path.stem) % 4 else "test", *path.parts[-2:])
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_bytes(path.read_bytes())
    photos("data/tool/source/images/{i}.png", i=range(2))
    assert "all and parted" in found("data", "--layout", "sets/**/{class}/*").finding("copies").text
    result = answered("data", "--exclude", "parted")
    assert result.images.classes == PETS and len(result.images) == 240


def test_a_table_is_not_offered_for_the_classes_if_it_agrees_or_has_another_role() -> None:
    photos("data/{c}/{c}{i}.png", i=range(12))
    table("data/some.csv", "file,class", "{c}{i}.png,{c}", i=range(8))
    assert "other classes" not in found("data").kinds
    rows = [f"{pet}{i}.png,{'uvwxyz'[i % 6]}" for pet in PETS for i in range(12)]
    table("data/some.csv", "file,donor", *rows)
    assert found("data").following("other classes").images.classes == tuple("uvwxyz")
    assert "other classes" not in found("data", "--role", "group=donor").kinds


def test_spellings_that_differ_in_separators_are_merged_only_on_request() -> None:
    photos("data/berlin/{c}/{i}.png", c=["oak tree", "fir"], i=range(6))
    photos("data/paris/{c}/{i}.png", c=["oak_tree", "fir"])
    assert answered("data").images.classes == ("fir", "oak tree")
    assert answered("data", answer=1).images.classes == ("fir", "oak tree", "oak_tree")
    by_hand = quorate.check({"data": {"params": {"root": "data"}}, "model": TOY, "method": "fedavg"})
    assert any("'oak tree' and 'oak_tree' count as different classes" in text for text in by_hand.warnings)


def test_an_owner_without_a_readable_file_is_named() -> None:
    photos("data/{o}/{c}/{i}.jpg")
    texts("data/south/{c}/{i}.jpg", "version https://git-lfs.github.com/spec/v1\n")
    result = found("data")
    assert len(result.owners.clients) == 2 and len(result.images.skipped) == 10
    assert result.paths("unreadable") == expand("south/{c}/{i}.jpg") and "Git LFS" in result.said
    assert result.paths("unreadable folders") == ["south"]
    with pytest.raises(DataError, match=r"none of 10 files .*cat/0.jpg: a Git LFS pointer"):
        found("data/south")


def test_the_file_of_a_site_has_one_client_and_can_lie_elsewhere() -> None:
    photos("data/export/{o}/images/{c}/{i}.png")
    os.mkdir("etc")
    said = run_init("data", "--site", "--to", "etc/site.yaml")
    site = read_site(Path("etc/site.yaml"))
    owners = read_owners(site.data, seed=0, cache=Path("cache"), site="north")
    assert {name: len(owner.images) for name, owner in owners.clients.items()} == {"north": 20}
    assert said.endswith("next: quorate check etc/site.yaml\n")


@pytest.mark.parametrize(
    ("source", "other", "says"),
    [
        ("data.zip", None, r"data.zip is an archive \(unpack it"),
        ("data", "data/scans.tar.gz", r"scans.tar.gz is an archive \(unpack it"),
        ("data.npz", None, r"data.npz holds NumPy arrays \(save each image"),
        ("data", "data/arrays.npz", "arrays.npz holds NumPy arrays"),
        ("data", "data/cat/1.nii.gz", "1.nii.gz is a volume"),
        ("s3://user:secret@scans/images", None, r"^s3://scans/images is a URL, but images must be on a disk \(copy"),
    ],
)
def test_what_is_no_folder_of_images_is_named(source: str, other: str | None, says: str) -> None:
    zipfile.ZipFile("data.zip", "w").close()
    np.savez("data.npz", images=np.zeros(3))
    texts(other or "other")
    with pytest.raises(DataError, match=says):
        found(source)
    with pytest.raises(DataError, match=says):
        quorate.run({"data": {"params": {"root": source, "layout": "{class}/*"}}, "method": "fedavg"}, rounds={})


@pytest.mark.parametrize(("file", "says"), [("annotations.xml", "CVAT"), ("project-1.json", "Label Studio")])
def test_annotations_are_named(file: str, says: str) -> None:
    photos("data/images/{i}.jpg")
    texts(f"data/{file}", "[]")
    for source in ("data", f"data/{file}"):
        with pytest.raises(DataError, match=rf"{file} may hold annotations .*{says}.*export the labels as a table"):
            found(source)


@pytest.mark.parametrize("template", ["IMG_{i}{p}.jpg", "images_part_{i}/{p}.jpg", "patient_{p}/{i}.jpg"])
def test_no_classes_are_invented(template: str) -> None:
    photos(f"data/{template}")
    with pytest.raises(DataError, match=r"name no classes \(say where the classes are, e.g. --layout"):
        found("data")


@pytest.mark.parametrize(
    ("words", "error", "says"),
    [
        (["--layout", "{klass}/*"], ConfigError, "has {klass}, which is none of {class}"),
        (["--layout", "x/{class}/*"], DataError, r"no image under .* matches the layout .*one of them is dog/0.png"),
        (["--layout", "{owner}/*"], DataError, "the layout has no {class}"),
        (["--exclude", "*.png"], DataError, "no images that are not excluded"),
        (["--column", "patient=3"], ConfigError, "no column has the role 'patient'"),
        (["--column", "label"], ConfigError, "write --column label=label"),
        (["--root", "data"], DataError, "is no table"),
    ],
)
def test_a_wrong_option_is_one_line(words: list[str], error: type, says: str) -> None:
    photos("data/{c}/{i}.png")
    with pytest.raises(error, match=says):
        found("data", *words)
    assert not Path("e.yaml").exists()


def test_odd_names_stay_text_in_the_file() -> None:
    names = ['a: "b" #c', "{x}, [y]"]
    photos("da ta: #1/v 1/{o}/{c}/{i}.png", c=names, o=["no", "1e3"])
    result = found("da ta: #1")
    assert (list(result.images.classes), len(result.images)) == (names, len(expand("{o}{c}{i}")))


def test_long_icons_are_kept_whole_and_check_says_what_a_crop_would_lose() -> None:
    for i, path in enumerate(photos("data/{c}/{i}.png")):
        icon = Image.new("RGB", (60, 20), "white")
        icon.paste("red", (i, 2, i + 9, 12))
        icon.save(path)
    result = found("data")
    assert result.experiment.model.fit == "squash" and "\nfit squash: 100 % of the images are long" in result.said
    assert quorate.init("data")["model"]["fit"] == "squash"
    assert "images are squashed to a square: nothing is cut off" in quorate.check("e.yaml").facts
    assert "a centre crop cuts off 67 %" in str(quorate.check("e.yaml", model={"fit": "crop"}).warnings)


def test_check_says_that_one_page_of_a_stack_counts() -> None:
    for path in photos("data/{c}/{i}.tif"):
        with Image.open(path) as image:
            page = image.copy()
        page.save(path, save_all=True, append_images=[page.rotate(90)])
    found("data")
    assert "TIFF stacks: only the first page is used" in str(quorate.check("e.yaml", model=TOY).warnings)


@pytest.mark.parametrize(
    ("owners", "classes"),
    [
        (["amazon", "dslr"], ["camera", "printer", "scanner"]),
        (["berlin", "paris"], ["east", "north", "south"]),
        (["berlin", "paris"], [f"part_{i}" for i in range(6)]),
        (["a", "b"], ["photos", "scans"]),
        (["lot1", "lot2", "lot3"], PETS),
        ([f"o{i:02}" for i in range(24)], PETS),
        (["."], [f"P{i}" for i in range(6)]),
        (["."], ["car", "test", "train"]),
    ],
)
def test_the_usual_folders_are_read_as_they_are_whatever_their_names_suggest(owners: list, classes: list) -> None:
    photos("data/{o}/{c}/{i}.png", o=owners, c=classes)
    texts("data/metadata.jsonl", '{{"author": "x"}}')
    result = found("data")
    assert result.images.classes == tuple(classes) and list(result.params) == ["root"]
    assert owners == ["."] or list(result.owners.clients) == [f"{owner}-0" for owner in owners]


def test_many_long_numbers_above_the_classes_are_patients() -> None:
    photos("data/102{p:02}/{c}/{i}.png", p=range(21), c=[0, 1])
    images = found("data").images
    assert images.groups == tuple(path.parts[-3] for path in images.paths)


def test_real_images_with_the_extension_of_the_masks_are_kept() -> None:
    wanted = photos("data/{c}/{i}.jpg") + photos("data/rare/{i}.png") + photos("data/cat/extra.png")
    masks("data/{c}/{i}.png")
    assert set(found("data").images.paths) == {path.absolute() for path in wanted}


def test_classes_at_uneven_depths_get_readings_that_lose_nothing() -> None:
    photos("data/ok/{i}.png", i=range(20))
    photos("data/defect/{c}/{i}.png", c=["crack", "dent"])
    result, coarse = answered("data", answer=1), answered("data")
    assert (result.images.classes, len(result.images)) == (("crack", "dent", "ok"), 30)
    assert (coarse.images.classes, len(coarse.images)) == (("defect", "ok"), 30)
    assert roles_shown(result.said) == {"folder-1": "class"}
