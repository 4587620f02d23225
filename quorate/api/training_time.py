"""Estimates how long this machine needs for the method `lora`, and how many cores keep a card supplied with images."""

import time
from collections import deque
from collections.abc import Sequence
from math import ceil
from pathlib import Path
from types import SimpleNamespace
from typing import cast, get_args

import torch

from quorate.api.findings import Findings
from quorate.api.gpu_check.trials import Side, updates
from quorate.compute.tensors import generator
from quorate.data.encoding import tensor_cache
from quorate.data.encoding.augmentation import Augmentation
from quorate.data.encoding.lazy_images import LazyImages
from quorate.data.encoding.prefetch import MAX_DECODERS, decoder_count
from quorate.data.splitting.owners import Owners
from quorate.infra.terminal.formatting import counted, duration
from quorate.learning.methods.lora import SMALLEST_BATCH
from quorate.models._base import Backbone
from quorate.orchestrator.experiment.plan import Plan
from quorate.pixels.image_transform import MARGIN, ImageTransform
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Augment

ELSEWHERE = "workers need GPUs: per image and round, a CPU takes 0.5 s with ViT-B/32, and 1.3 s with SigLIP"
NO_TURNS = "in our trials, lora beat logistic only with `augment: [crop, flip, turn]`: set it if it suits your images"

FAST_CARD = 1000.0
"""Images per second that a card such as an A100 should train. It stands in if this machine has none."""
SAMPLES = 16
USUAL_INPUT = ImageTransform(224, True, "bicubic", (0.5,) * 3, (0.5,) * 3, min_side=MARGIN * 224)
"""SigLIP's, with reduced decoding. A site does not know the backbones of its runs."""


def check_training_time(plan: Plan, owners: Owners, paths: Sequence[Path], findings: Findings) -> None:
    """Time a task on made-up images, after one that loads the weights."""
    device, images = plan.backbone.device, sum(len(owner.parts.train) for owner in owners.clients.values())
    side, count = Side(plan.experiment, plan.backbone, device), SMALLEST_BATCH * (1 if device.type == "cpu" else 16)
    updates(plan.experiment.method, side, 1)()
    task = updates(plan.experiment.method, side, count)
    began = time.monotonic()
    task()
    rate = count / (time.monotonic() - began)
    asked = min(1, plan.experiment.rounds.in_flight / len(owners.clients))
    core_s = _seconds_to_prepare(plan.backbone, plan.experiment.augment, paths)
    round_s, rounds = asked * images * max(1 / rate, core_s / decoder_count()), plan.versions - 1
    total = f"about {duration(rounds * round_s)} on this machine"
    findings.add_fact(f"training takes {total}: {counted(rounds, 'round')} of {duration(round_s)}", is_main=True)
    if device.type == "cpu" and plan.backbone.is_slow:
        findings.warnings.append(f"without a GPU, method lora takes {total} (use a GPU, or method logistic)")
    if core_s:
        findings.add_fact(_cores_needed(core_s, rate if device.type == "cuda" else None), is_main=True)


def check_cores_of_site(paths: Sequence[Path], findings: Findings) -> None:
    """Name the cores that `lora` would need with the usual backbones, if the images exceed the cache."""
    usual = cast(Backbone, SimpleNamespace(transform=USUAL_INPUT))
    if _cached_share(USUAL_INPUT, len(paths)) < 1 and (core_s := _seconds_to_prepare(usual, get_args(Augment), paths)):
        findings.add_fact(f"with method lora, {_cores_needed(core_s)}", is_main=True)


def _cores_needed(core_s: float, rate: float | None = None) -> str:
    """rate: the images per second of this machine's card, if it has one."""
    card = f"{'this card' if rate else 'a card'}, at {rate or FAST_CARD:,.0f} per second,"
    cores = 1 + ceil((rate or FAST_CARD) * core_s)  # one of them drives the card
    fact = f"a core prepares about {1 / core_s:,.0f} of these images per second, so {card} needs {cores} cores"
    if cores > 1 + MAX_DECODERS:
        fact += f"; a worker decodes on at most {MAX_DECODERS} cores, so store smaller images"
    return fact


def _cached_share(transform: ImageTransform | None, images: int) -> float:
    """A backbone with its own preprocessing has no cache."""
    return min(1, tensor_cache.MAX_BYTES / max(1, images * 3 * transform.size**2)) if transform else 0


def _seconds_to_prepare(backbone: Backbone, augment: Sequence[Augment], paths: Sequence[Path]) -> float:
    """A core's mean time for an image after the first epoch; 0 if a file cannot be read, which another check reports.

    It includes decoding the images for which the cache has no room.
    """
    cached = _cached_share(backbone.transform, len(paths))
    sample = paths[:: ceil(len(paths) / SAMPLES)] if cached < 1 else paths[:1]
    augmentation = Augmentation(augment, generator(0))
    images = LazyImages(sample, backbone, decoded=tensor_cache.TensorCache(None), augmentation=augmentation)
    try:
        first, later = cpu_seconds(images, len(sample)), cpu_seconds(images, 4 * SAMPLES)
    except DataError:
        return 0.0
    return (1 - cached) * first + cached * later


def cpu_seconds(images: LazyImages, count: int) -> float:
    """Prepare so many of the images, and return the CPU time for each."""
    began = time.process_time()
    deque(images.batches(torch.split(torch.arange(count) % len(images), SMALLEST_BATCH)), maxlen=0)
    return (time.process_time() - began) / count
