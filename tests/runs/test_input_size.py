"""The backbone's parameter `size`: the tower, its exports and its heat maps follow it."""

import shutil
from functools import partial
from pathlib import Path

import numpy as np
import open_clip
import pytest
import torch
from PIL import Image

import quorate
from quorate import ConfigError
from quorate.models._inner_blocks import inner_blocks
from quorate.models._patch_weights import weighted_features
from tests.support import narrow_clips
from tests.support.medical_clips import save_biomedclip, save_medsiglip
from tests.support.mini_clip import save_with_inner_blocks
from tests.support.objectives import command
from tests.support.product import OpenClip, generator
from tests.support.toys import paint

EXPERIMENT = """
name: sized
data: {params: {root: images}, partition: {name: by_domain}}
model: {backbone: {name: open_clip, params: {weights: model, size: %d}}}
method: %s
rounds: {versions: 1}
evaluate: {alone: false}
"""


def sized(folder, size):
    return OpenClip(OpenClip.Params(weights=folder, size=size, inspect_tower=True))


def pixels(side):
    return torch.randn(2, 3, side, side, generator=generator(0))


@pytest.mark.parametrize("size", [160, 288])
@pytest.mark.parametrize("vision", ["B/16", "ResNet"])
def test_the_features_are_those_of_open_clip_at_that_size(tmp_path, vision, size):
    narrow_clips.clip(tmp_path, vision)
    theirs = open_clip.create_model(f"local-dir:{tmp_path}", force_image_size=size).eval().requires_grad_(False)
    ours = sized(tmp_path, size)
    assert ours.preprocess(Image.new("RGB", (400, 300))).shape == (3, size, size)
    assert ours.transform.size == size
    torch.testing.assert_close(ours.encode_images(pixels(size)), theirs.encode_image(pixels(size)), atol=1e-4, rtol=0)


def test_the_features_of_a_tower_of_timm_are_those_of_its_own_resizing(tmp_path):
    theirs = save_biomedclip(tmp_path)
    theirs.visual.set_input_size(96)
    ours = sized(tmp_path, 96)
    ours.check_weights()
    torch.testing.assert_close(ours.encode_images(pixels(96)), theirs.encode_image(pixels(96)), atol=1e-4, rtol=0)
    assert inner_blocks(ours) == inner_blocks(sized(tmp_path, None))


def test_only_another_size_changes_the_fingerprint(tmp_path):
    own = narrow_clips.clip(tmp_path).fingerprint
    assert sized(tmp_path, 224).fingerprint == own
    assert len({own, sized(tmp_path, 160).fingerprint, sized(tmp_path, 176).fingerprint}) == 3


def test_a_size_that_the_patches_do_not_fill_is_refused_with_the_nearest_one(tmp_path):
    narrow_clips.clip(tmp_path)
    with pytest.raises(ConfigError, match="150") as refused:
        sized(tmp_path, 150).check_weights()
    assert "144" in refused.value.hint


def test_a_heat_map_has_a_weight_for_each_patch_at_that_size(tmp_path):
    save_medsiglip(tmp_path, side=56)
    clip = sized(tmp_path, 84)
    features, weights = weighted_features(clip, pixels(84)[0], ())
    assert weights.shape == (6, 6)
    torch.testing.assert_close(features.detach(), clip.encode_images(pixels(84))[0], atol=1e-4, rtol=0)


@pytest.mark.parametrize(
    ("save", "size", "method"),
    [(partial(save_medsiglip, side=56), 42, "lora"), (save_with_inner_blocks, 48, "logistic")],
    ids=["siglip", "clip"],
)
def test_an_export_keeps_the_size_without_the_weights_of_the_run(tmp_path, monkeypatch, save, size, method):
    monkeypatch.chdir(tmp_path)
    save(Path("model"))
    images = sorted(paint(Path("images"), domains=("flat", "noisy"), per_class=5).rglob("*.png"))[:2]
    Path("sized.yaml").write_text(EXPERIMENT % (size, method))
    expected = quorate.run("sized.yaml", name="sized").predict_proba(images)
    command("export", "sized", "--to", "export")  # which compares load.py with `predict`
    assert not list(Path("export").rglob("adapter_config.json"))  # transformers would interpolate differently
    with pytest.raises(ConfigError, match=f"size is {size}, and this run's is unset"):
        Path("next.yaml").write_text(
            (EXPERIMENT % (size, method)).replace(f", size: {size}", "") + "start_from: export"
        )
        quorate.run("next.yaml", name="next")
    shutil.rmtree("model")
    np.testing.assert_allclose(quorate.load("export").predict_proba(images), expected, atol=1e-3)


def test_loading_does_not_claim_that_the_weights_are_random(tmp_path, caplog):
    narrow_clips.clip(tmp_path).load_for_encoding()
    assert not caplog.records
