"""`quorate init`: what it proposes for a folder."""

import re
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner
from PIL import Image, ImageDraw

import quorate
from quorate import ConfigError, DataError
from quorate.cli.init import init
from tests.support.product import plan, read, read_experiment
from tests.support.toys import paint


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    return tmp_path


def made(*words: str) -> str:
    done = CliRunner().invoke(init, words, catch_exceptions=False)
    assert done.exit_code == 0
    return done.output


def draw_icons(root: Path) -> Path:
    """Images for which the bundled `small` is chosen, so that nothing is downloaded."""
    for name in ("circle", "square"):
        (root / name).mkdir(parents=True)
        for i in range(20):
            image = Image.new("RGB", (64, 64), "white")
            ImageDraw.Draw(image).rectangle((i, i, i + 20, i + 20), fill="red")
            image.save(root / name / f"{i}.png")
    return root


def test_each_domain_is_an_owner(folder: Path) -> None:
    paint(folder / "my images")
    said = made("my images")
    assert "wrote my-images.yaml: 3 owners, 3 classes\n" in said and "\nnext: quorate check my-images.yaml" in said
    assert "backbone google/siglip-base-patch16-224: the first run downloads it (816 MB)" in said
    text = Path("my-images.yaml").read_text()
    assert re.search(r"backbone: google/siglip-base-patch16-224@[0-9a-f]{40}\n", text)
    params = read("my-images.yaml", None, {}).model.backbone.params
    assert params["precision"] == "int8" and params["reduced_decoding"]
    assert "# 3 classes: amber, blue, green\n" in text and "# 3 owners: flat, noisy, striped (" in text
    with pytest.raises(ConfigError, match="exists already"):
        made("my images")


def test_all_labels_are_used_unless_the_set_is_large(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    paint(folder / "few", per_class=4)
    assert read(quorate.init("few", verbose=False), None, {}).use_all_labels is True
    monkeypatch.setattr("quorate.orchestrator.experiment.fold_rules.MOST_CROSS_VALIDATED", 35)
    assert read(quorate.init("few", verbose=False), None, {}).use_all_labels is False


def test_parameters_of_fedclip_do_not_change_the_proposed_method(folder: Path) -> None:
    proposed = quorate.init(paint(folder / "images"))
    assert proposed["method"] == {"name": "logistic"} and proposed["model"]["backbone"]["name"] == "open_clip"
    with pytest.raises(ConfigError, match="unknown key 'epochs'"):
        read(proposed, None, {"method": {"params": {"epochs": 5}}})


def test_the_backbone_fits_the_images_and_the_words(folder: Path) -> None:
    draw_icons(folder / "drawn")
    made("drawn")
    drawn = read_experiment(Path("drawn.yaml"))
    assert drawn.model.backbone.name == "small"
    assert drawn.data is not None and drawn.data.partition is not None and drawn.data.partition.name == "dirichlet"
    (folder / "drawn" / "square").rename(folder / "drawn" / "qwxyz")
    made("drawn", "--to", "other.yaml")
    assert "`small` does not know qwxyz" in Path("other.yaml").read_text()
    assert plan(read_experiment(Path("other.yaml"))).experiment.model.backbone.name == "open_clip"


@pytest.mark.parametrize(
    ("side", "background", "is_photo", "is_icon"),
    [
        pytest.param(64, "white", False, True, id="icon"),
        pytest.param(256, "#0000", False, True, id="large transparent icon"),
        pytest.param(227, "white", False, False, id="sketch"),
        pytest.param(64, "black", True, False, id="scan"),
        pytest.param(128, "white", True, False, id="product on white"),
        pytest.param(256, "#0000", True, False, id="product cut out"),
    ],
)
def test_one_owner_without_icons_needs_a_published_model(
    folder: Path, side: int, background: str, is_photo: bool, is_icon: bool
) -> None:
    photo = Image.fromarray(np.random.default_rng(0).integers(0, 256, (side // 2, side // 2, 3), np.uint8))
    icon, other = Image.new("RGB", (64, 64), "white"), Image.new("RGBA", (side, side), background)
    other.paste(photo if is_photo else Image.new("RGB", photo.size, "red"), (8, 8))
    for owner, image in {"a": icon, "b": icon, "c": other}.items():
        for name in ("cat", "dog"):
            (folder / "all" / owner / name).mkdir(parents=True)
            image.save(folder / "all" / owner / name / "0.png")
    assert (quorate.init("all")["model"]["backbone"] == {"name": "small"}) == is_icon


def test_an_experiment_without_a_backbone_is_warned_of(folder: Path) -> None:
    experiment = quorate.init(draw_icons(folder / "all"))
    del experiment["model"]
    assert "no backbone is named, so a new run takes small" in str(quorate.check(experiment))
    assert "no backbone is named" not in str(quorate.check(experiment, model="tiny"))


def test_a_single_domain_has_simulated_owners(folder: Path) -> None:
    paint(folder / "all")
    (folder / "all/flat").rename(folder / "one")
    (folder / "mine").mkdir()
    (folder / "one").rename(folder / "mine/flat")
    made("mine")
    assert "(no field names them, so the owners are simulated" in Path("mine.yaml").read_text()


def test_a_folder_without_images_is_a_mistake(folder: Path) -> None:
    with pytest.raises(DataError):
        made("nowhere")
    assert not list(folder.glob("*.yaml"))


def test_a_folder_of_one_class_is_a_mistake(folder: Path) -> None:
    paint(folder / "all")
    (folder / "one").mkdir()
    (folder / "all/flat/blue").rename(folder / "one/blue")
    with pytest.raises(DataError, match="one has a single class, 'blue'"):
        made("one")


def test_an_image_that_is_damaged_after_its_header_is_left_to_the_check(folder: Path) -> None:
    first = min(paint(folder / "mixed").rglob("*.png"))
    first.write_bytes(first.read_bytes()[:50])
    assert "3 owners, 3 classes" in made("mixed")
    (problem,) = quorate.check("mixed.yaml", model="tests.support.toys:ToyBackbone").problems
    assert f"cannot read {first}" in str(problem)


def test_a_file_in_a_missing_folder_is_a_mistake() -> None:
    with pytest.raises(ConfigError, match="there is no folder absent"):
        made("images", "--to", "absent/mine.yaml")
