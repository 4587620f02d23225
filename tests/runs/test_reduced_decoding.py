"""With `reduced_decoding` a large JPEG has the same pixels wherever it is read, and its own place in the cache."""

import io
import runpy
import shutil
import sys
from contextlib import closing
from pathlib import Path

import numpy as np
import pytest
import torch
from PIL import Image

import quorate
from quorate.data.encoding.backbone_input import read_input
from quorate.learning.inference._from_bytes import pixels_of
from quorate.pixels.decoding_processes import DecodingProcesses
from tests.support.mini_clip import save_with_inner_blocks
from tests.support.product import Features, OpenClip
from tests.support.small_runs import JOINT_ONLY

LARGE, SMALL = Path("images/cat/0.jpg"), Path("images/cat/1.jpg")


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory):
    """Noise, which shows each change of decoding. The model takes 32 pixels, and every other file is large for it."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("reduced"))
        patch.setenv("QUORATE_CACHE", str(Path("cache").absolute()))
        save_with_inner_blocks(Path("vit"))
        draw = np.random.default_rng(0)
        for label, number in ((label, number) for label in ("cat", "dog") for number in range(10)):
            Path("images", label).mkdir(parents=True, exist_ok=True)
            pixels = draw.integers(0, 255, (127 if number % 2 else 301, 402, 3), dtype=np.uint8)
            Image.fromarray(pixels).save(f"images/{label}/{number}.jpg")
        yield


def run(reduced, weights="vit", **changes):
    params = {"weights": weights, "reduced_decoding": reduced}
    experiment = {
        "name": "large",
        "data": {"name": "folder", "params": {"root": "images"}},
        "model": {"backbone": {"name": "open_clip", "params": params}, "inner_blocks": True},
        "method": "logistic",
        "rounds": {"versions": 1, "in_flight": 1, "quorum": 1, "floor": 1},
        "evaluate": JOINT_ONLY,
    }
    return quorate.run(experiment | changes, verbose=False)


def clip(**params):
    return OpenClip(OpenClip.Params(weights=Path("vit"), **params))


def at_a_quarter():
    with Image.open(LARGE) as image:
        image.draft(None, (64, 64))
        assert image.size == (101, 76)
        return clip().preprocess(image)


def test_only_the_reduced_files_are_encoded_again_and_both_settings_keep_their_features(tmp_path):
    full, reduced = Features(clip(), tmp_path), Features(clip(reduced_decoding=True), tmp_path)
    before = full.images([LARGE, SMALL]).features
    assert reduced.missing([LARGE, SMALL]) == [LARGE]
    found = reduced.images([LARGE, SMALL])
    assert found.encodes == 1 and torch.equal(found.features[1], before[1])
    assert torch.equal(found.features[:1], clip().encode_images(at_a_quarter()[None]).half().float())
    assert not torch.equal(found.features[0], before[0])
    assert torch.equal(full.images([LARGE, SMALL]).features, before) and not reduced.missing([LARGE, SMALL])
    assert "reduced_decoding" not in clip().params.model_dump()


def test_a_run_starts_from_a_model_with_the_other_setting_and_uses_its_own():
    full = run(False)
    reduced = run(True, start_from=str(full.folder))
    again = run(False, start_from=str(reduced.folder))
    assert again.details.encodes == 0
    for result, is_reduced in ((full, False), (reduced, True), (again, False)):
        assert torch.equal(result.model.preprocess(LARGE.read_bytes()), at_a_quarter()) == is_reduced


def test_files_bytes_and_opened_images_have_the_same_pixels():
    result, data, expected = run(True), LARGE.read_bytes(), at_a_quarter()
    classifier = result.model._classifier
    with closing(DecodingProcesses()) as processes:
        assert torch.equal(read_input(LARGE, classifier.features.backbone, processes.read_resized)[1], expected)
    assert torch.equal(pixels_of(classifier, data), expected)  # as in `serve`
    with Image.open(LARGE) as image:
        assert torch.equal(result.model.preprocess(image), expected)
        *same, of_array = (
            result.predict_proba([given]) for given in (LARGE, data, io.BytesIO(data), image, np.array(image))
        )
    assert all(np.array_equal(found, same[0]) for found in same) and not np.array_equal(of_array, same[0])


def test_an_export_has_these_pixels_in_its_program_and_on_its_own_weights(monkeypatch):
    shutil.copytree("vit", "lent")
    run(True, "lent").export("exported")
    shutil.rmtree("lent")
    assert "decoded at a reduced size" in Path("exported/README.md").read_text()
    assert torch.equal(quorate.load("exported").model.preprocess(LARGE.read_bytes()), at_a_quarter())
    monkeypatch.setattr(sys, "argv", ["load.py", str(LARGE)])
    monkeypatch.setattr(sys, "path", list(sys.path))
    for program in ("exported/load.py", "exported/visitors/load.py"):
        monkeypatch.delitem(sys.modules, "decoding", raising=False)
        script = runpy.run_path(program)
        assert torch.equal(script["preprocess"](script["decode"](LARGE.read_bytes())), at_a_quarter())
    for name in [name for name in sys.modules if name.partition(".")[0] in ("decoding", "encoder")]:
        del sys.modules[name]
