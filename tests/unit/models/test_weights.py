"""Files of weights as people have them: loaded where there is one way to, else refused in one line with the cure."""

import argparse
import json
import zipfile
from pathlib import Path
from typing import Any

import open_clip
import pytest
import torch
from safetensors.torch import save_file

from quorate import ConfigError
from quorate.models import _open_clip_names
from quorate.plugin import Choice, Tensors
from tests.support.product import load

SIZES: dict[str, Any] = {
    "embed_dim": 8,
    "vision_cfg": {"image_size": 32, "layers": 1, "width": 32, "head_width": 16, "patch_size": 16},
    "text_cfg": {"context_length": 16, "vocab_size": 49408, "width": 16, "heads": 2, "layers": 1},
}


def with_image_size(size: int) -> dict[str, Any]:
    return SIZES | {"vision_cfg": SIZES["vision_cfg"] | {"image_size": size}}


@pytest.fixture(scope="module", autouse=True)
def tensors(tmp_path_factory: pytest.TempPathFactory) -> Tensors:
    """The state dict of `narrow`, beside which open_clip knows `narrow-64` for images of 64 pixels."""
    folder = tmp_path_factory.mktemp("narrow")
    for name, size in (("narrow", 32), ("narrow-64", 64)):
        (folder / f"{name}.json").write_text(json.dumps(with_image_size(size)))
        open_clip.add_model_config(folder / f"{name}.json")
    return state("narrow")


def state(name: str) -> Tensors:
    with torch.random.fork_rng():
        torch.manual_seed(1)
        found: Tensors = open_clip.create_model(name, load_weights=False).state_dict()
    return found


def backbone(weights: Path, model: str = "narrow") -> Any:
    params = {"model": model, "weights": str(weights), "quick_gelu": False}
    return load("quorate.models", Choice(name="open_clip", params=params))


def refusal(weights: Path, model: str = "narrow") -> str:
    """The one line with which weights are refused before anything is built."""
    found = backbone(weights, model)
    with pytest.raises(ConfigError) as caught:
        found.check_weights()
    assert "\n" not in str(caught.value) and "\x1b" not in str(caught.value)
    assert caught.value.hint
    assert "_model" not in vars(found)
    return str(caught.value)


READS_OLD_FORMAT = torch.__version__ < "2.16"  # this class of string compares versions
WRAPPED = {
    "plain": lambda t: t,
    "state_dict": lambda t: {"epoch": 3, "state_dict": t},
    "model": lambda t: {"model": t, "optimizer": {"state": {0: {"exp_avg": torch.zeros(2)}}}},
    "module.": lambda t: {f"module.{k}": v for k, v in t.items()},
    "compiled": lambda t: {"state_dict": {f"module._orig_mod.{k}": v for k, v in t.items()}},
    "lightning": lambda t: {"state_dict": {f"model.{k}": v for k, v in t.items()} | {"head.weight": torch.ones(3)}},
    "half": lambda t: {k: v.half().float() for k, v in t.items()},
    "old scale": lambda t: t | {"logit_scale": t["logit_scale"].reshape(1)},
}


@pytest.mark.parametrize("old", [False, True] if READS_OLD_FORMAT else [False])
@pytest.mark.parametrize("wrap", WRAPPED)
def test_what_wraps_the_weights_is_taken_off(tensors: Tensors, tmp_path: Path, wrap: str, old: bool) -> None:
    torch.save(WRAPPED[wrap](tensors), tmp_path / "w.pt", _use_new_zipfile_serialization=not old)
    found = backbone(tmp_path / "w.pt")
    found.check_weights()
    loaded = found._model.state_dict()
    exact = wrap != "half"
    assert loaded.keys() == tensors.keys()
    assert all(torch.equal(loaded[k], v if exact else v.half().float()) for k, v in tensors.items())


def test_the_old_format_is_read_or_refused_with_a_torch_that_reads_it(tensors: Tensors, tmp_path: Path) -> None:
    torch.save(tensors, tmp_path / "w.pt", _use_new_zipfile_serialization=False)
    if READS_OLD_FORMAT:
        backbone(tmp_path / "w.pt").check_weights()
    else:
        assert "torch 2.15" in refusal(tmp_path / "w.pt")


def test_safetensors_under_another_ending_are_read(tensors: Tensors, tmp_path: Path) -> None:
    save_file(tensors, tmp_path / "w.bin")
    assert torch.equal(backbone(tmp_path / "w.bin")._model.visual.proj, tensors["visual.proj"])


def test_weights_of_another_resolution_are_refused_with_the_right_name(tensors: Tensors, tmp_path: Path) -> None:
    save_file(state("narrow-64"), tmp_path / "w.safetensors")
    said = refusal(tmp_path / "w.safetensors")
    assert "for images of 64 pixels, not 32 (use model: narrow-64)" in said
    backbone(tmp_path / "w.safetensors", "narrow-64").check_weights()


def test_a_folder_whose_config_says_another_resolution_is_refused(tensors: Tensors, tmp_path: Path) -> None:
    (tmp_path / "open_clip_config.json").write_text(json.dumps({"model_cfg": with_image_size(48)}))
    save_file(tensors, tmp_path / "open_clip_model.safetensors")
    found = load("quorate.models", Choice(name="open_clip", params={"weights": str(tmp_path)}))
    with pytest.raises(ConfigError, match=r"images of 32 pixels, not 48 \(open_clip_config.json must have"):
        found.check_weights()


def test_weights_for_texts_of_another_length_are_refused(tensors: Tensors, tmp_path: Path) -> None:
    torch.save(tensors | {"positional_embedding": torch.zeros(20, 16)}, tmp_path / "w.pt")
    assert "positional_embedding is 20 x 16, not 16 x 16" in refusal(tmp_path / "w.pt")


def test_weights_of_another_architecture_are_refused_with_the_first_difference(
    tensors: Tensors, tmp_path: Path
) -> None:
    torch.save(tensors, tmp_path / "w.pt")
    said = refusal(tmp_path / "w.pt", "ViT-B-32")
    assert "do not fit ViT-B-32: positional_embedding is 16 x 16, not 77 x 512 (use model: " in said
    torch.save({k: v for k, v in tensors.items() if k != "visual.proj"}, tmp_path / "less.pt")
    assert "do not fit narrow: visual.proj is missing" in refusal(tmp_path / "less.pt")


class Model(torch.nn.Linear):
    """Pickled whole, it is code."""


UNUSABLE: dict[str, tuple[Any, str]] = {
    "transformers": ({"text_model.embeddings.weight": torch.zeros(2, 2)}, "made for Hugging Face's transformers"),
    "arguments": (
        {"state_dict": {"logit_scale": torch.ones(())}, "args": argparse.Namespace(lr=1)},
        r"hold Python objects (argparse.Namespace)",
    ),
    "model": (Model(2, 2), "hold Python objects (tests.unit.models.test_weights.Model)"),
    "two": ({key: {"logit_scale": torch.ones(())} for key in ("model", "ema")}, "several CLIPs (model., ema.)"),
    "resnet": ({"fc.weight": torch.zeros(2)}, "no CLIP, because there is no logit_scale among 1 tensors"),
    "list": ([torch.zeros(2)], "no CLIP"),
}


@pytest.mark.parametrize("old", [False, True] if READS_OLD_FORMAT else [False])
@pytest.mark.parametrize("what", UNUSABLE)
def test_checkpoints_that_cannot_be_used_say_what_they_are(tmp_path: Path, what: str, old: bool) -> None:
    content, says = UNUSABLE[what]
    torch.save(content, tmp_path / "w.pt", _use_new_zipfile_serialization=not old)
    assert says in refusal(tmp_path / "w.pt")


@pytest.mark.parametrize(
    ("content", "says"),
    [
        (b"\n<!DOCTYPE html><html>Sign in to download</html>", "a web page"),
        (b"\xef\xbb\xbf<HTML>", "a web page"),
        (b"version https://git-lfs.github.com/spec/v1\noid sha256:4d7a\nsize 605143884\n", "git lfs pull"),
        (b"Entry not found", "a text ('Entry not found')"),
        (b'{"error": "no access"}', "a text"),
    ],
)
@pytest.mark.parametrize("ending", ["pt", "safetensors"])
def test_what_was_saved_in_the_place_of_weights_is_named(
    tmp_path: Path, content: bytes, says: str, ending: str
) -> None:
    (tmp_path / f"w.{ending}").write_bytes(content)
    assert (says if content[0] != 0x80 or ending == "pt" else "not a safetensors file") in refusal(
        tmp_path / f"w.{ending}"
    )


def test_torchscript_and_other_archives_are_named(tmp_path: Path) -> None:
    with zipfile.ZipFile(tmp_path / "w.pt", "w") as archive:
        archive.writestr("model/data.pkl", b"")
        archive.writestr("model/code/__torch__.py", b"")
    assert "TorchScript" in refusal(tmp_path / "w.pt")
    with zipfile.ZipFile(tmp_path / "w.bin", "w") as archive:
        archive.writestr("open_clip_pytorch_model.bin", b"")
    assert "unpack it" in refusal(tmp_path / "w.bin")


def test_the_numbers_are_not_read_to_see_whether_they_fit(tmp_path: Path) -> None:
    """ViT-B-32 has 605 MB. These here are all holes in the file, which take no time to write or to skip."""
    with torch.device("meta"):
        empty = open_clip.create_model("ViT-B-32", load_weights=False, device="meta")
    shapes = {name: tensor.shape for name, tensor in empty.state_dict().items()}
    header, at = {}, 0
    for name, shape in shapes.items():
        header[name] = {"dtype": "F32", "shape": list(shape), "data_offsets": [at, at + 4 * shape.numel()]}
        at += 4 * shape.numel()
    text = json.dumps(header).encode()
    with (tmp_path / "w.safetensors").open("wb") as f:
        f.write(len(text).to_bytes(8, "little") + text)
        f.truncate(8 + len(text) + at)
    backbone(tmp_path / "w.safetensors", "ViT-B-32").check_weights()
    assert "use model: ViT-B-32" in refusal(tmp_path / "w.safetensors", "ViT-L-14")


@pytest.mark.parametrize("model", ["ViT-B-16-SigLIP", "ViT-H-14-CLIPA", "xlm-roberta-base-ViT-B-32"])
def test_a_library_that_texts_need_is_asked_for_before_a_download(monkeypatch: pytest.MonkeyPatch, model: str) -> None:
    monkeypatch.setattr(_open_clip_names, "find_spec", lambda name: None)
    monkeypatch.setattr(open_clip, "download_pretrained", lambda *_: pytest.fail("downloaded"))
    tag = open_clip.list_pretrained_tags_by_model(model)[0]
    with pytest.raises(
        ConfigError, match=r"needs the library transformers .*\(pip install transformers sentencepiece\)"
    ):
        load("quorate.models", Choice(name="open_clip", params={"model": model, "pretrained": tag})).find()


def test_a_tag_that_does_not_name_its_activation_has_that_of_its_architecture(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(_open_clip_names, "find_spec", lambda name: object())
    params = {"model": "roberta-ViT-B-32", "pretrained": "laion2b_s12b_b32k", "weights": str(tmp_path / "w.pt")}
    found = load("quorate.models", Choice(name="open_clip", params=params)).find()
    assert found.architecture["quick_gelu"] is True


def test_a_folder_for_transformers_without_a_whole_clip_is_refused(tmp_path: Path) -> None:
    (tmp_path / "config.json").write_text('{"model_type": "clip"}', encoding="utf-8")
    torch.save({"text_model.embeddings.weight": torch.zeros(2)}, tmp_path / "pytorch_model.bin")
    found = load("quorate.models", Choice(name="open_clip", params={"weights": str(tmp_path)}))
    with pytest.raises(ConfigError, match=r"is missing.*save the whole model"):
        found.check_weights()
