"""Every form of images in memory gives every entry point the same pixels as their files do."""

import csv
import io
import zipfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import datasets
import numpy as np
import pandas
import pytest
import torch
from PIL import Image
from torchvision import transforms

import quorate
from quorate import ConfigError, DataError
from quorate.api.dataset_classes import ClassNames
from quorate.api.dataset_copy import copy_datasets
from quorate.api.image_inputs import each_image, encoded
from quorate.data.datasets.huggingface import HuggingFace
from quorate.pixels.decoding import decode

COUNT = 5
SIDE = 24
GREY = np.random.default_rng(0).integers(0, 256, (COUNT, SIDE, SIDE), dtype=np.uint8)
FLOATS = torch.from_numpy(GREY)[:, None] / 255
FILES = [Path(f"{number}.png") for number in range(COUNT)]
QUICK: dict[str, Any] = {"backbone": "tiny", "rounds": {"versions": 1}, "evaluate": {"alone": False}, "verbose": False}


@pytest.fixture(scope="module")
def result(tmp_path_factory: pytest.TempPathFactory) -> Iterator[quorate.Result]:
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("forms"))
        patch.setenv("QUORATE_CACHE", str(Path("cache").absolute()))
        with zipfile.ZipFile("images.zip", "w") as archive:
            for file, pixels in reversed(list(zip(FILES, GREY, strict=True))):
                Image.fromarray(pixels).save(file)
                archive.write(file)
            archive.writestr("__MACOSX/._0.png", "no image")
        noise = np.random.default_rng(1).integers(0, 256, (2, 12, SIDE, SIDE), dtype=np.uint8)
        owners = {
            name: zip(own, ["boat", "fish", "cup"] * 4, strict=True) for name, own in zip("ab", noise, strict=True)
        }
        yield quorate.train(owners, **QUICK)


def hub(images: Any, kind: Any = None) -> Any:
    kinds = datasets.Features({"image": kind or datasets.Image(), "label": datasets.Value("string")})
    return datasets.Dataset.from_dict({"image": list(images), "label": ["boat"] * COUNT}, kinds)


def stored() -> Any:
    return hub(file.read_bytes() for file in FILES)


def as_arrays() -> Any:
    return hub(FLOATS.numpy(), datasets.Array3D((1, SIDE, SIDE), "float32"))


def zipped() -> Any:
    return hub({"bytes": None, "path": f"zip://{file}::{Path('images.zip').absolute()}"} for file in FILES)


DATASETS: dict[str, Callable[[], Any]] = {
    "dataset": stored,
    "dataset as torch": lambda: stored().with_format("torch"),
    "dataset as pandas": lambda: stored().with_format("pandas"),
    "dataset of arrays": lambda: as_arrays().with_format("torch"),
    "dataset of a zip file": zipped,
    "stream": lambda: stored().to_iterable_dataset().with_format("torch"),
    "stream of a zip file": lambda: zipped().to_iterable_dataset(),
}
COLLECTIONS: dict[str, Callable[[], Any]] = {
    "paths": lambda: list(map(str, FILES)),
    "series of paths": lambda: pandas.Series(FILES),
    "bytes": lambda: [file.read_bytes() for file in FILES],
    "open files": lambda: [io.BytesIO(file.read_bytes()) for file in FILES],
    "Pillow": lambda: map(Image.fromarray, GREY),
    "list of arrays": lambda: list(GREY),
    "stack": lambda: GREY,
    "stack of floats": lambda: FLOATS[:, 0],
    "batch": lambda: FLOATS,
    "batch of colours": lambda: FLOATS.expand(-1, 3, -1, -1),
    "batch with channels last": lambda: np.stack([GREY] * 3, axis=3),
    "column": lambda: stored()["image"],
    "column as numpy": lambda: stored().with_format("numpy")["image"],
    "column as pandas": lambda: stored().with_format("pandas")["image"],
    "column of arrays": lambda: as_arrays()["image"],
    "undecoded column": lambda: zipped().cast_column("image", datasets.Image(decode=False))["image"],
}
FORMS = DATASETS | COLLECTIONS | {
    "column as arrow": lambda: stored().with_format("arrow")["image"],
    "slice": lambda: stored().with_format("torch")[:],
    "rows": lambda: list(stored()),
    "zip file": lambda: "images.zip",
}  # fmt: skip
ENTRY_POINTS: dict[str, Callable[[quorate.Result, Any], Any]] = {
    "predict": lambda result, images: result.predict(images),
    "predict_proba": lambda result, images: result.predict_proba(images),
    "answers": lambda result, images: result.answers(images),
    "embed_images": lambda result, images: result.embed_images(images),
    "archive": lambda result, images: result.archive(images).vectors,
    "maps": lambda result, images: [(row["image"], row["probability"]) for row in result.maps(images)],
}


@pytest.mark.parametrize("entry", ENTRY_POINTS)
def test_every_form_gives_the_result_of_its_files(
    result: quorate.Result, entry: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("quorate.learning.inference.heat_maps.occlusion_heat", lambda *_: torch.zeros(8, 8))  # slow
    expected = ENTRY_POINTS[entry](result, FILES)
    assert len(expected) == COUNT
    for name, form in FORMS.items():
        np.testing.assert_equal(ENTRY_POINTS[entry](result, form()), expected, err_msg=name)


@pytest.mark.usefixtures("result")
@pytest.mark.parametrize("form", DATASETS | COLLECTIONS)
def test_train_copies_the_pixels_of_every_form(form: str) -> None:
    items = DATASETS[form]() if form in DATASETS else ((image, "boat") for image in COLLECTIONS[form]())
    table = copy_datasets({"north": items}, ClassNames(), Path("cache")).table
    files = [table.parent / row["path"] for row in csv.DictReader(table.read_text().splitlines())]
    np.testing.assert_array_equal([np.asarray(decode(file.read_bytes()))[..., 0] for file in files], GREY)


def test_a_single_image_is_read_like_a_list_of_one(result: quorate.Result) -> None:
    expected = result.predict_proba(FILES[:1])
    archive = result.archive(FILES)
    undecoded = zipped().cast_column("image", datasets.Image(decode=False))[0]["image"]
    for image in (FILES[0], GREY[0], FLOATS[0], FLOATS[0].expand(3, -1, -1), stored()[0], undecoded):
        np.testing.assert_array_equal(result.predict_proba(image), expected)
        assert archive.like(image)[0].image == FILES[0]
        assert torch.equal(result.model.preprocess(image), result.model.preprocess(GREY[0]))


def test_an_archive_names_images_by_their_paths_or_their_places(result: quorate.Result) -> None:
    archive = result.archive([FILES[0], GREY[1], b"no image", GREY[2]])
    assert (archive.paths, list(archive.unreadable)) == ([FILES[0], 1, 3], [2])
    assert archive.like(GREY[2])[0].image == 3
    assert result.archive("images.zip").like(GREY[2])[0].image == Path("images.zip/2.png")
    with pytest.raises(ConfigError, match="one text"):
        archive.search(["a boat", "a fish"])
    with pytest.raises(DataError, match="no image"):
        result.archive([])
    with pytest.raises(ConfigError, match="column"):
        result.embed_texts(pandas.DataFrame({"text": ["a boat", "a fish"]}))


@pytest.mark.parametrize("entry", ENTRY_POINTS)
def test_every_entry_point_notices_normalised_images(result: quorate.Result, entry: str) -> None:
    normalised = transforms.Normalize(0.5, 0.5)(FLOATS[:1])
    with pytest.warns(UserWarning, match="remove Normalize") as caught:
        ENTRY_POINTS[entry](result, normalised)
    assert caught[0].filename == __file__
    with pytest.raises(DataError, match="remove Normalize"):
        ENTRY_POINTS[entry](result, normalised.expand(-1, 3, -1, -1))


@pytest.mark.usefixtures("result")
def test_the_data_set_huggingface_reads_the_images_of_a_zip_file(tmp_path: Path) -> None:
    with zipfile.ZipFile(tmp_path / "images.zip", "w") as archive:
        for file in FILES:
            archive.write(file)
        archive.writestr("metadata.csv", "file_name,label\n" + "".join(f"{file},boat\n" for file in FILES))
    images = HuggingFace(HuggingFace.Params(folder=tmp_path)).images(Path("cache").absolute())
    found = {name: path.read_bytes() for name, path in zip(images.names, images.paths, strict=True)}
    assert found == {file.name: file.read_bytes() for file in FILES}


@pytest.mark.parametrize(
    "pixels",
    [
        (FLOATS[0] - 0.1307) / 0.3081,
        ((0.6 + 0.4 * FLOATS[:3, 0]) - 0.48) / 0.27,
        ((0.4 + 0.1 * FLOATS[0]) - 0.5) / 0.5,
        FLOATS[0].round() * 2 - 1,
        FLOATS[0] * 255 - 120,
    ],
    ids=["as for MNIST", "bright colours", "dim", "black and white", "mean subtracted"],
)
def test_normalised_pixels_are_warned_of(pixels: Any) -> None:
    with pytest.warns(UserWarning, match="normalised"):
        encoded(pixels)


@pytest.mark.filterwarnings("error")
def test_other_floats_get_no_warning() -> None:
    resized = torch.nn.functional.interpolate(FLOATS[:1], scale_factor=2, mode="bicubic")[0]
    assert resized.min() < 0 and resized.max() > 1
    assert np.asarray(decode(encoded(resized))).mean() == pytest.approx(GREY[0].mean(), abs=1)
    assert (np.asarray(decode(encoded(GREY[0].astype(float))))[..., 0] == GREY[0]).all()
    assert np.asarray(decode(encoded(GREY[0] * 8.0 - 1000))).mean() == pytest.approx(GREY[0].mean(), abs=2)


@pytest.mark.parametrize(
    ("shape", "count", "is_warned"),
    [
        ((1, 28, 28), 1, False),
        ((2, 28, 28), 1, True),
        ((3, 28, 28), 1, False),
        ((4, 28, 28), 1, True),
        ((12, 28, 28), 12, False),
        ((28, 28, 28), 28, False),
        ((12, 8, 8), 12, False),
        ((28, 28, 4), 1, False),
        ((28, 28, 31), 28, True),
        ((4, 1, 28, 28), 4, False),
    ],
)
@pytest.mark.parametrize("zeros", [np.zeros, torch.zeros])
def test_a_shape_with_two_readings_is_warned_of(
    zeros: Any, shape: tuple[int, ...], count: int, is_warned: bool, recwarn: pytest.WarningsRecorder
) -> None:
    assert len(list(each_image(zeros(shape)))) == count
    assert ["list(images)" in str(warning.message) for warning in recwarn] == [True] * is_warned
    recwarn.clear()
    assert len(list(each_image(list(zeros(shape))))) == shape[0] and len(list(each_image([zeros(shape)]))) == 1
    assert not recwarn


def test_many_channels_are_refused_with_the_way_to_pass_a_stack() -> None:
    with pytest.raises(DataError, match=r"list\(images\)"):
        list(map(encoded, each_image(np.zeros((64, 64, 13)))))


def test_a_folder_an_open_zip_file_and_rows_of_arrays_are_images_too(result: quorate.Result, tmp_path: Path) -> None:
    for file in FILES:
        (tmp_path / file.name).write_bytes(file.read_bytes())
    arrays = datasets.Dataset.from_dict({"image": list(GREY)})
    expected = result.predict(FILES)
    with zipfile.ZipFile("images.zip") as archive:
        assert result.predict(tmp_path) == result.predict(archive) == expected
    assert len(result.predict(arrays[:COUNT])) == COUNT and len(result.predict(arrays[0])) == 1


def test_splits_and_an_image_without_numbers_are_refused(result: quorate.Result) -> None:
    with pytest.raises(DataError, match=r"dataset\['test'\]"):
        result.predict(datasets.DatasetDict(test=datasets.Dataset.from_dict({"image": list(GREY)})))
    with pytest.raises(DataError, match="NaN"):
        result.predict(np.full((SIDE, SIDE), np.nan))


def test_an_oblong_image_with_many_channels_is_warned_of() -> None:
    with pytest.warns(UserWarning, match="31 channels"):
        assert len(list(each_image(np.zeros((40, 50, 31))))) == 40
