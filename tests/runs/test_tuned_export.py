"""The code in the card of a tuned tower runs with open_clip and PEFT, and gives the probabilities of `predict`."""

import json
import re
import shutil
from functools import partial
from pathlib import Path

import numpy as np
import open_clip
import pytest
import torch
from huggingface_hub import constants
from safetensors.torch import load_file
from torch._subclasses import FakeTensorMode

import quorate
from quorate.learning.inference.adapter_file import Adapter
from quorate.learning.inference.classifier import _setting, attached
from quorate.learning.setting import agree
from quorate.schemas.adapter import PERSONAL, AdapterFacts
from quorate.use.export import decoding_copy, tuned_files
from quorate.use.export._self_check import _take_copied_modules
from tests.support.formats import assert_recorded, shape_of
from tests.support.medical_clips import save_biomedclip, save_medsiglip
from tests.support.objectives import command
from tests.support.odd_images import picture, png
from tests.support.product import ALL, Features, fingerprint, load
from tests.support.toys import paint
from tests.support.transformers_clip import save_clip

SAVE = {"clip": save_clip, "siglip": partial(save_medsiglip, side=28), "biomedclip": save_biomedclip}
CLASSES = ("boat", "cup", "tree")
CLOSE = {"atol": 1e-4, "rtol": 1e-4}


@pytest.fixture(scope="module")
def weights(tmp_path_factory):
    folder = tmp_path_factory.mktemp("backbones")
    for name, save in SAVE.items():
        save(folder / name)
    return folder


@pytest.fixture(autouse=True)
def offline(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", True)
    yield
    _take_copied_modules()


def run_card(card, folder, weights, monkeypatch):
    """The variables after each way that the card shows, by its library. The image is not square."""
    start, *blocks = re.findall(r"```python\n(.*?)```", card, re.DOTALL)
    head = blocks.pop() if tuned_files.HEAD in blocks[-1] else ""
    monkeypatch.chdir(folder)
    monkeypatch.syspath_prepend(Path.cwd())
    Path("image.png").write_bytes(png(picture(64, 40)))
    found = {}
    for block in blocks:
        names = found["peft" if "PeftModel" in block else "open_clip"] = {}
        with torch.no_grad():
            exec(start + block.replace("from_pretrained('", f"from_pretrained('{weights}/") + head, names)
    return found


@pytest.fixture(scope="module")
def exported(weights):
    """The export of a run of `lora`, and the run."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(weights)
        paint(Path("images"), domains=("flat", "noisy"), per_class=8)
        backbone = {"name": "open_clip", "params": {"weights": "clip", "precision": "fp32"}}
        document = {
            "method": {"name": "lora", "params": {"lr": 0.05}}, "rounds": {"versions": 2},
            "data": {"params": {"root": "images"}, "partition": "by_domain"}, "evaluate": {"alone": False},
            "model": {"backbone": backbone, "inner_blocks": False, "prompts": ["{}"], "fit": "pad"},
        }  # fmt: skip
        result = quorate.run(document, verbose=False)
        return result.export(weights / "exported"), result


def test_the_card_of_a_run_and_of_its_copy_gives_the_probabilities_of_predict(exported, weights, monkeypatch):
    first, result = exported
    command("export", str(first), "--to", "copy")
    files = [sorted(file.relative_to(folder) for file in folder.rglob("*")) for folder in (first, Path("copy"))]
    assert files[0] == files[1]
    found = run_card(Path("copy/README.md").read_text(), Path("copy"), weights, monkeypatch)
    assert set(found) == {"open_clip", "peft"}
    for names in found.values():
        np.testing.assert_allclose(names["probabilities"], result.predict_proba("image.png"), atol=1e-4)


def test_the_top_has_the_tuned_tower_and_the_card_says_that_backbone_has_not(exported):
    folder, result = exported
    tuned, untuned = (open_clip.create_model(f"local-dir:{of}").visual for of in (folder, folder / "backbone"))
    original, name = result._classifier.features.backbone.image_tower(), "transformer.resblocks.0.mlp.c_fc.weight"
    assert torch.equal(untuned.get_parameter(name), original.get_parameter(name))
    assert not torch.allclose(tuned.get_parameter(name), original.get_parameter(name), atol=1e-3)
    card = (folder / "README.md").read_text()
    assert "untuned" in next(line for line in card.splitlines() if line.startswith("| `backbone/`"))
    assert not any(str(folder.parent).encode() in file.read_bytes() for file in folder.rglob("*.*"))


def test_the_files_are_as_recorded(exported):
    folder = exported[0]
    files = (file.relative_to(folder).as_posix() for file in folder.rglob("*") if file.is_file())
    assert_recorded("exports.txt", "files, tuned tower", sorted(f for f in files if not f.startswith("decoding/")))
    head = [f"{name}: {list(t.shape)}" for name, t in load_file(folder / tuned_files.HEAD).items()]
    assert_recorded("exports.txt", "head.safetensors, 3 classes and 12 features", head)
    config = json.loads((folder / tuned_files.PEFT / "adapter_config.json").read_bytes())
    assert_recorded("exports.txt", "peft_adapter/adapter_config.json", shape_of(config))


def test_the_program_of_a_vit_runs_on_fake_cuda_tensors(exported):
    program = torch.export.load(exported[0] / "adapter.pt2").module()
    with FakeTensorMode(), torch.no_grad():
        tensors = (*program.named_parameters(), *program.named_buffers())
        moved = {name: torch.empty(t.shape, dtype=t.dtype, device="cuda") for name, t in tensors}
        found = torch.func.functional_call(program, moved, torch.empty(5, 3, 32, 32, device="cuda"))
    assert found.is_cuda and found.shape == (5, 3)


def changed_at_random(backbone, adapter, more=None, **facts):
    """A model of `fedavg` with this adapter, as if it had been trained. more: further tensors."""
    method = {"name": "fedavg", "params": {"adapter": adapter}}
    known = {"classes": CLASSES, "prompts": ["{}"], "run": "r", "version": 1, "sha256": "0" * 64} | facts
    facts = AdapterFacts(method=method, backbone=backbone, backbone_fingerprint="0" * 64, **known)
    features = Features(load("quorate.models", facts.backbone), Path("cache").absolute())
    facts = facts.model_copy(update={"backbone_fingerprint": features.backbone.fingerprint})
    first = load("quorate.learning.methods", facts.method).init(agree(_setting(facts), features)).tensors[ALL]
    noise = torch.Generator().manual_seed(0)
    tensors = {name: t + 0.05 * torch.randn(t.shape, generator=noise) for name, t in first.items()} | (more or {})
    return attached(Adapter(facts.model_copy(update={"sha256": fingerprint(tensors)}), tensors), features)


def written(model, weights, monkeypatch):
    """`run_card` for only the files of the tuned tower, which saves the seconds of a whole export."""
    (folder := Path("export")).mkdir()
    tuned_files.write(model, model.facts, folder)
    decoding_copy.write(folder)
    config = {"classes": model.facts.classes, "preprocess": model.features.backbone.checkpoint.preprocess}
    (folder / "config.json").write_text(json.dumps(config))
    card = "\n".join(tuned_files.section(model, model.facts)).replace(f"{weights}/", "")
    return run_card(card, folder, weights, monkeypatch)


def lora(**params):
    return {"name": "lora", "params": params}


@pytest.mark.parametrize(
    ("name", "adapter", "objective", "has_peft"),
    [
        ("clip", lora(), "single_label", True),
        ("clip", lora(blocks=1, targets=["in_proj"], alpha=20), "multi_label", True),
        ("siglip", lora(), "single_label", True),
        ("siglip", lora(rank=30), "single_label", True),  # above the width
        ("siglip", lora(targets=["attn_pool.kv", "blocks.1.mlp"]), "single_label", True),
        ("siglip", lora(targets=["attn_pool.proj"]), "single_label", True),
        ("siglip", "tower", "single_label", False),
        ("biomedclip", lora(), "single_label", False),
        ("tiny", lora(), "single_label", False),
    ],
)
def test_any_tuned_tower_loads(weights, monkeypatch, name, adapter, objective, has_peft):  # noqa: PLR0917
    backbone = {"name": "open_clip", "params": {"weights": str(weights / name)}} if name in SAVE else {"name": name}
    model = changed_at_random(backbone, adapter, objective=objective, doubt={"temperature": 0.5})
    found = written(model, weights, monkeypatch)
    assert ("peft" in found) == Path(tuned_files.PEFT).exists() == has_peft
    image = model.features.backbone.preprocess(found["open_clip"]["image"])[None]
    for names in found.values():
        torch.testing.assert_close(names["features"], model.tuned_tower.tower(image), **CLOSE)
        torch.testing.assert_close(names["probabilities"][0], next(model.classify([Path("image.png")])), **CLOSE)
    tokenizer = open_clip.get_tokenizer("local-dir:.")
    texts = found["open_clip"]["clip"].encode_text(tokenizer(list(CLASSES)))
    torch.testing.assert_close(texts, model.features.backbone.encode_texts(CLASSES), **CLOSE)


@pytest.mark.parametrize("repo", ["", "owner/base@" + "a" * 40])
def test_on_the_hub_siglip_takes_the_tokenizer_of_its_repository_or_the_card_says_why_not(weights, repo, monkeypatch):
    monkeypatch.setattr(tuned_files._export, "needs_towers", lambda _: False)  # as with the published sizes
    model = changed_at_random({"name": "open_clip", "params": {"weights": str(weights / "siglip")}}, lora())
    backbone = model.facts.backbone.model_copy(update={"params": {"repo": repo}}) if repo else model.facts.backbone
    facts = model.facts.model_copy(update={"backbone": backbone})
    tuned_files.write(model, facts, Path())
    text = json.loads(Path("open_clip_config.json").read_bytes())["model_cfg"]["text_cfg"]
    assert text["hf_tokenizer_name"] == ("owner/base" if repo else ".")
    assert (tuned_files.LOCAL_TOKENIZER in "".join(tuned_files.section(model, facts))) == (not repo)
    config = json.loads(Path(tuned_files.PEFT, "adapter_config.json").read_bytes())
    assert config["revision"] == ("a" * 40 if repo else None)


def test_the_copy_of_an_older_export_names_the_way_to_the_new_files(exported):
    Path(shutil.copytree(exported[0], "older"), "open_clip_model.safetensors").unlink()
    assert "export its run" in command("export", "older", "--to", "copy")


OWN = {PERSONAL + "factor": torch.ones(1), PERSONAL + "bias": torch.ones(3)}


@pytest.mark.parametrize("how", [{"objective": "captions", "classes": ()}, {"more": OWN, "client": "north"}])
def test_without_a_linear_head_the_card_ends_with_the_features(weights, monkeypatch, how):
    found = written(changed_at_random({"name": "tiny"}, lora(), **how), weights, monkeypatch)["open_clip"]
    assert "features" in found and "probabilities" not in found and not Path(tuned_files.HEAD).exists()


def test_an_export_whose_card_would_mislead_is_refused(exported, monkeypatch):
    monkeypatch.setattr(tuned_files, "WITH_HEAD", tuned_files.WITH_HEAD + "\nprobabilities += 0.1")
    with pytest.raises(quorate.ConfigError, match="tuned tower in open_clip differs"):
        exported[1].export("wrong")
    assert not Path("wrong").exists()
