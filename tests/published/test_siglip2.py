"""SigLIP 2 with its real weights. Its towers are SigLIP's, so test_siglip.py covers methods and ONNX."""

import runpy
import shutil
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import open_clip
import pytest
import torch
import transformers
from PIL import Image

import quorate
from quorate import ConfigError
from quorate.data.shapes import generator
from tests.support.product import OpenClip

NAME = "google/siglip2-base-patch16-224"
CLASSES = ("boat", "butterfly")
PLAIN = ["A photo of a Dog.", "rolled-in_scale", "Größe 猫 🐈", "", "(x) a/b <c> 2024", "word " * 90]
TEXTS = [*PLAIN, " Two  DOGS,\trunning!\n", "ΟΔΟΣ"]
"""An export uses open_clip's tokenizer, which joins spaces and writes the last sigma of a word as ς."""


@pytest.fixture(scope="module")
def siglip() -> Iterator[OpenClip]:
    """The downloaded model. After that the tests are offline, as a site may be."""
    backbone = OpenClip(OpenClip.Params(repo=NAME))
    try:
        backbone.check_weights()
    except ConfigError:  # the hub fails now and then
        time.sleep(60)
        backbone.check_weights()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("quorate.compute.device.has_fast_bf16", lambda _: False)  # the tolerances below are for fp32
        patch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
        yield backbone


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    yield
    shutil.rmtree("exported", ignore_errors=True)  # 1.5 GB


def draw(name: str, number: int) -> Image.Image:
    return Image.fromarray(generator.image(0, "cartoon", name, number)).resize((200, 160))


@torch.no_grad()
def test_tokens_pixels_and_features_are_those_of_transformers(siglip: OpenClip) -> None:
    files, image = siglip.checkpoint.weights.parent, draw("boat", 0)
    tokenizer = transformers.Siglip2Tokenizer.from_pretrained(files)
    tokens = tokenizer(TEXTS, padding="max_length", max_length=64, truncation=True, return_tensors="pt").input_ids
    assert torch.equal(siglip._tokenizer(TEXTS), tokens)
    assert siglip.overlong(TEXTS) == PLAIN[-1:]
    pixels = siglip.preprocess(image)[None]
    processor = transformers.SiglipImageProcessorPil.from_pretrained(files)
    torch.testing.assert_close(pixels, processor(image, return_tensors="pt").pixel_values)
    model = transformers.SiglipModel.from_pretrained(files)
    ours = siglip.encode_images(pixels), siglip.encode_texts(TEXTS[:2])
    theirs = model.vision_model(pixels).pooler_output, model.text_model(tokens[:2]).pooler_output
    torch.testing.assert_close(ours, theirs, atol=1e-4, rtol=0)
    assert siglip.scale == pytest.approx(float(model.logit_scale.exp()))


@pytest.mark.usefixtures("folder")
def test_it_trains_without_transformers_and_its_export_predicts_the_same(
    siglip: OpenClip, monkeypatch: pytest.MonkeyPatch
) -> None:
    rows = ["path,label,split"]
    for name in CLASSES:
        for number, part in enumerate(("train", "test")):
            draw(name, number).save(f"{part}-{name}.png")
            rows.append(f"{part}-{name}.png,{name},{part}")
    Path("few.csv").write_text("\n".join(rows) + "\n")
    with monkeypatch.context() as patch:
        patch.setitem(sys.modules, "transformers", None)  # a plain install does not have it
        result = quorate.run(
            {"name": "two", "data": {"name": "csv", "params": {"file": "few.csv"}}, "model": NAME},
            method="fedavg",
            rounds={"versions": 1, "in_flight": 1, "quorum": 1, "floor": 1},
            verbose=False,
        )
        assert result.predict([f"test-{name}.png" for name in CLASSES]) == list(CLASSES)
        exported = result.export("exported")
    assert torch.equal(open_clip.get_tokenizer("local-dir:exported/backbone")(PLAIN), siglip._tokenizer(PLAIN))
    monkeypatch.setattr(sys, "argv", ["load.py", "test-boat.png"])
    monkeypatch.syspath_prepend(exported)
    program = runpy.run_path(str(exported / "load.py"))
    np.testing.assert_allclose([program["probabilities"]], result.predict_proba("test-boat.png"), atol=1e-3)
