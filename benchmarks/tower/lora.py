"""LoRA in the last blocks of the image tower, from files, beside PEFT with the same layers, rank and batches.

`python -m benchmarks.tower.lora FILE...` times the method `lora` on these images. It needs PEFT.
"""

import copy
import tempfile
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import cast

import click
import torch
from torch.nn import functional

from benchmarks.tower.timing import QUORATE, SIGLIP, Row, clock_of, in_turn
from quorate.compute.tensors import generator
from quorate.data.encoding.features import Features
from quorate.data.encoding.lazy_images import LazyImages
from quorate.infra.plugins import load
from quorate.learning.adapters.lora import Lora, LowRank
from quorate.learning.method import Client, Examples
from quorate.learning.methods.lora import FederatedLora
from quorate.learning.setting import Setting
from quorate.learning.training import Recipe, batches, fit
from quorate.models._clip import Clip
from quorate.schemas.base import Choice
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


def method_steps(clip: Clip, paths: Sequence[Path], repetitions: int) -> Row:
    """An epoch of the method `lora`. Both compute in fp32, and PEFT's loop clips no gradient."""
    texts = functional.normalize(torch.randn(CLASSES, clip.dim, generator=generator(0)), dim=1).to(clip.device)
    pixels = LazyImages(tuple(paths), clip)[torch.arange(len(paths))]
    examples = Examples(pixels, torch.arange(len(paths)) % CLASSES).to(clip.device)
    experiment = Experiment.model_validate({"name": "lora", "data": {"name": "shapes"}, "method": {"name": "lora"}})
    setting = Setting(experiment, tuple(map(str, range(CLASSES))), texts, SCALE, clip.dim, "", vision=clip)
    method = FederatedLora(FederatedLora.Params(precision="fp32", fast_attention=True))
    model = cast(LowRank, method.build(setting, "all", generator(0)).to(clip.device))
    client = Client("owner", 1, setting, model.state_dict(), examples, examples)
    peer = partial(_train, _with_peft(clip, method.params, model.names), examples, texts, epochs=1)
    ways: dict[str, Callable[[], object]] = {QUORATE: partial(method.train, client), "PEFT": peer}
    return in_turn(f"method `lora`, {len(paths)} images, 1 epoch", ways, repetitions, clock_of(clip.device))


def _with_peft(clip: Clip, params: Lora.Params, weights: Sequence[str]) -> torch.nn.Module:
    """A copy of the tower, because PEFT changes it."""
    peft, layers = import_module("peft"), [name.removesuffix(".weight") for name in weights]
    config = peft.LoraConfig(r=params.rank, lora_alpha=params.alpha, target_modules=layers)
    model: torch.nn.Module = peft.get_peft_model(copy.deepcopy(clip.image_tower()), config)
    return model


def _train(model: torch.nn.Module, examples: Examples, texts: torch.Tensor, epochs: int = RECIPE.epochs) -> float:
    optimiser, order = torch.optim.AdamW((p for p in model.parameters() if p.requires_grad), RECIPE.lr), generator(0)
    for _ in range(epochs):
        for chosen in batches(len(examples), RECIPE, order):
            logits = SCALE * functional.normalize(model(examples.x[chosen]), dim=1) @ texts.T
            loss = functional.cross_entropy(logits, examples.y[chosen])
            torch.autograd.backward(loss)
            optimiser.step()
            optimiser.zero_grad()
    return float(loss.detach())


@click.command()
@click.argument("files", nargs=-1, required=True, type=click.Path(exists=True, dir_okay=False, path_type=Path))
def main(files: tuple[Path, ...]) -> None:
    """Time the steps of the method `lora` on these images, beside PEFT."""
    torch.set_num_threads(1)
    backbone = Choice(name="open_clip", params={"model": "ViT-B-32-quickgelu", "pretrained": "openai"})
    for choice in backbone, SIGLIP:
        row = method_steps(load("quorate.models", choice), list(files), repetitions=5)
        print(f"{choice.params}: {row.ratio('PEFT'):.2f} of PEFT's time, {row.seconds}", flush=True)


if __name__ == "__main__":
    main()
