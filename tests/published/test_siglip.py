"""The recommended backbone with its real weights: from its name on the hub to an export."""

import json
import runpy
import shutil
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import onnxruntime
import open_clip
import pytest
import torch
import transformers
from PIL import Image
from safetensors.torch import load_file

import quorate
from quorate import ConfigError
from quorate.data.class_names import PUBLISHED
from quorate.data.shapes import generator
from quorate.discovery.show.new_experiment import DOWNLOAD
from quorate.learning.setting import agree
from quorate.models._inner_blocks import WithStatistics
from quorate.models._recommended import REVISION
from quorate.reports._limits import IN_FLOAT32
from quorate.schemas.experiment import Setting
from tests.support.product import ALL, Features, OpenClip, plan, read

CLASSES = ("boat", "butterfly")
TEXTS = ["a photo of a dog.", "Two  DOGS,\trunning!", "rolled-in_scale", "Größe 猫 🐈", "", "(x) a/b <c>", "word " * 90]
NEW = [f"new/{name}.png" for name in CLASSES]


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("siglip"))
        patch.setenv("QUORATE_CACHE", str(Path("cache").absolute()))
        for name in CLASSES:
            files = [f"images/{owner}/{name}/{i}.jpg" for owner in "ab" for i in range(5)]
            for number, file in enumerate(map(Path, [*files, f"new/{name}.png"])):
                file.parent.mkdir(parents=True, exist_ok=True)
                Image.fromarray(generator.image(0, "cartoon", name, number)).resize((200, 160)).save(file)
        yield
        shutil.rmtree("exported", ignore_errors=True)  # more than a gigabyte


@pytest.fixture(scope="module", autouse=True)
def siglip() -> Iterator[OpenClip]:
    """The downloaded model. After that the tests are offline, as a site may be."""
    backbone = OpenClip(OpenClip.Params(repo=PUBLISHED))
    try:
        backbone.check_weights()
    except ConfigError:  # the hub fails now and then
        time.sleep(60)
        backbone.check_weights()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("quorate.compute.device.has_fast_bf16", lambda _: False)  # the tolerances below are for fp32
        patch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
        yield backbone


@pytest.fixture(scope="module")
def result() -> quorate.Result:
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(sys.modules, "transformers", None)  # a plain install does not have it
        return quorate.run(quorate.init("images"), verbose=False)


@torch.no_grad()
def test_tokens_pixels_and_features_are_those_of_transformers(siglip: OpenClip) -> None:
    tokenizer = transformers.AutoTokenizer.from_pretrained(siglip.checkpoint.weights.parent)
    tokens = tokenizer(TEXTS, padding="max_length", truncation=True, return_tensors="pt").input_ids
    assert torch.equal(siglip._tokenizer(TEXTS), tokens)
    assert siglip.overlong(TEXTS) == TEXTS[-1:]
    with Image.open(NEW[0]) as image:
        pixels = siglip.preprocess(image)[None]
        processed = transformers.SiglipImageProcessorPil.from_pretrained(siglip.checkpoint.weights.parent)(
            image, return_tensors="pt"
        )
    torch.testing.assert_close(pixels, processed.pixel_values)
    model = transformers.SiglipModel.from_pretrained(siglip.checkpoint.weights.parent)
    ours = siglip.encode_images(pixels), siglip.encode_texts(TEXTS[:2])
    theirs = model.vision_model(pixels).pooler_output, model.text_model(tokens[:2]).pooler_output
    torch.testing.assert_close(ours, theirs, atol=1e-4, rtol=0)
    assert siglip.scale == pytest.approx(float(model.logit_scale.exp()))
    assert torch.equal(siglip.encode_images(torch.cat([-pixels] * 3 + [pixels]))[3:], ours[0])


def test_auto_is_near_fp32_and_texts_have_the_bits_of_a_full_batch(
    siglip: OpenClip, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert torch.equal(siglip.encode_texts(TEXTS[3:4]), siglip.encode_texts(TEXTS[:4])[3:])
    monkeypatch.setattr("quorate.compute.device.has_fast_bf16", lambda _: True)
    auto = OpenClip(OpenClip.Params(repo=PUBLISHED, precision="auto"))
    rounded, exact = (Features(clip, Path("other-cache")).images([Path(NEW[0])]).features for clip in (auto, siglip))
    error = (rounded - exact).norm()
    assert 0 < error < 0.02 * exact.norm() or error == pytest.approx(error_of_autocast(siglip, exact), rel=0.05)


@torch.no_grad()
def error_of_autocast(siglip: OpenClip, exact: torch.Tensor) -> float:
    """That of the unchanged tower. Without AVX-512, torch's stand-in kernels for bf16 round more than 2 %."""
    with Image.open(NEW[0]) as image, torch.autocast("cpu", torch.bfloat16):
        return float((siglip.image_tower()(siglip.preprocess(image)[None]).float() - exact).norm())


def test_int8_is_near_fp32_and_does_not_depend_on_the_batch(siglip: OpenClip) -> None:
    int8 = OpenClip(OpenClip.Params(repo=PUBLISHED, precision="int8"))
    if not int8.image_variant:
        pytest.skip("int8 needs a processor with AVX2")
    files = [*NEW, *sorted(Path("images/a").rglob("*.jpg"))]
    pixels = torch.stack([siglip.preprocess(Image.open(file).convert("RGB")) for file in files])
    rounded, exact = (WithStatistics(clip).encode_images(pixels).view(len(files), 7, -1) for clip in (int8, siglip))
    embeddings, statistics = torch.cosine_similarity(rounded, exact, dim=2).split([1, 6], dim=1)
    # A processor's last bits decide some roundings, which moves the cosine of one embedding by up to 0.006.
    assert 0.995 < embeddings.median() < 1 and embeddings.min() > 0.98
    assert statistics.min() > 0.998
    assert torch.equal(int8.encode_images(pixels[-1:]), rounded[-1:, 0])


def test_the_fingerprint_stays_and_init_knows_the_size(siglip: OpenClip) -> None:
    assert siglip.fingerprint == "3d1dfb91d026ae3f78a18978a1318609449a4db4d6e950cfc0a95e30b6f2385f"
    files = [file for file in siglip.checkpoint.weights.parent.iterdir() if file.suffix != ".bin"]
    assert f"{sum(file.stat().st_size for file in files) / 1e6:.0f} MB" in DOWNLOAD


def test_what_init_writes_trains_and_predicts(result: quorate.Result) -> None:
    assert (result.details.reason, result.details.encodes) == ("the model has settled", 20)
    assert result.predict(NEW) == list(CLASSES)


def test_a_map_prefers_the_half_that_shows_its_class(result: quorate.Result) -> None:
    image = Image.new("RGB", (224, 224))
    for half, file in enumerate(NEW):
        with Image.open(file) as drawing:
            image.paste(drawing.resize((112, 224)), (112 * half, 0))
    heat = result.maps(image, of=CLASSES[1])[0]["map"]
    assert heat.shape == (14, 14) and heat[:, 7:].sum() > heat[:, :7].sum()


def test_load_py_and_onnx_predict_the_same(
    result: quorate.Result, siglip: OpenClip, monkeypatch: pytest.MonkeyPatch
) -> None:
    exported = result.export("exported", onnx=True)
    pixels = result.model.preprocess(Path(NEW[0]).read_bytes())[None]
    with torch.no_grad():  # the run was in int8, and an export computes in fp32
        expected = result.model.adapter(features := WithStatistics(siglip).encode_images(pixels))
    np.testing.assert_allclose(result.predict_proba(NEW[0]), expected, atol=0.05)
    assert IN_FLOAT32 in (exported / "README.md").read_text()
    assert json.loads((exported / "config.json").read_text())["backbone"]["params"] == {
        "repo": f"{PUBLISHED}@{REVISION}",
        "precision": "int8",
        "reduced_decoding": True,
    }
    assert torch.equal(open_clip.get_tokenizer("local-dir:exported/backbone")(TEXTS), siglip._tokenizer(TEXTS))
    monkeypatch.setattr(sys, "argv", ["load.py", NEW[0]])
    monkeypatch.syspath_prepend(exported)
    program = runpy.run_path(str(exported / "load.py"))
    np.testing.assert_allclose([program["probabilities"]], expected, atol=1e-3)
    torch.testing.assert_close(program["clip"].encode_image(pixels), features[:, : siglip.dim], atol=1e-4, rtol=0)
    session = onnxruntime.InferenceSession(exported / "model.onnx")
    (found,) = session.run(["probabilities"], {"images": pixels.numpy()})
    np.testing.assert_allclose(found, expected, atol=5e-3)


def test_lora_changes_every_matrix_and_predicts() -> None:
    parts = enumerate(("train", "test"))
    rows = [f"images/a/{name}/{i}.jpg,{name},{part}" for i, part in parts for name in CLASSES]
    Path("few.csv").write_text("\n".join(["path,label,split", *rows]) + "\n")
    trained = quorate.run(
        {"name": "lora", "data": {"name": "csv", "params": {"file": "few.csv"}}, "model": PUBLISHED},
        method={"name": "fedavg", "params": {"adapter": "lora", "epochs": 1}},
        rounds={"versions": 1, "in_flight": 1, "quorum": 1, "floor": 1},
        verbose=False,
    )
    factors = [tensor for name, tensor in load_file(trained.adapter_file).items() if name.endswith("-up")]
    assert len(factors) == 1 + 12 * 4 + 5  # patches, blocks and pooling
    assert all(factor.any() for factor in factors)
    assert trained.predict(NEW) == list(CLASSES)


@pytest.mark.parametrize(
    ("name", "params"), [("promptfl", {}), ("fedins", {"inside": True}), ("fedavg", {"adapter": "tower"})]
)
def test_a_model_inside_a_tower_starts_as_zero_shot_and_has_gradients(
    siglip: OpenClip, name: str, params: dict[str, object], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("quorate.learning.methods.fedins.SPREAD", 0.0)  # its scales and shifts start with noise
    experiment = read({"sites": ["a"], "model": PUBLISHED, "method": {"name": name, "params": params}}, None, {})
    features, method = Features(siglip, Path("cache")), plan(experiment).method
    setting = agree(Setting(experiment=experiment, classes=CLASSES, fingerprint=siglip.fingerprint), features)
    x = features.images([Path(NEW[0])]).features
    model = method.build(setting, ALL, torch.Generator().manual_seed(0))
    with Image.open(NEW[0]) as image:
        logits = model(x if method.traits.cached else siglip.preprocess(image)[None])
    zero_shot = setting.scale * torch.nn.functional.normalize(x) @ setting.texts.T
    torch.testing.assert_close(logits, zero_shot, atol=0.02, rtol=0)
    logits[0, 0].backward()
    assert max(model.parameters(), key=torch.numel).grad.any()
