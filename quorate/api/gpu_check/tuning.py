"""What decides the speed of `lora` on a card: its kernel of attention, and how long it waits for images."""

import time
from contextlib import nullcontext
from dataclasses import dataclass, replace
from pathlib import Path
from typing import cast

import torch
from PIL import Image
from torch.nn import functional

from quorate.api.gpu_check.trials import Side, clients_of, lora_choice
from quorate.compute.tensors import generator
from quorate.data.encoding.augmentation import Augmentation
from quorate.data.encoding.lazy_images import LazyImages
from quorate.data.encoding.tensor_cache import TensorCache
from quorate.learning.adapters._image_tower import TowerModel
from quorate.learning.method import Examples
from quorate.learning.methods.lora import LARGEST_BATCH, SMALLEST_BATCH
from quorate.schemas.base import Choice

TOLERANCE = 0.2
"""How far the gradients of the two kernels may be apart in bf16, as a share of their length.

With SigLIP, those of a CPU's two kernels are 0.04 apart.
"""

COUNTS, ENOUGH_S = (8, 64, 512), 0.5
"""The waiting is measured on more and more images, until a task takes this long."""


@dataclass(frozen=True)
class Kernel:
    """gradient: of a batch. repeats: whether a second pass gave the same bits."""

    gradient: torch.Tensor
    repeats: bool
    images_per_s: float


def can_fuse(gpu: Side) -> bool:
    """Whether the experiment's `lora` uses the fused kernels here."""
    return bool(lora_choice(gpu).params.get("fast_attention")) and _model_and_batch(gpu)[0].can_fuse_attention


def try_kernel(gpu: Side, *, is_fused: bool) -> Kernel:
    """Pass one batch through the tower and back, twice. The second pass is timed."""
    (model, batch), gradients = _model_and_batch(gpu), []
    trained = [parameter for parameter in model.parameters() if parameter.requires_grad]
    with model.fast_attention() if is_fused else nullcontext():
        for _ in range(2):
            began = time.perf_counter()
            parts = torch.autograd.grad(functional.cross_entropy(model(batch.x), batch.y), trained)
            gradients.append(torch.cat([part.flatten() for part in parts]).cpu())
    return Kernel(gradients[0], torch.equal(*gradients), len(batch) / (time.perf_counter() - began))


def waiting_share(gpu: Side, folder: Path) -> float:
    """Return the share of a task's time in which no batch is ready, with cached pixels and all augmentations."""
    Image.linear_gradient("L").save(file := folder / "image.png")
    cache, augmentation = TensorCache(folder), Augmentation(("crop", "flip", "turn"), generator(0))
    own = lora_choice(gpu)
    for count in COUNTS:
        choice = Choice(name=own.name, params={"batch": min(LARGEST_BATCH, count // 2), **own.params})
        method, (client,) = clients_of(choice, gpu, 1)
        images = LazyImages([file] * count, gpu.backbone, decoded=cache, augmentation=augmentation)
        train = Examples(cast(torch.Tensor, images), torch.arange(count) % 2).to(gpu.device)
        began = time.perf_counter()
        method.train(replace(client, train=train))
        if (seconds := time.perf_counter() - began) > ENOUGH_S:
            break
    return images.used.waited_s / seconds


def _model_and_batch(gpu: Side) -> tuple[TowerModel, Examples]:
    method, (client,) = clients_of(lora_choice(gpu), gpu, SMALLEST_BATCH)
    return cast(TowerModel, method.restore(client.setting, client.group, client.incoming)), client.train
