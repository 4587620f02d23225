"""Heat maps find a planted mark, are true of the model, and reach users on a page, in Python and from the server."""

import base64
import io
import re
import shutil
import socket
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path

import numpy as np
import pytest
import torch
from click.testing import CliRunner
from PIL import Image, ImageOps

import quorate
from benchmarks.photos import resnet_maps
from benchmarks.photos.maps import hottest_hidden, with_random_head
from quorate.learning.inference.heat_maps import HeatMap, Mapper, median_of
from quorate.reports.html.map_pictures import pictures_of
from quorate.use.predicting import maps_page
from tests.support.marked_images import GRID, draw, marked, train
from tests.support.odd_images import saved
from tests.support.product import quorate as cli
from tests.support.serving import LIMITS, TOKEN, TOY, served
from tests.support.simulated_gpu import simulated_gpu

SEVERAL = {"data": {"name": "csv", "params": {"file": "several.csv"}}, "objective": "multi_label"}
SMALL = {"backbone": {"name": "small"}}
LORA = {"name": "lora", "params": {"lr": 0.02}}
MODELS: dict[str, Callable[[], quorate.Result]] = {
    "logistic": lambda: train("logistic"),
    "fedclip": lambda: train("fedclip", "fedclip", "int8"),
    "lora": lambda: train("lora", LORA, vit="one-block", augment=[], rounds={"versions": 2}),
    "labels": lambda: train("labels", **SEVERAL),
    "adapted": lambda: quorate.adapt(model("logistic"), "images/b", to="adapted", verbose=False),
}
PLACES = range(0, GRID**2, 3)


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("maps"))
        patch.setenv("QUORATE_CACHE", str(Path("cache").absolute()))
        draw(Path())
        yield
    model.cache_clear()


@cache
def model(name: str) -> quorate.Result:
    return MODELS[name]()


def predict(name: str, *words: object):
    return CliRunner().invoke(cli, ["predict", str(model(name).folder), *map(str, words)])


def picture(text: str) -> np.ndarray:
    return np.asarray(Image.open(io.BytesIO(base64.b64decode(text)))).astype(int)


def yellowest(text: str) -> int:
    """The patch of a drawn map."""
    small = np.asarray(Image.fromarray(picture(text).astype(np.uint8)).resize((GRID, GRID), Image.Resampling.BOX))
    return int((small[:, :, 1].astype(int) - small[:, :, 2]).argmax())


def sections(page: Path) -> dict[str, list[tuple[str, str, str]]]:
    """By class, each image, its map and their caption."""
    figure = r'<figure>.*?base64,(.*?)".*?base64,(.*?)".*?<figcaption>(.*?)</figcaption>'
    parts = re.findall(r"<h2>(.*?) <small>(.*?)</section>", page.read_text(), re.DOTALL)
    return {name: re.findall(figure, text) for name, text in parts}


@pytest.mark.parametrize("name", [name for name in MODELS if name != "lora"])
def test_the_hottest_patch_is_the_mark_and_the_answer_is_that_of_predict(name):
    images = [marked(200 + place, red=place) for place in PLACES]
    rows, answers = model(name).maps(images), model(name).answers(images)
    assert [int(row["map"].argmax()) for row in rows] == list(PLACES)
    assert [(row["class"], row["probability"]) for row in rows] == [("red", a["probability"]) for a in answers]
    assert name == "labels" or model(name).maps(images[1], of="plain")[0]["map"].argmin() == PLACES[1]
    assert all(row["map"].dtype == np.float32 and row["map"].shape == (GRID, GRID) for row in rows)


@pytest.mark.parametrize("name", ["logistic", "fedclip"])
def test_hiding_the_hottest_tenth_costs_far_more_than_hiding_a_random_one(name):
    result, chance, drops = model(name), np.random.default_rng(0), []
    for place in range(0, GRID**2, 2):
        image = marked(300 + place, red=place)
        pixels, heats = result.model.preprocess(image), (result.maps(image)[0]["map"], chance.random((GRID, GRID)))
        found = result.model(torch.stack([pixels, *(hottest_hidden(pixels, heat) for heat in heats)]))
        drops.append((found[0] - found[1:])[:, result.classes.index("red")])
    hottest, random = torch.stack(drops).mean(dim=0)
    assert hottest > 0.3 and hottest > 3 * random


@pytest.mark.parametrize("backbone", ["small", "tiny"])
def test_occlusion_on_a_bundled_resnet_finds_the_quarter_of_each_label(backbone):
    draw = np.random.default_rng(1)
    scenes = [resnet_maps.shapes(number, resnet_maps.QUARTERS, draw) for number in range(200)]
    table = resnet_maps.save(scenes[:120], Path(f"{backbone}-shapes"))
    written = quorate.init(table, backbone=backbone, verbose=False)
    result = quorate.run(written, evaluate={"alone": False}, verbose=False)
    mapper = Mapper(result._classifier, is_trial=True)
    for label, corner in ("disc", (0, 0)), ("wedge", (1, 1)):
        heats = [mapper(result.model.preprocess(image), label).heat for image, masks in scenes[120:] if len(masks) == 2]
        quarters = [tuple(place // 4 for place in divmod(heat.argmax(), 8)) for heat in heats]
        assert quarters.count(corner) > (15 if backbone == "small" else 10), label  # of 20; chance gives 5
        assert all(heat.shape == (8, 8) and heat.dtype == np.float32 and abs(heat.mean()) < 1e-4 for heat in heats)


def small_with_two_classes() -> quorate.Result:
    shutil.copytree("images", "two", ignore=shutil.ignore_patterns("plain"))
    return train("two", model=SMALL, data={"name": "folder", "params": {"root": "two"}, "partition": "by_domain"})


@pytest.mark.parametrize(
    "made", [lambda: model("lora"), lambda: train("small-labels", model=SMALL, **SEVERAL), small_with_two_classes]
)
def test_maps_that_are_known_to_miss_the_evidence_are_refused_in_every_interface(made, tmp_path):
    result = made()
    with pytest.raises(quorate.ConfigError, match="miss the evidence") as caught:
        result.maps(marked(0, red=5))
    done = CliRunner().invoke(cli, ["predict", str(result.folder), "images", "--maps", str(tmp_path / "maps.html")])
    assert str(done.exception) == str(caught.value) and not done.stdout and not any(tmp_path.iterdir())
    with served(result._classifier) as client:
        refused = client.post("/map?class=red", content=saved(marked(0), "PNG"))
    assert (refused.status_code, refused.json()["error"]) == (400, str(caught.value))


def test_a_small_resnet_with_three_classes_has_maps():
    (row,) = train("three", model=SMALL).maps(marked(0, red=5))
    assert row["map"].shape == (8, 8) and row["warning"] is None


def test_the_maps_of_lora_come_from_the_tuned_tower():
    result = model("lora")
    mapper = Mapper(result._classifier, is_trial=True)
    pixels = result.model.preprocess(marked(500, red=5))[None]
    towers = mapper.clip, result._classifier.features.backbone
    tuned, frozen = (mapper.head(tower.encode_images(pixels)) for tower in towers)
    torch.testing.assert_close(tuned, result.model.adapter.logits(pixels), atol=1e-3, rtol=1e-4)
    assert (tuned - frozen).abs().max() > 0.01


def test_heads_with_random_weights_give_other_maps():
    mapper, pixels = Mapper(model("logistic")._classifier), model("logistic").model.preprocess(marked(0, red=5))
    maps = [with_random_head(mapper, seed)(pixels, "red").heat.ravel() for seed in range(20)]
    assert abs(np.corrcoef([mapper(pixels, "red").heat.ravel(), *maps])[0, 1:].mean()) < 0.5


def test_each_label_has_its_own_map():
    image = marked(400, red=2, blue=13)
    assert [int(model("labels").maps(image, of=name)[0]["map"].argmax()) for name in ("red", "blue")] == [2, 13]
    with pytest.raises(quorate.ConfigError, match=r"'green'.*blue, red"):
        model("labels").maps(image, of="green")


def test_the_slope_of_a_label_includes_the_neutral_text():
    linear = {"name": "fedavg", "params": {"adapter": "linear"}}
    mapper = Mapper(train("linear", linear, rounds={"versions": 2}, **SEVERAL)._classifier)
    features = mapper.model._image_features.backbone.encode_images(mapper.clip.preprocess(marked(0, red=5))[None])[0]
    ends = mapper.head(torch.stack([mapper._grey, features]))
    rise = float((ends[:, 1] - ends[:, -1]).diff())
    assert float(mapper._slope(features, 1) @ (features - mapper._grey)) == pytest.approx(rise, rel=0.02)


def test_a_map_belongs_to_the_upright_crop():
    upright, exif = marked(0, red=1), Image.Exif()
    exif[0x0112] = 6
    lying = ImageOps.expand(upright, (16, 0), "blue").transpose(Image.Transpose.ROTATE_90)
    lying.save(file := io.BytesIO(), "PNG", exif=exif)
    with torch.inference_mode():
        (row,) = model("logistic").maps(file.getvalue())
    assert np.array_equal(row["image"], upright) and row["map"].argmax() == 1


@pytest.mark.parametrize("name", ["logistic", "tiny"])
def test_a_gpu_gives_the_same_map(name):
    result = train(name, model={"backbone": {"name": name}}) if name == "tiny" else model(name)
    (expected,) = result.maps(image := marked(0, red=6))
    with simulated_gpu() as gpu:
        there = quorate.load(result.folder)
        (found,) = there.maps(image)
        assert gpu.refused == [] and there._classifier.features.backbone.device.type == "cuda"
    np.testing.assert_allclose(found["map"], expected["map"], atol=1e-3 * expected["map"].max())


@pytest.mark.parametrize("colour", ["black", "white", "grey", "yellow", "red"])
def test_heat_stands_out_on_any_picture(colour):
    heat = np.float32([[1, 0, 0], [0, 0, 0], [0, 0, -1]])
    drawn = picture(pictures_of(HeatMap(np.asarray(Image.new("RGB", (32, 32), colour)), heat))[1])
    hot, cold = drawn[20, 20], drawn[-20, -20]
    assert hot[:2].min() > cold.max() + 80 and hot[0] > hot[2] + 100 and np.ptp(cold) < 5


def test_the_page_samples_all_owners_of_each_class_and_nothing_else_changes(tmp_path, monkeypatch):
    monkeypatch.setattr(maps_page, "IN_ALL", 20)
    without, connections = predict("logistic", "images", "--json"), []
    files = set(Path().rglob("*"))
    monkeypatch.setattr(socket.socket, "connect", lambda _, address: connections.append(address))
    done = predict("logistic", "images", "--json", "--maps", page := tmp_path / "maps.html")
    assert (done.exit_code, done.stdout) == (0, without.stdout)
    found = sections(page)
    assert {name: len(figures) for name, figures in found.items()} == {"blue": 6, "plain": 6, "red": 6}
    shown = [(re.search(r"images/(\w)/red/(\d+)", caption), heat) for _, heat, caption in found["red"]]
    assert {path[1] for path, _ in shown} == {"a", "b"} and "6 of 32" in page.read_text()
    assert 'class="median"' not in page.read_text()
    assert [yellowest(heat) for _, heat in shown] == [int(path[2]) % 16 for path, _ in shown]
    assert not connections and set(Path().rglob("*")) <= files and list(tmp_path.iterdir()) == [page]
    assert page.stat().st_mode & 0o077 == 0 and not re.search(r'(src|href)="(?!data:|#)', page.read_text())


def test_a_median_shows_a_faint_mark_that_recurs_and_drops_stronger_evidence_that_moves():
    maps = [HeatMap(np.zeros((8, 8, 3), np.uint8), np.zeros((4, 4), np.float32)) for _ in range(5)]
    for place, one in enumerate(maps):
        one.heat.flat[[place, 15]] = 10**place, 10**place / 20
        one.image[place, 0] = one.image[7, 7] = 255
    median = median_of(maps)
    assert np.flatnonzero(median.heat).tolist() == [15] and np.flatnonzero(median.image[..., 0]).tolist() == [63]
    assert (median_of([HeatMap(median.image, np.float32([[-5]]))]).heat == -5).all()


def test_each_large_class_gets_a_median_and_no_answer_replaces_no_page(tmp_path):
    page = tmp_path / "maps.html"
    assert predict("logistic", "images", "--maps", page).exit_code == 0
    text = page.read_text()
    assert re.findall(r"Median of these (\d+)", text) == ["24"] * 3
    (broken := tmp_path / "broken.png").write_text("no image")
    assert predict("logistic", broken, "--maps", page).exit_code and page.read_text() == text


def test_an_image_appears_under_each_label_and_an_unreadable_one_spoils_no_page(tmp_path):
    marked(0, red=2, blue=13).save(tmp_path / "<b>.png")
    marked(0).save(tmp_path / "none.png")
    (tmp_path / "cut.png").write_bytes(saved(marked(0), "PNG")[:60])
    done = predict("labels", tmp_path, "--per", "folder", "--maps", page := tmp_path / "maps.html")
    found = sections(page)
    assert done.exit_code == 1 and "cut.png" in done.stderr
    assert {name: [yellowest(heat) for _, heat, _ in found[name]] for name in found} == {"blue": [13], "red": [2]}
    assert found["red"][0][2].endswith("&lt;b&gt;.png")


@pytest.mark.parametrize("file", ["images/a/red/1.png", "missing/maps.html", "several.csv/maps.html"])
def test_a_wrong_name_of_the_page_is_refused_at_once(file):
    done = predict("logistic", "--maps", file, "images")
    assert isinstance(done.exception, quorate.ConfigError) and file in str(done.exception) and not done.output


@pytest.mark.parametrize(
    ("method", "keys", "cause"),
    [
        ("fedclip", {"model": TOY}, "backbone"),
        ("zoopfl", {}, "black box"),
        ({"name": "fedins", "params": {"inside": True}}, {}, "fedins"),
    ],
)
def test_a_model_without_maps_says_why_before_any_answer(method, keys, cause):
    result = train(cause.replace(" ", "-"), method, rounds={"versions": 2}, **keys)
    options = ["--plugin", TOY, "--variant", "all", "--maps", "no.html"]
    done = CliRunner().invoke(cli, ["predict", str(result.folder), "images", *options])
    assert isinstance(done.exception, quorate.ConfigError) and re.fullmatch(f".*{cause}.*", str(done.exception))
    assert not done.stdout and not Path("no.html").exists()
    with served(result._opened.classifier) as client:
        refused = client.post("/map?class=red", content=saved(marked(0), "PNG"))
    assert refused.status_code == 400 and cause in refused.json()["error"]


def test_the_server_draws_a_map_behind_its_token_and_limits():
    image = saved(marked(0, red=9), "PNG")
    with served(model("logistic")._classifier, token=TOKEN) as client:
        assert client.post("/map?class=red", content=image).status_code == 401
        client.headers["Authorization"] = f"Bearer {TOKEN}"
        before = client.post("/predict", content=image).json()
        assert yellowest(client.post("/map?class=red", content=image).json()["map"]) == 9
        wrong = [("", image), ("?class=green", image), ("?class=red", image[:60])]
        assert [client.post(f"/map{query}", content=body).status_code for query, body in wrong] == [400] * 3
        assert client.post("/map?class=red", content=bytes(LIMITS.upload_bytes + 1)).status_code == 413
        assert client.post("/predict", content=image).json() == before
