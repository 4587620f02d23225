import sys
from pathlib import Path
from typing import Any

import datasets
import pytest

from quorate import ConfigError, DataError, PluginError
from quorate.orchestrator.experiment.shipped import shipped
from quorate.plugin import Choice, Images
from tests.support.product import Data, digest, load, read_experiment, read_owners
from tests.support.toys import COLOURS, paint, parquet


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """`images` as folders, and the same as parquet, and as `save_to_disk` writes it, alone and with its split."""
    root = tmp_path_factory.mktemp("hub")
    parquet(paint(root / "images", per_class=2), root / "parquet")
    whole = datasets.load_dataset(str(root / "parquet"), split="train", cache_dir=str(root / "c"))
    whole.save_to_disk(root / "disk")
    datasets.DatasetDict({"train": whole}).save_to_disk(root / "dict")
    return root


def _images(cache: Path, **params: Any) -> Images:
    images: Images = load("quorate.data.datasets", Choice(name="huggingface", params=params)).images(cache)
    return images


@pytest.mark.parametrize("form", ["parquet", "disk", "dict"])
def test_each_form_gives_the_same_images_as_the_folders_do(folder: Path, tmp_path: Path, form: str) -> None:
    images = _images(tmp_path, folder=folder / form, domain="domain")
    assert images.classes == tuple(sorted(COLOURS)) and images.clients == ()
    listed = zip(images.domains, images.labels, images.paths, strict=True)
    found = sorted((domain, images.classes[label], path.read_bytes()) for domain, label, path in listed)
    files = (folder / "images").glob("*/*/*.png")
    assert found == sorted((f.parent.parent.name, f.parent.name, f.read_bytes()) for f in files)


def test_an_image_is_kept_once_under_the_hash_of_its_content(folder: Path, tmp_path: Path) -> None:
    first = _images(tmp_path, folder=folder / "parquet")
    assert all(path.name == f"{digest(path.read_bytes())}.png" for path in first.paths)
    before = {path: path.stat().st_mtime_ns for path in first.paths}
    assert _images(tmp_path, folder=folder / "disk").paths == first.paths
    assert {path: path.stat().st_mtime_ns for path in first.paths} == before


def test_a_column_can_say_whose_an_image_is(folder: Path, tmp_path: Path) -> None:
    params = {"folder": str(folder / "parquet"), "domain": "domain", "client": "owner"}
    data = Data(name="huggingface", params=params, hold_out=("flat",))  # type: ignore[arg-type]
    owners = read_owners(data, seed=0, cache=tmp_path)
    assert {name: len(o.images) for name, o in owners.clients.items()} == {"0": 6, "1": 6}  # 2 domains of 3 x 2, halved
    assert len(owners.held_out["flat"].images) == 6


def test_pacs_runs_by_its_name_on_data_with_the_columns_of_the_hub(tmp_path: Path) -> None:
    """flwrlabs/pacs has the columns image, domain (text) and label (a class by number), and one split, train."""
    domains = ("art_painting", "cartoon", "photo", "sketch")
    parquet(paint(tmp_path / "images", domains=domains, per_class=5), tmp_path / "hub")
    file = shipped("pacs")
    assert file is not None and "name: flwrlabs/pacs" in file.read_text()
    pacs = read_experiment(file, ["data.params.name=null", f"data.params.folder={tmp_path / 'hub'}"])
    assert pacs.data is not None
    owners = read_owners(pacs.data, seed=0, cache=tmp_path)
    assert sorted(owners.clients) == ["art_painting-0", "cartoon-0", "photo-0"] and [*owners.held_out] == ["sketch"]
    assert {len(owner.images) for owner in owners.clients.values()} == {15}


@pytest.fixture(scope="module")
def divided(folder: Path) -> Path:
    """The same images with a split: 12 to train on and 6 to test on; one of these is among the first too."""
    whole = datasets.load_dataset(str(folder / "parquet"), split="train", cache_dir=str(folder / "c"))
    parts = {"train": whole.select([*range(12), 17]), "test": whole.select(range(12, 18))}
    datasets.DatasetDict(parts).save_to_disk(folder / "divided")
    (folder / "files").mkdir()
    for name, part in parts.items():
        part.to_parquet(folder / "files" / f"{name}-00000-of-00001.parquet")
    return folder


@pytest.mark.parametrize("form", ["divided", "files"])
def test_its_own_split_is_kept_and_what_is_tested_on_is_never_trained_on(
    divided: Path, tmp_path: Path, form: str
) -> None:
    images = _images(tmp_path, folder=divided / form, split=None)
    held = {path for path, part in zip(images.paths, images.parts, strict=True) if part == "test"}
    assert (len(images), len(held), images.notes) == (18, 6, ("train and test are kept as the split",))
    assert not held & {path for path, part in zip(images.paths, images.parts, strict=True) if part != "test"}


def test_it_says_which_splits_are_not_read(divided: Path, tmp_path: Path) -> None:
    images = _images(tmp_path, folder=divided / "files")
    assert (len(images), images.parts) == (13, ())
    assert images.notes == ("not read: split test (data.params.split: null keeps all splits)",)


def test_a_split_of_another_name_is_refused_where_all_are_read(divided: Path, tmp_path: Path) -> None:
    whole = datasets.load_from_disk(str(divided / "dict"))["train"]
    datasets.DatasetDict({"train": whole, "extra": whole}).save_to_disk(tmp_path / "more")
    with pytest.raises(DataError, match=r"split 'extra' is for training or testing.*split, one of train, extra"):
        _images(tmp_path, folder=tmp_path / "more", split=None)


def _odd(folder: Path, **columns: list[object]) -> Path:
    picture = {"bytes": next((folder / "images").glob("*/*/*.png")).read_bytes(), "path": None}
    whole: dict[str, list[object]] = {"image": [picture, picture], "label": [0, 1], **columns}
    out = folder / f"odd-{digest(repr(columns).encode())[:8]}"
    out.mkdir(exist_ok=True)
    kinds = {"image": datasets.Image(), "label": datasets.ClassLabel(names=["ant", "cat"])}
    features = datasets.Features({k: kinds.get(k, datasets.Value("string")) for k in whole})
    datasets.Dataset.from_dict(whole, features=features).to_parquet(out / "train.parquet")
    return out


@pytest.mark.parametrize(
    ("columns", "said"),
    [
        ({"image": [None, None]}, "row 1: no image"),
        ({"image": [{"bytes": b"no image", "path": None}] * 2}, "cannot read .*: not an image"),
        ({"label": [None, None]}, "no row has a label"),
        ({"label": [-1, -1]}, "no row has a label"),
        ({"domain": ["a", "\u202eb"]}, "row 2: domain .* is not the name of a domain"),
    ],
)
def test_a_wrong_row_is_named(folder: Path, tmp_path: Path, columns: dict[str, list[object]], said: str) -> None:
    named = {k: k for k in columns if k in ("domain", "client")}
    with pytest.raises(DataError, match=said) as caught:
        _images(tmp_path, folder=_odd(folder, **columns), **named)
    assert "\n" not in str(caught.value)


def test_an_image_of_several_classes_makes_no_class_of_them(folder: Path, tmp_path: Path) -> None:
    whole = datasets.load_from_disk(str(folder / "disk"))
    whole.map(lambda row: {"label": [row["label"], 0]}, remove_columns="label").save_to_disk(tmp_path / "several")
    with pytest.raises(DataError, match="column 'label' contains neither text nor numbers"):
        _images(tmp_path, folder=tmp_path / "several")


@pytest.mark.parametrize(
    ("params", "said"),
    [
        ({"folder": "nowhere"}, "the folder does not exist"),
        ({"folder": "images"}, "no column 'no'"),
        ({"folder": "parquet", "split": "tset"}, "cannot be loaded: ValueError: Unknown split"),
        ({"folder": "dict", "split": "tset"}, "cannot be loaded: KeyError"),
        ({"folder": "parquet", "label": "lable"}, "no column 'lable' .did you mean 'label'"),
        ({"folder": "parquet", "image": "label"}, "column 'label' contains no images"),
        ({"folder": "torn"}, "cannot be loaded: "),
        ({"folder": "rubbish"}, "cannot be loaded: "),
        ({"folder": "empty"}, "cannot be loaded: "),
    ],
)
def test_what_cannot_be_loaded_is_one_line(folder: Path, tmp_path: Path, params: dict[str, str], said: str) -> None:
    whole = (folder / "parquet" / "train.parquet").read_bytes()
    for name, data in (("torn", whole[: len(whole) // 2]), ("rubbish", b"x" * 999), ("empty", None)):
        (folder / name).mkdir(exist_ok=True)
        if data is not None:
            (folder / name / "train.parquet").write_bytes(data)
    given = {**params, "folder": folder / params["folder"]}
    if params["folder"] == "images":
        given["label"] = "no"
    with pytest.raises(DataError, match=said) as caught:
        _images(tmp_path, **given)
    assert "\n" not in str(caught.value) and len(str(caught.value)) < 600


def test_one_source_is_needed(tmp_path: Path) -> None:
    for params in ({}, {"name": "a/b", "folder": str(tmp_path)}):
        with pytest.raises(PluginError, match="either `name`"):
            load("quorate.data.datasets", Choice(name="huggingface", params=params))


def test_without_the_library_it_says_what_to_install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "datasets", None)  # as Python marks what is not there
    with pytest.raises(ConfigError, match=r"needs the library datasets.*pip install datasets"):
        _images(tmp_path, name="flwrlabs/pacs")
