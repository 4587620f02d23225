"""SigLIPs of any size, text towers of transformers, and image towers of timm. All weights are random."""

import json
import shutil
import sys
from pathlib import Path

import numpy as np
import open_clip
import pytest
import timm
import torch
import transformers
from huggingface_hub import constants
from PIL import Image
from safetensors.torch import save_file

from quorate import ConfigError, PluginError
from quorate.infra.formats.yaml_files import Document
from quorate.models import _build, _int8, _siglip, _weights
from quorate.models._inner_blocks import InnerBlocks, WithStatistics, inner_blocks, why_no_blocks
from quorate.models._tower_shape import depth_and_width
from quorate.models._transformers_names import for_open_clip
from quorate.orchestrator.experiment.loader import parse_experiment
from tests.support.medical_clips import biomedclip_config, save_biomedclip, save_medsiglip
from tests.support.product import OpenClip, generator

TEXTS = ["A chest X-ray, with an effusion.", "normal"]
PIXELS = torch.randn(2, 3, 160, 160, generator=generator(0))
needs_int8 = pytest.mark.skipif(bool(_int8.obstacle({})), reason="int8 needs a processor with AVX2")


@pytest.fixture(autouse=True)
def without_hub_and_bf16(tmp_path, monkeypatch):
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", True)
    monkeypatch.setattr(constants, "HF_HUB_CACHE", str(tmp_path / "hub"))
    monkeypatch.setattr("quorate.compute.device.has_fast_bf16", lambda _: False)


@pytest.fixture(scope="module")
def biomedclip(tmp_path_factory):
    folder = tmp_path_factory.mktemp("biomedclip")
    return folder, save_biomedclip(folder)


def backbone(folder, **params):
    return OpenClip(OpenClip.Params(weights=folder, **params))


def simulation(choice, folder):
    model = {"backbone": choice, "inner_blocks": True}
    values = {"name": "a", "data": {"name": "shapes"}, "method": "logistic", "model": model}
    return parse_experiment(Document(values, "a"), folder)


def without_weights(architecture):
    checkpoint = _build.Checkpoint("", Path(), architecture, {}, of_transformers=True)
    return _build._empty(checkpoint, _build.SHAPES_ONLY)


@pytest.mark.parametrize(("side", "text"), [(448, {}), (60, {"hidden_size": 16, "projection_size": 24})])
def test_a_siglip_of_any_size_gives_the_features_of_transformers(tmp_path, side, text):
    theirs, ours = save_medsiglip(tmp_path, side, text), backbone(tmp_path)
    image = Image.fromarray(np.random.default_rng(0).integers(256, size=(50, 70, 3), dtype=np.uint8))
    processor = transformers.SiglipProcessor.from_pretrained(tmp_path)
    given = processor(text=TEXTS, images=image, padding="max_length", max_length=64, return_tensors="pt")
    pixels, tokens = given["pixel_values"], given["input_ids"]
    two_levels = 2.01 * 2 / 255  # torchvision and Pillow round differently in each of the two passes
    torch.testing.assert_close(ours.preprocess(image), pixels[0], atol=two_levels, rtol=0)
    torch.testing.assert_close(ours.encode_images(pixels), theirs.vision_model(pixels).pooler_output)
    torch.testing.assert_close(ours.encode_texts(TEXTS), theirs.text_model(tokens).pooler_output)
    assert inner_blocks(ours) == InnerBlocks((1, 2, 3), 24)


def test_the_tensors_of_medsiglip_fit():
    tower = {"hidden_size": 1152, "intermediate_size": 4304, "num_attention_heads": 16, "num_hidden_layers": 27}
    config = {"text_config": tower, "vision_config": tower | {"patch_size": 14, "image_size": 448}}
    ours = without_weights(_siglip.Config(**config).architecture())
    with _build.SHAPES_ONLY:
        theirs = transformers.SiglipModel(transformers.SiglipConfig(**config)).state_dict()
    ours.load_state_dict(_build._converted(ours, for_open_clip(theirs)), assign=True)


def test_the_sizes_that_timm_names_keep_their_names_and_so_their_fingerprints():
    keys = ("hidden_size", "num_attention_heads", "num_hidden_layers", "intermediate_size", "patch_size")
    names = {
        _siglip._Vision(**dict(zip(keys, sizes, strict=True)), image_size=side).timm_name()
        for sizes, sides in _siglip.NAMED_BY_TIMM.items()
        for side in sides
    }
    assert len(names) == 14 and names <= set(timm.list_models("vit_*_siglip_*"))


def test_biomedclip_gives_the_features_of_open_clip(biomedclip):
    folder, theirs = biomedclip
    ours, tokens = backbone(folder), open_clip.get_tokenizer(f"local-dir:{folder}")(TEXTS)
    ours.check_weights()
    torch.testing.assert_close(ours.encode_texts(TEXTS), theirs.encode_text(tokens))
    torch.testing.assert_close(ours.encode_images(PIXELS), theirs.encode_image(PIXELS))


def test_the_published_biomedclip_needs_no_config_of_its_text_tower():
    model = without_weights(biomedclip_config() | {"custom_text": True})
    assert len(model.text.transformer.encoder.layer) == 12 and model.text.vocab_size == 30522


def test_a_missing_config_names_its_place_and_is_no_part_of_the_fingerprint(tmp_path):
    save_biomedclip(tmp_path, text_tower="example/bert")
    fingerprint = backbone(tmp_path).fingerprint
    (tmp_path / "text_tower/config.json").write_text('{"model_type": "be')
    with pytest.raises(ConfigError, match=r"text_tower/config\.json"):
        backbone(tmp_path).check_weights()
    shutil.rmtree(tmp_path / "text_tower")
    with pytest.raises(ConfigError, match=r"example/bert.*text_tower/config\.json") as raised:
        backbone(tmp_path).check_weights()
    assert str(tmp_path) not in raised.value.public and backbone(tmp_path).fingerprint == fingerprint


@pytest.mark.parametrize(
    ("name", "shape"),
    [
        ("vit_base_patch16_224", (12, 768)),
        ("vit_pe_core_base_patch16_224", (12, 768)),
        ("convnext_atto", None),
        ("test_efficientnet", None),
        ("unknown", None),
    ],
)
def test_a_tower_of_timm_is_tried_out(name, shape):
    assert depth_and_width({"timm_model_name": name}) == shape


@pytest.mark.parametrize("precision", ["fp32", pytest.param("int8", marks=needs_int8)])
def test_an_inspected_tower_has_inner_blocks_and_int8(biomedclip, precision):
    folder, theirs = biomedclip
    ours = backbone(folder, precision=precision, inspect_tower=True)
    found = WithStatistics(ours).encode_images(PIXELS)
    assert found.shape == (2, 16 + 6 * 64) and (ours.image_variant or "fp32") == precision
    assert torch.equal(found[:, :16], ours.encode_images(PIXELS))
    assert torch.cosine_similarity(found[:, :16], theirs.encode_image(PIXELS)).min() > 0.99


@pytest.mark.parametrize("name", ["open_clip", "example/biomedclip"])
def test_a_simulation_inspects_a_folder_under_any_name(biomedclip, name):
    experiment = simulation({"name": name, "params": {"weights": "."}}, biomedclip[0])
    assert experiment.model.backbone.params.get("inspect_tower")


@pytest.mark.parametrize(
    ("name", "cure"),
    [
        ("hf-hub:example/clip", "hf download example/clip --local-dir DIR"),
        ("local-dir:/models/clip", "weights: /models/clip}"),
        ("./clip", "weights: ./clip}"),
        ("clip", "weights: clip}"),
    ],
)
def test_a_folder_in_place_of_a_name_gets_the_line_to_write(tmp_path, name, cure):
    (tmp_path / "clip").mkdir()
    with pytest.raises(PluginError) as raised:
        simulation(name, tmp_path)
    assert cure in raised.value.hint


def test_a_folder_does_not_hide_a_backbone_of_its_name(tmp_path):
    (tmp_path / "small").mkdir()
    assert simulation("small", tmp_path).model.backbone.name == "small"


def test_a_site_may_say_that_it_lacks_transformers(biomedclip, monkeypatch):
    monkeypatch.setitem(sys.modules, "transformers", None)
    with pytest.raises(ConfigError, match="make setup") as raised:
        backbone(biomedclip[0]).check_weights()
    assert "transformers" in raised.value.public


def test_without_inspection_a_tower_has_neither_and_says_why(biomedclip):
    ours = backbone(biomedclip[0], precision="int8")
    assert (inner_blocks(ours), ours.image_variant, ours.needs_inspection()) == (InnerBlocks(), "", True)
    assert "inspect_tower: true" in why_no_blocks(ours, "it")


def test_a_file_or_a_folder_without_a_text_tower_is_refused_for_that(tmp_path):
    save_file({"patch_embed.proj.weight": torch.zeros(4, 3, 2, 2)}, file := tmp_path / "model.safetensors")
    with pytest.raises(ConfigError, match="has no text tower"):
        _weights.read(file)
    (tmp_path / "open_clip_config.json").write_text(json.dumps({"model_cfg": {"embed_dim": 4, "vision_cfg": {}}}))
    with pytest.raises(ConfigError, match="has no text tower"):
        backbone(tmp_path).find()


@pytest.mark.parametrize(("precision", "most"), [("bf16", 0.05), ("fp16", 0.01)])
def test_a_siglip_of_transformers_encodes_in_half_precision(precision, most, tmp_path):
    save_medsiglip(tmp_path, side=28)
    whole, half = backbone(tmp_path), backbone(tmp_path, precision=precision)
    half.check_weights()
    for encode in (lambda clip: clip.encode_images(PIXELS[..., :28, :28]), lambda clip: clip.encode_texts(TEXTS)):
        assert 0 < (encode(half) - encode(whole)).norm() / encode(whole).norm() < most
