"""`image_model` gives the features of timm and transformers, and runs no code that comes with a model."""

import json
import os
from pathlib import Path

import pytest
import torch
import torchvision
from PIL import Image
from safetensors.torch import load_file, save_file

from quorate import ConfigError
from quorate.models._image_model_names import image_model_params
from quorate.models.image_model import ImageModel
from quorate.models.tiny import Tiny
from tests.support.image_models import MEAN, STD, save_of_timm, save_of_transformers
from tests.support.product import Features

VIT = {"img_size": 32, "patch_size": 8, "embed_dim": 24, "depth": 1, "num_heads": 2}


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def backbone(weights="model", **params):
    return ImageModel(ImageModel.Params(weights=Path(weights), **params))


def images(side=32):
    return torch.randn(3, 3, side, side, generator=torch.Generator().manual_seed(0))


def edit_config(**changes):
    file = Path("model/config.json")
    file.write_text(json.dumps(json.loads(file.read_text()) | changes))


@torch.no_grad()
def test_a_folder_of_timm_gives_its_features_whatever_else_is_in_the_batch():
    theirs, ours = save_of_timm(Path("model")), backbone()
    found = ours.encode_images(images())
    torch.testing.assert_close(found, theirs(images()))
    assert torch.equal(ours.encode_images(images()[1:2]), found[1:2])
    white = (1 - torch.tensor(MEAN)) / torch.tensor(STD)
    torch.testing.assert_close(
        ours.preprocess(Image.new("RGB", (50, 40), "white")), white.view(3, 1, 1).expand(3, 32, 32)
    )
    assert ours.dim == 24
    assert not ours.has_text and Tiny(Tiny.Params()).has_text


@torch.no_grad()
def test_transformers_gives_its_pooled_output_and_never_that_of_a_random_pooler():
    dino = save_of_transformers(Path("dino"))
    torch.testing.assert_close(backbone("dino").encode_images(images()), dino(images()).pooler_output)
    vit = save_of_transformers(Path("vit"), "ViTForImageClassification").vit
    torch.testing.assert_close(backbone("vit").encode_images(images()), vit(images()).last_hidden_state[:, 0])
    larger = vit(images(48), interpolate_pos_encoding=True).last_hidden_state[:, 0]
    torch.testing.assert_close(backbone("vit", size=48).encode_images(images(48)), larger)
    assert backbone("vit").transform.squash


@torch.no_grad()
def test_a_checkpoint_of_a_torchvision_resnet_loads_without_its_classifier():
    theirs = torchvision.models.resnet18(num_classes=3).eval()
    torch.save({"epoch": 3, "state_dict": torch.nn.DataParallel(theirs).state_dict()}, "ours.pt")
    theirs.cpu().fc = torch.nn.Identity()
    ours = backbone("ours.pt", model="resnet18", size=32)
    torch.testing.assert_close(ours.encode_images(images()), theirs(images()))
    assert image_model_params("resnet18:ours.pt") == {"model": "resnet18", "weights": os.path.abspath("ours.pt")}
    with pytest.raises(ConfigError, match=r"layer1.2.* is missing"):
        backbone("ours.pt", model="resnet34").check_weights()
    with pytest.raises(ConfigError, match="timm has no model 'resnet81'"):
        backbone("ours.pt", model="resnet81").check_weights()
    with pytest.raises(ConfigError, match="`model`"):
        backbone("ours.pt").check_weights()


@torch.no_grad()
def test_another_size_resamples_the_positions_as_timm_does_and_has_its_own_cache():
    theirs = save_of_timm(Path("model"), "vit_tiny_patch16_224", **VIT)
    theirs.set_input_size((48, 48))
    ours = backbone(size=48)
    assert ours.preprocess(Image.new("RGB", (9, 9))).shape == (3, 48, 48)
    torch.testing.assert_close(ours.encode_images(images(48)), theirs(images(48)))
    assert len({own.fingerprint for own in (ours, backbone(), backbone(fit="pad"))}) == 3
    assert backbone(size=32).fingerprint == backbone().fingerprint


def test_weights_that_the_architecture_would_ignore_are_refused_until_arguments_name_them():
    save_of_timm(Path("model"), "vit_tiny_patch16_224", **VIT, init_values=0.5)
    edit_config(model_args=VIT)
    with pytest.raises(ConfigError, match=r"ls1.gamma is not part of the model.*arguments"):
        backbone().check_weights()
    assert backbone(arguments={"init_values": 1.0}).dim == 24


def test_a_run_on_cached_features_builds_no_model(monkeypatch):
    save_of_timm(Path("model"))
    Image.new("RGB", (40, 40), "red").save("red.png")
    first = Features(backbone(), Path("cache")).images([Path("red.png")]).features
    monkeypatch.delattr(ImageModel, "new_tower")
    assert torch.equal(Features(backbone(), Path("cache")).images([Path("red.png")]).features, first)


class Marks:
    def __reduce__(self):
        return os.mkdir, ("ran",)


def test_pickled_code_is_not_run():
    torch.save({"state_dict": Marks()}, "ours.pt")
    with pytest.raises(ConfigError, match="weights"):
        backbone("ours.pt", model="resnet18").check_weights()
    assert not Path("ran").exists()


def test_code_that_a_config_names_is_not_run():
    save_of_transformers(Path("model"))
    expected = backbone().encode_images(images())
    Path("model/own.py").write_text("import os; os.mkdir('ran')")
    edit_config(auto_map={"AutoModel": "own.Model"}, attn_implementation="own", _attn_implementation_internal="own")
    assert torch.equal(backbone().encode_images(images()), expected)
    edit_config(model_type="own")
    with pytest.raises(ConfigError, match="no model 'own'"):
        backbone().check_weights()
    assert not Path("ran").exists()


def test_a_model_that_hides_random_patches_is_refused():
    save_of_transformers(Path("model"), "ViTMAEModel")
    with pytest.raises(ConfigError, match="one fixed vector"):
        backbone().check_weights()


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"architecture": "local-dir:model"}, "timm has no model"),
        ({"architecture": 3}, "architecture"),
        ({"pretrained_cfg": {"input_size": 32}}, "input_size"),
        ({"pretrained_cfg": {"input_size": [3, 10**6, 10**6]}}, "size"),
        ({"pretrained_cfg": {"std": [0, 1, 1]}}, "std"),
        ({"text_config": {}}, "open_clip"),
    ],
)
def test_a_wrong_config_is_refused(changes, cause):
    save_of_timm(Path("model"))
    edit_config(**changes)
    with pytest.raises(ConfigError, match=cause):
        backbone().check_weights()


def test_missing_and_truncated_weights_are_refused():
    save_of_timm(Path("model"))
    file = Path("model/model.safetensors")
    save_file({name: t.clone() for name, t in load_file(file).items() if name != "bn1.bias"}, file)
    with pytest.raises(ConfigError, match=r"bn1.bias is missing"):
        backbone().check_weights()
    file.write_bytes(file.read_bytes()[:-9])
    with pytest.raises(ConfigError, match="not a safetensors file"):
        backbone().check_weights()
