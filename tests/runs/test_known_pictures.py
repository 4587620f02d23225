"""A run recognises an image whether it came as a file or as pixels, or else says that it cannot tell."""

import io
import shutil
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from click.testing import CliRunner
from PIL import Image
from torch.utils.data import ConcatDataset
from torchvision import transforms
from torchvision.datasets import ImageFolder

import quorate
from quorate.data.python_copies import ORIGINALS
from tests.support.api_experiments import TOY
from tests.support.product import quorate as command

QUICK: dict[str, Any] = {"model": TOY, "rounds": {"versions": 1}, "evaluate": {"alone": False}, "verbose": False}
OWNERS = ("north", "south")
CLASSES = ("amber", "blue")
EACH = 5
COUNT = len(OWNERS) * len(CLASSES) * EACH
TENSORS = transforms.ToTensor()
CROPS = transforms.Compose([transforms.CenterCrop(64), TENSORS])


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    draw(Path("images"), seed=0)


def draw(root: Path, seed: int) -> None:
    chance = np.random.default_rng(seed)
    for folder in (root / owner / label for owner in OWNERS for label in CLASSES):
        folder.mkdir(parents=True, exist_ok=True)
        for _ in range(EACH):
            image = Image.fromarray(chance.integers(0, 256, (6, 6, 3), dtype=np.uint8)).resize((160, 160))
            image.save(folder / f"{chance.integers(2**40):x}.jpg")


def train(transform: Any, root: str = "images", **changes: Any) -> quorate.Result:
    return quorate.train({owner: ImageFolder(f"{root}/{owner}", transform) for owner in OWNERS}, **QUICK | changes)


def seen(result: quorate.Result, images: str = "images") -> tuple[int, bool]:
    found = quorate.evaluate(result, images).seen
    assert found
    return len(found.images), found.is_complete


@pytest.mark.parametrize("transform", [transforms.Resize(96), np.asarray], ids=["resized", "arrays"])
def test_evaluate_recognises_the_files_of_images_that_came_as_pixels(transform: Any) -> None:
    result = train(transform)
    draw(Path("images"), seed=1)
    assert seen(result) == (COUNT, True)


def test_flat_images_are_recognised_only_by_equal_pixels() -> None:
    for level, file in enumerate(sorted(Path("images").rglob("*.jpg"))):
        Image.new("RGB", (32, 32), (2 * level,) * 3).save(file, quality=100)
    result = train(TENSORS)
    Image.new("RGB", (32, 32), (1, 1, 1)).save("images/north/amber/new.png")
    assert seen(result) == (COUNT, True)


def test_evaluate_cannot_tell_after_crops_or_without_the_copy() -> None:
    assert seen(train(CROPS, name="crops")) == (0, False)
    said = " ".join(CliRunner().invoke(command, ["evaluate", "crops", "images", "--plugin", TOY]).output.split())
    assert "cannot tell" in said and "none of these" not in said
    result = train(TENSORS)
    shutil.rmtree("cache/python")
    assert seen(result) == (0, False)


def test_only_a_run_of_original_files_is_sure_that_other_images_are_new() -> None:
    result = train(None)
    draw(Path("later"), seed=1)
    assert seen(result, "later") == (0, True)
    next(Path("cache/python").glob(f"*/{ORIGINALS}")).unlink()  # as in a copy of release 0.38
    assert seen(result, "later") == (0, False)
    assert seen(result) == (COUNT, True)


@pytest.mark.parametrize(("first", "second"), [(TENSORS, None), (None, TENSORS)], ids=["then files", "then tensors"])
def test_start_from_keeps_each_picture_in_its_part(first: Any, second: Any) -> None:
    earlier = train(first, use_all_labels=False)
    later = train(second, use_all_labels=False, start_from=earlier)
    assert not [warning for warning in later.details.warnings if "start_from" in warning]
    parts = [quorate.evaluate(result, "images").seen for result in (earlier, later)]
    assert parts[0] == parts[1] and parts[0] and 0 < len(parts[0].images) < COUNT


@pytest.mark.parametrize(("first", "second"), [(CROPS, None), (None, CROPS)], ids=["then files", "then crops"])
def test_start_from_warns_if_it_cannot_tell(first: Any, second: Any) -> None:
    later = train(second, start_from=train(first))
    assert any("may have trained on this run's test images" in warning for warning in later.details.warnings)


def test_the_pictures_of_an_ancestor_are_recognised_too() -> None:
    draw(Path("later"), seed=1)
    assert seen(train(None, "later", start_from=train(TENSORS)))[0] == COUNT


def test_adapt_does_not_score_the_pictures_that_the_model_has_learned() -> None:
    draw(Path("later"), seed=1)
    result = train(TENSORS, model="tiny")
    steps = [quorate.adapt(result, name, to=f"on-{name}", verbose=False).adaptation for name in ("images", "later")]
    assert [step and step.check and step.check.images for step in steps] == [None, COUNT]


def test_adapt_says_if_it_cannot_tell(capsys: pytest.CaptureFixture[str]) -> None:
    quorate.adapt(train(CROPS, model="tiny"), "images", to="adapted")
    assert "cannot tell" in capsys.readouterr().err


def test_bytes_that_were_encoded_anew_are_recognised() -> None:
    def as_png(image: Image.Image) -> bytes:
        image.save(file := io.BytesIO(), "PNG")
        return file.getvalue()

    assert seen(train(as_png)) == (COUNT, True)


def test_a_test_image_counts_once_in_whatever_form_and_however_often_it_comes(capsys: pytest.CaptureFixture) -> None:
    draw(Path("other"), seed=1)
    files = ImageFolder("other/north")
    tensors = ImageFolder("other/north", TENSORS)
    assert train(None, test=ConcatDataset([files, files, tensors])).test.images == len(files)
    given = zip(OWNERS, (files, tensors), strict=True)
    owners = {owner: {"train": ImageFolder(f"images/{owner}"), "test": test} for owner, test in given}
    capsys.readouterr()
    assert quorate.train(owners, **QUICK).confusion.sum() == len(files)
    assert str(len(files)) in capsys.readouterr().err, "it warns also with verbose=False"
    assert train(None, test=ImageFolder("images/north"), use_all_labels=True).test is None
    assert "`test` has no score" in capsys.readouterr().err


def test_a_named_call_returns_the_run_that_it_made_with_the_key_defaults() -> None:
    earlier = train(None, name="old", defaults="0.38")
    assert train(None, name="old").details == earlier.details


def test_evaluate_says_that_it_takes_no_dataset() -> None:
    with pytest.raises(quorate.ConfigError, match="root"):
        quorate.evaluate(train(None), ImageFolder("images/north"))
