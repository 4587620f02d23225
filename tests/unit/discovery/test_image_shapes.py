"""`init` chooses the fit from the shapes of the images, and `check` says what is cut off."""

from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from quorate.discovery.check.image_shapes import ShapeNotes, choose_fit, describe_shapes
from quorate.models.small import Small
from quorate.schemas.experiment import Model
from tests.support.dicom_files import dicom
from tests.support.toys import TOY

SMALL, SIGLIP = (Model.model_validate(name).backbone for name in ("small", "google/siglip-base-patch16-224"))
CROPS = Small(Small.Params())
PHOTOS = [(40, 30), (30, 40), (32, 18), (30, 20)]
CURE = "(model.fit: pad or squash keeps the whole image)"


def files(folder: Path, sizes: list[tuple[int, int]]) -> list[Path]:
    paths = [folder / f"{number}.png" for number in range(len(sizes))]
    for path, size in zip(paths, sizes, strict=True):
        Image.new("L", size).save(path)
    return paths


def test_photographs_keep_the_backbones_own_fit(tmp_path: Path) -> None:
    paths = files(tmp_path, [*PHOTOS * 5, (90, 10)])
    assert choose_fit(paths, SMALL) == choose_fit(paths, SIGLIP) == (None, "")


def test_long_images_are_squashed_if_they_have_one_shape_and_else_padded(tmp_path: Path) -> None:
    paths = files(tmp_path, [(60, 20), (30, 10), (10, 30), (10, 10)])
    assert choose_fit(paths[:2], SMALL)[0] == "squash" and choose_fit(paths, SIGLIP) == (None, "")
    fit, reason = choose_fit(paths, SMALL)
    assert fit == "pad" and reason.startswith("75 % of the images are long, and a centre crop cuts off 67 %")


def test_a_small_loss_is_a_fact_and_a_large_one_a_warning(tmp_path: Path) -> None:
    paths = files(tmp_path, [(10, 10), (40, 30), (40, 10)])
    assert describe_shapes(paths[:1], CROPS) == ShapeNotes((), ())
    fact = f"the centre crop cuts off 25 % of an image on average {CURE}"
    assert describe_shapes(paths[1:2], CROPS) == ShapeNotes((fact,), ())
    warning = f"33 % of the images are long, and a centre crop cuts off 75 % of such an image {CURE}"
    assert describe_shapes(paths, CROPS) == ShapeNotes((), (warning,))


@pytest.mark.parametrize(("fit", "says"), [("pad", "padded"), ("squash", "squashed")])
def test_the_other_fits_cut_nothing_off(fit: str, says: str, tmp_path: Path) -> None:
    notes = describe_shapes(files(tmp_path, [(40, 10)]), Small(Small.Params(fit=fit)))
    assert notes == ShapeNotes((f"images are {says} to a square: nothing is cut off",), ())


def test_of_an_unknown_backbone_no_crop_is_claimed(tmp_path: Path) -> None:
    paths = files(tmp_path, [(40, 30), (40, 10)])
    for backbone in (None, TOY):
        notes = describe_shapes(paths, backbone)
        assert "if the backbone crops" in notes.facts[0] and not notes.warnings
        assert describe_shapes(paths[:1], backbone) == ShapeNotes((), ())


def test_stacks_are_named(tmp_path: Path) -> None:
    page = Image.new("L", (9, 9))
    page.save(tmp_path / "stack.tif", save_all=True, append_images=[page])
    (tmp_path / "volume.dcm").write_bytes(dicom(np.zeros((3, 9, 9), np.uint8)))
    tiff, volume = describe_shapes(sorted(tmp_path.iterdir())).warnings
    assert tiff.startswith("50 % of the images are TIFF stacks: only the first page is used")
    assert volume.startswith("50 % of the images are DICOM files with several frames: only the middle one is used")


def test_files_that_cannot_be_read_are_left_to_other_checks(tmp_path: Path) -> None:
    for paths in ([], [tmp_path / "missing.png"]):
        assert choose_fit(paths, SMALL) == (None, "") and describe_shapes(paths, CROPS) == ShapeNotes((), ())
