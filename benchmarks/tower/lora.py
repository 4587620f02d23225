"""LoRA in the last blocks of the image tower, from files, beside PEFT with the same layers, rank and batches."""

import copy
import tempfile
from collections.abc import Iterator, Sequence
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import cast

import torch
from torch.nn import functional

from benchmarks.tower.timing import QUORATE, Row, clock_of, in_turn
from quorate.compute.tensors import generator
from quorate.data.encoding.features import Features
from quorate.data.encoding.lazy_images import LazyImages
from quorate.learning.adapters.lora import Lora, LowRank
from quorate.learning.method import Examples
from quorate.learning.setting import Setting
from quorate.learning.training import Recipe, batches, fit
from quorate.models._clip import Clip
from quorate.schemas.experiment import Experiment

RECIPE, CLASSES, SCALE = Recipe(epochs=5, batch=8), 4, 100.0


def last_blocks(clip: Clip, paths: Sequence[Path], blocks: int, repetitions: int) -> Iterator[Row]:
    """Each repetition begins with an empty cache. Without PEFT only Quorate is measured."""
    texts = functional.normalize(torch.randn(CLASSES, clip.dim, generator=generator(0)), dim=1).to(clip.device)
    pixels = cast(torch.Tensor, LazyImages(tuple(paths), clip))
    examples = Examples(pixels, torch.arange(len(paths)) % CLASSES).to(clip.device)
    experiment = Experiment.model_validate({"name": "lora", "data": {"name": "shapes"}, "method": {"name": "fedavg"}})
    params, classes = Lora.Params(blocks=blocks), tuple(map(str, range(CLASSES)))
    with tempfile.TemporaryDirectory() as folder:

        def build() -> LowRank:
            features = Features(clip, Path(tempfile.mkdtemp(dir=folder)))
            setting = Setting(experiment, classes, texts, SCALE, clip.dim, clip.fingerprint, features=features)
            return LowRank(clip.image_tower(), setting, params, generator(0)).to(clip.device)

        ways = {QUORATE: lambda: fit(build(), examples, RECIPE, generator(0))}
        if find_spec("peft"):
            ways["PEFT"] = partial(_train, _with_peft(clip, params, build().names), examples, texts)
        work = f"LoRA, `blocks: {blocks}`, {len(paths)} images, {RECIPE.epochs} epochs"
        yield in_turn(work, ways, repetitions, clock_of(clip.device))


def _with_peft(clip: Clip, params: Lora.Params, weights: Sequence[str]) -> torch.nn.Module:
    """A copy of the tower, because PEFT changes it."""
    peft, layers = import_module("peft"), [name.removesuffix(".weight") for name in weights]
    config = peft.LoraConfig(r=params.rank, lora_alpha=params.alpha, target_modules=layers)
    model: torch.nn.Module = peft.get_peft_model(copy.deepcopy(clip.image_tower()), config)
    return model


def _train(model: torch.nn.Module, examples: Examples, texts: torch.Tensor) -> float:
    optimiser, order = torch.optim.AdamW((p for p in model.parameters() if p.requires_grad), RECIPE.lr), generator(0)
    for _ in range(RECIPE.epochs):
        for chosen in batches(len(examples), RECIPE, order):
            logits = SCALE * functional.normalize(model(examples.x[chosen]), dim=1) @ texts.T
            loss = functional.cross_entropy(logits, examples.y[chosen])
            torch.autograd.backward(loss)
            optimiser.step()
            optimiser.zero_grad()
    return float(loss.detach())
