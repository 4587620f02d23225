"""A CLIPModel of transformers as the backbone computes what transformers computes."""

import json
import shutil

import huggingface_hub
import numpy as np
import open_clip
import pytest
import torch
import transformers
from PIL import Image

from quorate import ConfigError
from quorate.models import _export, _siglip, _transformers
from tests.support.product import OpenClip
from tests.support.transformers_clip import save_clip

TEXTS = ["a picture of a boat", "Two dogs, running!"]
PICTURES = [Image.fromarray(pixels) for pixels in np.random.default_rng(0).integers(0, 256, (3, 48, 72, 3), np.uint8)]


def backbone(**params):
    found = OpenClip(OpenClip.Params(**params))
    found.check_weights()
    return found


@pytest.fixture(scope="module")
def saved(tmp_path_factory):
    folder = tmp_path_factory.mktemp("clip")
    return folder, save_clip(folder)


@pytest.mark.parametrize(
    ("activation", "resizing"),
    [("quick_gelu", {"size": {"shortest_edge": 32}}), ("gelu", {"size": {"height": 32, "width": 32}, "resample": 2})],
)
def test_pixels_features_and_logits_are_those_of_transformers(tmp_path, activation, resizing):
    model, bpe = save_clip(tmp_path, activation), open_clip.SimpleTokenizer()
    vocabulary = dict(list(bpe.encoder.items())[:-2]) | {"<|startoftext|>": 49406, "<|endoftext|>": 49407}
    processor = transformers.CLIPProcessor(
        transformers.CLIPImageProcessorPil(crop_size=32, image_mean=[0.5, 0.4, 0.3], **resizing),
        transformers.CLIPTokenizer(vocab=vocabulary, merges=list(bpe.bpe_ranks)),
    )
    processor.save_pretrained(tmp_path)
    inputs = processor(text=TEXTS, images=PICTURES, padding=True, return_tensors="pt")
    theirs, ours = model(**inputs), backbone(weights=tmp_path)
    pixels = torch.stack([ours.preprocess(picture) for picture in PICTURES])
    images, texts = map(torch.nn.functional.normalize, (ours.encode_images(pixels), ours.encode_texts(TEXTS)))
    torch.testing.assert_close(pixels, inputs["pixel_values"])
    torch.testing.assert_close(images, theirs.image_embeds)
    torch.testing.assert_close(texts, theirs.text_embeds)
    torch.testing.assert_close(ours.scale * images @ texts.T, theirs.logits_per_image, atol=1e-4, rtol=0)


def test_what_a_config_leaves_out_has_the_default_of_transformers():
    ours, theirs = _transformers._Config().model_dump(), transformers.CLIPConfig().to_dict()
    assert ours["projection_dim"] == theirs["projection_dim"]
    for tower in ("text_config", "vision_config"):
        assert ours[tower].items() <= theirs[tower].items()


def test_the_defaults_of_siglip_are_those_of_transformers():
    theirs = transformers.SiglipConfig().to_dict()
    assert all(values.items() <= theirs[tower].items() for tower, values in _siglip.Config().model_dump().items())


def test_coca_is_refused_in_half_precision(saved):
    with pytest.raises(ConfigError, match="CoCa only in fp32"):
        backbone(model="coca_ViT-B-32", weights=saved[0] / "model.safetensors", quick_gelu=False, precision="bf16")


def test_an_export_holds_the_tokenizer_of_a_folder(saved, tmp_path):
    _export.write(backbone(weights=saved[0]), folder := tmp_path / "own")
    config = json.loads((folder / "open_clip_config.json").read_bytes())
    config["model_cfg"]["text_cfg"]["hf_tokenizer_name"] = "us/words"
    (folder / "open_clip_config.json").write_text(json.dumps(config))
    transformers.ByT5Tokenizer().save_pretrained(folder)
    _export.write(backbone(weights=folder), tmp_path / "exported")
    found, expected = (open_clip.get_tokenizer(f"local-dir:{tmp_path / name}")(TEXTS) for name in ("exported", "own"))
    assert torch.equal(found, expected)


def test_an_older_model_is_found_by_its_name_in_the_cache_of_the_hub(saved, tmp_path, monkeypatch):
    (folder, model), revision = saved, "a" * 40
    snapshot = tmp_path / "models--us--clip" / "snapshots" / revision
    snapshot.mkdir(parents=True)
    shutil.copy(folder / "config.json", snapshot)
    (snapshot / "open_clip_config.json").write_text("{}")  # another program has fetched it
    older = model.state_dict() | {"text_model.embeddings.position_ids": torch.arange(16)[None]}
    torch.save(older, snapshot / "pytorch_model.bin")
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_CACHE", str(tmp_path))
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_OFFLINE", True)
    found = backbone(repo=f"us/clip@{revision}").encode_texts(TEXTS)
    assert torch.equal(found, backbone(weights=folder).encode_texts(TEXTS))
    with pytest.raises(ConfigError, match="cannot download us/other from the Hugging Face hub"):
        backbone(repo="us/other")


def test_an_export_holds_the_backbone_in_the_form_of_open_clip(saved, tmp_path):
    converted, pixels = backbone(weights=saved[0]), torch.ones(1, 3, 32, 32)
    _export.write(converted, tmp_path / "backbone")
    clip = open_clip.create_model(f"local-dir:{tmp_path / 'backbone'}").eval()
    torch.testing.assert_close(clip.encode_image(pixels), converted.encode_images(pixels))


@pytest.mark.parametrize(
    ("file", "change", "message"),
    [
        ("config.json", {"model_type": "blip"}, "model_type: Input should be 'clip' or 'siglip'"),
        ("config.json", '{"model_type": "siglip"}', "it has no spiece.model"),
        ("config.json", {"model_type": "siglip2"}, "NaFlex models, which take images of any shape, are not supported"),
        ("config.json", '{"model_type": "siglip", "vision_config": {"hidden_size": 0}}', "hidden_size"),
        ("config.json", {"text_config": {"hidden_act": "gelu"}}, "different activations"),
        ("config.json", {"text_config": {"layer_norm_eps": 1e-6}}, "layer_norm_eps"),
        ("config.json", {"text_config": {"num_hidden_layers": 10**9}}, "num_hidden_layers"),
        ("config.json", {"projection_dim": 8}, "text_projection is 16 x 12, not 16 x 8"),
        ("config.json", '{"model_type": "cl', "cannot read"),
        ("preprocessor_config.json", '{"size": 40, "crop_size": 32}', "straight to the model's 32 pixels"),
        ("vocab.json", '{"hund": 0}', "vocabulary is not CLIP's"),
        ("model.safetensors", "version https://git-lfs", "Git LFS pointer"),
    ],
)
def test_a_model_that_would_give_other_features_is_refused(saved, tmp_path, file, change, message):
    path = shutil.copytree(saved[0], tmp_path / "clip") / file
    text = change if isinstance(change, str) else json.dumps(json.loads(path.read_bytes()) | change)
    path.write_text(text, encoding="utf-8")
    with pytest.raises(ConfigError, match=message):
        backbone(weights=path.parent)
