"""What is read of folders as data sets unpack, and as Windows, a Mac and a NAS leave them."""

from collections.abc import Iterable
from pathlib import Path

import pytest
from PIL import Image

from quorate import DataError
from quorate.data.reading.class_folders import part_named
from quorate.data.splitting.owners import Owners
from quorate.plugin import Choice, read_folder
from tests.support.product import Data, read_owners


def _draw(root: Path, folders: Iterable[str], each: int = 5) -> Path:
    for folder in folders:
        (root / folder).mkdir(parents=True, exist_ok=True)
        for i in range(each):
            Image.new("RGB", (2, 2), (9 * i, 9, 9)).save(root / folder / f"{i}.png")
    return root


def _owners(root: Path, **changes: object) -> Owners:
    data = Data.model_validate({"params": {"root": root}, "partition": Choice(name="by_domain"), **changes})
    return read_owners(data, seed=0, cache=root)


def _files(root: Path, owners: Owners, part: str) -> set[str]:
    """The files that all clients have in one part, from the root."""
    return {
        owner.images.paths[i].relative_to(root).as_posix()
        for owner in owners.clients.values()
        for i in getattr(owner.parts, part)
    }


@pytest.mark.parametrize(
    ("layout", "clients"),
    [
        ("{part}/{cls}", ["all-0"]),
        ("{domain}/{part}/{cls}", ["photo-0", "sketch-0"]),
        ("{part}/{domain}/{cls}", ["photo-0", "sketch-0"]),
    ],
)
@pytest.mark.parametrize(
    "words", [("train", "val", "test"), ("Training", "Validation", "TEST"), ("train", "dev", "test")]
)
def test_folders_that_are_a_split_are_kept(
    tmp_path: Path, layout: str, clients: list[str], words: tuple[str, str, str]
) -> None:
    names = [
        layout.format(part=p, domain=d, cls=c) for p in words for d in ("photo", "sketch") for c in ("boat", "cup")
    ]
    root = _draw(tmp_path / "images", names)
    owners = _owners(root)
    assert list(owners.clients) == clients
    for part, word in zip(("train", "val", "test"), words, strict=True):
        assert _files(root, owners, part) == {f"{name}/{i}.png" for name in names if word in name for i in range(5)}
    assert owners.notes == (f"{words[0]}, {words[1]} and {words[2]} are kept as the split",)


def test_without_val_every_fifth_image_of_train_is_for_it_and_none_of_test(tmp_path: Path) -> None:
    root = _draw(tmp_path / "images", ["train/boat", "train/cup", "test/boat", "test/cup"], each=6)
    owners = _owners(root, partition=None)
    assert _files(root, owners, "val") == {"train/boat/4.png", "train/cup/4.png"}
    assert _files(root, owners, "test") == {f"test/{name}/{i}.png" for name in ("boat", "cup") for i in range(6)}
    assert len(_files(root, owners, "train")) == 10
    assert "every fifth training image of each class is for validation" in owners.notes[0]


def test_without_test_what_is_there_for_validation_is_tested_on(tmp_path: Path) -> None:
    root = _draw(tmp_path / "images", ["train/boat", "train/cup", "val/boat", "val/cup"], each=3)
    owners = _owners(root, partition=None)
    assert _files(root, owners, "test") == {f"val/{name}/{i}.png" for name in ("boat", "cup") for i in range(3)}
    assert "tested on, because there are no test images" in owners.notes[0]


@pytest.mark.parametrize(
    "layout", ["seg_{}/{}", "seg_{0}/seg_{0}/{1}", "{0}/{0}/{1}", "{0}_set/{0}_set/{1}"], ids=lambda layout: layout
)
def test_a_split_is_kept_as_archives_unpack_it(tmp_path: Path, layout: str) -> None:
    root = _draw(tmp_path / "images", [layout.format(p, c) for p in ("train", "test") for c in ("boat", "cup")])
    owners = _owners(root)
    assert (list(owners.clients), owners.classes) == (["all-0"], ("boat", "cup"))
    assert _files(root, owners, "test") == {
        f"{layout.format('test', c)}/{i}.png" for c in ("boat", "cup") for i in range(5)
    }


def test_parts_of_a_split_are_no_classes(tmp_path: Path) -> None:
    root = _draw(tmp_path / "coco", ["images/train2017", "images/val2017"])
    with pytest.raises(DataError, match=r"images/train2017 contains images without classes: train2017 and val2017 are"):
        read_folder(root)


def test_a_domain_may_be_called_like_a_part_behind_a_word_that_all_share(tmp_path: Path) -> None:
    images = read_folder(_draw(tmp_path / "images", ["ward_a/boat", "ward_test/boat"]))
    assert (set(images.domains), images.parts, images.splits) == ({"ward_a", "ward_test"}, (), ())


def test_a_folder_train_alone_is_dealt_out_and_names_no_client(tmp_path: Path) -> None:
    owners = _owners(_draw(tmp_path / "images", ["train/boat", "train/cup"]))
    parts = owners.clients["all-0"].parts
    assert (len(parts.train), len(parts.val), len(parts.test)) == (6, 2, 2)


def test_a_split_that_is_held_out_is_a_domain(tmp_path: Path) -> None:
    root = _draw(tmp_path / "images", ["train/boat", "train/cup", "test/boat", "test/cup"])
    owners = _owners(root, hold_out=["test"])
    assert (list(owners.clients), list(owners.held_out), owners.notes) == (["train-0"], ["test"], ())
    parts = owners.clients["train-0"].parts
    assert (len(parts.train), len(parts.val), len(parts.test)) == (6, 2, 2)


def test_folders_that_are_named_as_domains_are_domains(tmp_path: Path) -> None:
    root = _draw(tmp_path / "images", ["train/boat", "train/cup", "test/boat", "test/cup"])
    domains = {"train": ["train"], "test": ["test"]}
    assert list(_owners(root, params={"root": root, "domains": domains}).clients) == ["test-0", "train-0"]


def test_a_test_folder_beside_domains_is_refused_until_somebody_says_what_it_is(tmp_path: Path) -> None:
    root = _draw(tmp_path / "images", ["photo/boat", "photo/cup", "test/boat", "test/cup"])
    with pytest.raises(DataError, match=r"is 'test' a domain, or part of a split.*hold_out: \[test\]"):
        _owners(root)
    assert list(_owners(root, hold_out=["test"]).clients) == ["photo-0"]


def test_a_domain_without_the_split_of_the_others_is_refused(tmp_path: Path) -> None:
    root = _draw(tmp_path / "images", ["a/train/boat", "a/test/boat", "b/boat"])
    with pytest.raises(DataError, match=r"is part of a split, but b has none .split each domain, or none"):
        read_folder(root)


def test_a_class_may_be_called_train(tmp_path: Path) -> None:
    images = read_folder(_draw(tmp_path / "images", ["photo/train", "photo/boat", "sketch/train"]))
    assert (images.classes, set(images.domains), images.parts) == (("boat", "train"), {"photo", "sketch"}, ())


@pytest.mark.parametrize(
    ("name", "part"),
    [
        ("train", "train"), ("Training", "train"), ("training_set", "train"), ("train2017", "train"),
        ("valid", "val"), ("VAL", "val"), ("validation", "val"), ("dev", "val"),
        ("test", "test"), ("testing", "test"), ("test-images", "test"),
        ("trains", None), ("testament", None), ("photo", None), ("test1", None), ("valley", None),
    ],
)  # fmt: skip
def test_what_a_split_is_for_by_its_name(name: str, part: str | None) -> None:
    assert part_named(name) == part


SYSTEM_FILES = (
    "Thumbs.db", "photo/cup/Thumbs.db", "photo/boat/desktop.ini", "photo/boat/.DS_Store", "photo/boat/._0.png",
    "__MACOSX/photo/cup/._0.png", "photo/@eaDir/0.png/SYNOPHOTO_THUMB_M.jpg", "photo/cup/@eaDir/0.png",
    "#recycle/cup/0.png", "$RECYCLE.BIN/S-1-5/0.png", "System Volume Information/x", "lost+found/x",
    "photo/cup/1.png.tmp", "photo/cup/~syncthing~2.png.tmp", "photo/.ipynb_checkpoints/0.png", "photo/cup/Icon\r",
)  # fmt: skip


@pytest.mark.parametrize("name", SYSTEM_FILES)
def test_what_systems_leave_in_folders_is_passed_over_and_counted(tmp_path: Path, name: str) -> None:
    root = _draw(tmp_path / "images", ["photo/boat", "photo/cup"])
    whole = read_folder(root)
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).write_bytes(b"x")
    images = read_folder(root)
    assert (images.paths, images.domains, images.skipped) == (whole.paths, whole.domains, ())
    assert (whole.ignored, images.ignored) == (0, 1)


def test_notes_beside_the_images_are_passed_over(tmp_path: Path) -> None:
    root = _draw(tmp_path / "images", ["train/boat", "train/cup", "test/boat", "test/cup"])
    for name in ("annotations/xmls/0.xml", "README.md", "train/labels.csv", "test/boxes/0.txt"):
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text("x")
    images = read_folder(root)
    assert (images.classes, len(images), set(images.parts)) == (("boat", "cup"), 20, {"train", "val", "test"})


def test_an_owner_may_have_no_image_of_a_class(tmp_path: Path) -> None:
    root = _draw(tmp_path / "images", ["a/boat", "a/cup", "b/boat"])
    (root / "b/cup").mkdir()
    owners = _owners(root)
    assert {name: len(owner.images) for name, owner in owners.clients.items()} == {"a-0": 10, "b-0": 5}
    assert owners.classes == ("boat", "cup")


def test_classes_without_a_domain_are_one_domain(tmp_path: Path) -> None:
    root = _draw(tmp_path / "images", ["boat", "cup", "train"])
    (root / "fish").mkdir()  # no image of it yet
    (root / "annotations/xmls").mkdir(parents=True)
    (root / "annotations/xmls/0.xml").write_text("x")
    owners = _owners(root)
    assert {name: len(owner.images) for name, owner in owners.clients.items()} == {"all-0": 15}
    assert owners.classes == ("boat", "cup", "train")


def test_images_that_lie_too_high_are_named_and_not_passed_over(tmp_path: Path) -> None:
    root = _draw(tmp_path / "images", ["a/boat", "b"])
    with pytest.raises(DataError, match=r"b/0.png is not in a class folder"):
        read_folder(root)
    for file in (root / "b").iterdir():
        file.rename(file.with_suffix(".raw"))
    with pytest.raises(DataError, match=r"b contains no class folders"):
        read_folder(root)


def test_a_class_that_names_no_folder_is_refused_and_one_in_another_case_is_meant(tmp_path: Path) -> None:
    root = _draw(tmp_path / "images", ["photo/boat", "photo/cup"])

    def classes(**names: str) -> tuple[str, ...]:
        return _owners(root, params={"root": root, "classes": names}).classes

    assert classes(Boat="ship") == ("cup", "ship")
    assert classes(**{"0": "boat"}) == ("boat", "cup")  # one archive has numbers, another names
    with pytest.raises(DataError, match=r"classes: there is no class folder 'boot' .did you mean 'boat'"):
        classes(boot="ship")


def test_everything_that_is_wrong_with_the_folders_is_told(tmp_path: Path) -> None:
    root = _draw(tmp_path / "images", ["a/boat", "a/cup/deep", "b/boat/deep"])
    with pytest.raises(DataError, match="cup/deep: it is a folder") as caught:
        read_folder(root)
    assert ["b/boat/deep: it is a folder" in str(other) for other in caught.value.others] == [True]
