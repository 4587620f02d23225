"""LoRA training in the image tower, beside a plain loop with PEFT: in one process of PEFT's environment."""

import copy
import json
import tempfile
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from statistics import median

import torch

from benchmarks.encode import random_weights
from benchmarks.gpu import CLASSES, _setting, _training_of
from benchmarks.markdown import place, table
from benchmarks.peers.comparison import QUORATE, Part, Row
from benchmarks.peers.environments import ran
from quorate.compute.tensors import generator
from quorate.infra.plugins import load
from quorate.learning.training import one_thread
from quorate.models._clip import Clip
from quorate.schemas.base import Choice, Frozen

BATCH, STEPS, REPETITIONS = 16, 1, 3
MODEL, RANK, ALPHA = "ViT-B-32", 4, 8
PEFT = "PEFT"


class Run(Frozen):
    """One training of STEPS batches. product: Quorate or PEFT. seconds: of CPU time if the device is a CPU."""

    product: str
    device: str
    seconds: float


class LoraTraining(Part):
    """All runs, in the order in which they were."""

    runs: tuple[Run, ...]

    def rows(self) -> list[Row]:
        """The line of the table at the top of the page."""
        return [Row.of(f"{BATCH} images through LoRA training in the image tower", "s", self.by_product(), 1 / 0.95)]

    def by_product(self) -> dict[str, list[float]]:
        """Seconds per batch."""
        return {name: [r.seconds / STEPS for r in self.runs if r.product == name] for name in (QUORATE, PEFT)}


def measure(pythons: dict[str, Path]) -> tuple[Run, ...]:
    """Run this module where PEFT is."""
    return tuple(Run.model_validate(run) for run in ran(pythons["peft"], "-m", "benchmarks.peers.lora"))


def main() -> None:
    """Print the seconds of both in turn, without the first of each, which warms up."""
    pixels = torch.randn(BATCH * STEPS, 3, 224, 224, generator=generator(0))
    with tempfile.TemporaryDirectory() as folder:
        weights = str(random_weights(Path(folder) / "clip", MODEL))
        clip = load("quorate.models", Choice(name="open_clip", params={"weights": weights}))
        ways = {QUORATE: _ours(clip, pixels), PEFT: _plain(clip, pixels)}
    clock = time.process_time if clip.device.type == "cpu" else time.perf_counter
    found = []
    for _ in range(REPETITIONS + 1):
        for name, train in ways.items():
            began = clock()
            with one_thread():
                train()
            if clip.device.type == "cuda":
                torch.cuda.synchronize(clip.device)
            found.append(Run(product=name, device=clip.device.type, seconds=round(clock() - began, 3)))
    print(json.dumps([run.model_dump() for run in found[len(ways) :]]))


def _ours(clip: Clip, pixels: torch.Tensor) -> Callable[[], object]:
    of = replace(_setting(clip.dim), vision=clip).to(clip.device)
    return _training_of(of, {"name": "lora", "params": {"rank": RANK, "alpha": ALPHA, "targets": ["mlp"]}}, pixels)


def _plain(clip: Clip, pixels: torch.Tensor) -> Callable[[], object]:
    """The same layers, rank, batches and optimiser. The tower is a copy, because PEFT changes it."""
    from peft import LoraConfig, get_peft_model  # noqa: PLC0415

    config = LoraConfig(r=RANK, lora_alpha=ALPHA, target_modules=["c_fc", "c_proj"])
    model = get_peft_model(copy.deepcopy(clip.image_tower()), config)
    texts = _setting(clip.dim).texts.to(clip.device)
    x, y = pixels.to(clip.device), (torch.arange(len(pixels)) % CLASSES).to(clip.device)

    def train() -> None:
        optimiser = torch.optim.AdamW((p for p in model.parameters() if p.requires_grad), lr=1e-3)
        for images, labels in zip(torch.split(x, BATCH), torch.split(y, BATCH), strict=True):
            logits = 100 * torch.nn.functional.normalize(model(images), dim=1) @ texts.T
            torch.nn.functional.cross_entropy(logits, labels).backward()  # type: ignore[no-untyped-call]
            optimiser.step()
            optimiser.zero_grad()

    return train


def section(found: LoraTraining) -> str:
    """The part of the full report."""
    rows = [
        [name, f"{BATCH / median(seconds):.1f}", ", ".join(f"{s:.2f}" for s in seconds)]
        for name, seconds in found.by_product().items()
    ]
    return f"""### LoRA inside the image tower

{MODEL} with random weights, rank {RANK} in the layers of the MLPs, batches of {BATCH} images whose pixels are ready, in
fp32 on one {found.runs[0].device.upper()}{" thread" if found.runs[0].device == "cpu" else ""}. The peer is a plain
PyTorch loop with PEFT's LoRA on the same tower. Both run in turn in one process, and on a CPU its own time counts.
Both apply the factors to the input of a layer, and compute no gradient of a whole matrix.

{table(["loop", "images per second", "s per batch, each repetition"], rows)}
{place(found.where)}
"""


if __name__ == "__main__":
    main()
