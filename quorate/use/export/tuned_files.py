"""The files with which open_clip and PEFT load a tuned image tower, and what the model card says about them.

open_clip's files lie at the top of the export, because it looks nowhere else in a repository of the hub.
"""

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import torch

from quorate.compute.tensors import Tensors, pack
from quorate.learning.inference.classifier import Classifier
from quorate.learning.objectives import log_odds
from quorate.models import _export, _folder, _peft, _towers
from quorate.schemas.adapter import AdapterFacts

HEAD, PEFT = "head.safetensors", "peft_adapter"

START = """import json, torch
from pathlib import Path
from decoding import decode

folder, image = Path("."), decode(Path("image.png").read_bytes())
config = json.loads((folder / "config.json").read_bytes())"""

WITH_OPEN_CLIP = """import {library}

clip, preprocess = {library}.create_model_from_pretrained(f"local-dir:{{folder}}"){activation}
features = clip.eval().encode_image(preprocess(image)[None])"""

WITH_PEFT = """from decoding.image_transform import ImageTransform
from peft import PeftModel
from transformers import AutoModel

base = AutoModel.from_pretrained({base}).float()  # the run's backbone
model = PeftModel.from_pretrained(base, folder / "peft_adapter")
transform = ImageTransform.of(config["preprocess"])
features = model.get_image_features(torch.from_numpy(transform.scaled(transform.resized(image)))[None]).pooler_output"""

WITH_HEAD = """from safetensors.torch import load_file

head = load_file(folder / "head.safetensors")
logits = torch.nn.functional.normalize(features) @ head["weight"].T + head["bias"]
probabilities = (logits / head["temperature"]).{function}
print(dict(zip(config["classes"], probabilities[0].tolist())))"""

ON_THE_HUB = "If you upload the folder to the Hugging Face hub, open_clip also loads it as `hf-hub:OWNER/NAME`."
WITHOUT_TANH = " Without the loop over the GELU layers, the features differ slightly."
LOCAL_TOKENIZER = " Its tokenizer loads only with `local-dir:`."
BACKBONE_FOLDER = " In `AutoModel.from_pretrained`, write the path of the backbone's folder."
ONLY_TEXTS = "Compare the features with those of texts, as with any CLIP."
NO_HEAD = "This model has no linear head. Only `adapter.pt2` gives its probabilities."


def write(model: Classifier, facts: AdapterFacts, folder: Path) -> None:
    """Add the files to an export, if the model has a tuned tower. facts: without paths. Raises ConfigError, OSError."""
    if not (tuned := model.tuned_tower):
        return
    weights = tuned.tower.state_dict()
    _export.write(model.features.backbone, folder, weights, tokenizer=_repository(facts))
    if _export.needs_towers(model.features.backbone):
        shutil.copyfile(_towers.__file__, folder / "towers.py")
    if head := _head(model):
        (folder / HEAD).write_bytes(pack(head))
    if _has_peft(model):
        _peft.write(tuned.factors, weights, _base(facts), folder / PEFT)


def rows(model: Classifier) -> Iterator[tuple[str, str]]:
    """For the card's table of files."""
    if model.tuned_tower:
        yield f"`{_folder.WEIGHTS}`, `{_folder.CONFIG}`", "the CLIP with the tuned image tower, for open_clip"
    if _has_peft(model):
        yield f"`{PEFT}/`", "the low-rank changes, for PEFT and transformers"
    if _head(model):
        yield f"`{HEAD}`", "`weight`, `bias` and `temperature` of the head on the tuned features"


def section(model: Classifier, facts: AdapterFacts) -> Iterator[str]:
    """The card's paragraphs with the code for other libraries. facts: without paths."""
    if not model.tuned_tower:
        return
    backbone = model.features.backbone
    yield from ("## In other libraries", "Start in this folder:", _block(START))
    yield from ("open_clip loads the tuned tower, with the changes merged:", _block(_with_open_clip(model)))
    if not _export.needs_towers(backbone):
        is_local = _export.has_local_tokenizer(backbone) and not _repository(facts)
        yield ON_THE_HUB + LOCAL_TOKENIZER * is_local + WITHOUT_TANH * _export.needs_tanh(backbone)
    if _has_peft(model):
        name, _, revision = _base(facts).partition("@")
        base = f"{name!r}, revision={revision!r}" if revision else repr(name)
        path = "" if facts.backbone.params.get("repo") else BACKBONE_FOLDER
        yield f"Or use PEFT, after `pip install 'peft>={_peft.VERSION}' 'transformers>=5'`.{path}"
        yield _block(WITH_PEFT.format(base=base))
    if _head(model):
        yield from ("The head turns the features into probabilities:", _block(_with_head(model)))
    else:
        yield NO_HEAD if facts.classes else ONLY_TEXTS


def program(model: Classifier) -> str:
    """The card's code from `folder`, `image` and `config` to `probabilities`, with open_clip; empty without a head."""
    return f"{_with_open_clip(model)}\n{_with_head(model)}" if _head(model) else ""


def _with_open_clip(model: Classifier) -> str:
    backbone = model.features.backbone
    library = "towers" if _export.needs_towers(backbone) else "open_clip"
    return WITH_OPEN_CLIP.format(library=library, activation=_export.TANH * _export.needs_tanh(backbone))


def _with_head(model: Classifier) -> str:
    return WITH_HEAD.format(function="sigmoid()" if model.facts.objective == "multi_label" else "softmax(dim=1)")


def _head(model: Classifier) -> Tensors:
    """The tensors of the file; none if the model has no classes or no linear head."""
    if not (model.tuned_tower and model.tuned_tower.head and model.facts.classes):
        return {}
    (weight, bias), temperature = model.tuned_tower.head, model.module._temperature
    if model.facts.objective == "multi_label":
        weight, bias, temperature = log_odds(weight.T).T, log_odds(bias[None])[0], 1.0
    return {"weight": weight.contiguous(), "bias": bias, "temperature": torch.tensor([temperature])}


def _has_peft(model: Classifier) -> bool:
    """Not at another input size, because transformers interpolates the position embeddings differently."""
    if not (model.tuned_tower and model.tuned_tower.factors):
        return False
    backbone: Any = model.features.backbone
    return bool(backbone.checkpoint.of_transformers and not backbone.checkpoint.is_resized)


def _base(facts: AdapterFacts) -> str:
    """The backbone's repository, or the name of its folder."""
    return str(facts.backbone.params.get("repo") or facts.backbone.params.get("weights"))


def _repository(facts: AdapterFacts) -> str:
    """The backbone's repository without its revision; empty if it is only a folder."""
    return str(facts.backbone.params.get("repo") or "").partition("@")[0]


def _block(code: str) -> str:
    return f"```python\n{code}\n```"
