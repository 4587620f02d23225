"""Runs rows through a tower so that the bits of each depend neither on the others nor on the number of threads."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from threading import Lock

import structlog
import torch

from quorate.compute.gpu_errors import may_lack_memory, require_finite
from quorate.compute.lasting_threads import run_all
from quorate.compute.standard_settings import exact_arithmetic, without_autocast
from quorate.infra import activity
from quorate.models._any_batch import AnyBatch
from quorate.pixels.image_transform import ImageTransform
from quorate.schemas.base import set_to

_THREAD_SETTING = Lock()
"""Held while the process's number of torch threads is changed."""

PARALLEL = {"cuda": 2, "mps": 1}
"""Batches in progress on a GPU: the CPU prepares and queues one while the GPU works on another. They share the default
stream, so the GPU copies and computes in turn. On the CPU as many as torch has threads."""

BATCH, BATCH_OF = 32, {"cuda": 64}
"""Images or texts in a batch, by device. The size is fixed and the last batch padded, because torch chooses kernels by
shape, and they round differently. With 64 a GPU is 10 % faster in fp32 and 30 % in bf16 than with 32 (ViT-B/32, H100),
and two batches of ViT-L/14 at 336 pixels fit into 8 GB."""

_ONE_BY_ONE = ContextVar("one by one", default=False)

Rows = list[torch.Tensor]

log = structlog.get_logger()


@dataclass
class Room:
    """The rows that a GPU has memory for in one tower, one batch at a time; 0 as long as it has never run out.

    The tower keeps this size, so the bits of a row again do not depend on the others. A smaller batch rounds
    differently, as another machine does. Both share the cache, in which the first feature of an image stays.
    """

    rows: int = 0


def one_by_one() -> AbstractContextManager[None]:
    """For images that somebody waits for. A CPU computes the same bits as always.

    A GPU computes each row by itself, without padding. The bits of a row still do not depend on the others, but they
    may differ from those in a batch. Do not cache them. The difference should be larger in bf16, but has not been
    measured on a real GPU.
    """
    return set_to(_ONE_BY_ONE, True)


def is_alone(batch: torch.Tensor) -> bool:
    """Whether this is a single image in `one_by_one`, which would leave all threads but one idle."""
    return len(batch) == 1 and _ONE_BY_ONE.get() and torch.get_num_threads() > 1


def batch_size(device: torch.device, cpu_batch: int) -> int:
    """The rows in a batch on a device."""
    return cpu_batch if device.type == "cpu" else BATCH_OF.get(device.type, BATCH)


def encode(
    tower: Callable[[torch.Tensor], torch.Tensor], batch: torch.Tensor, device: torch.device, dim: int,
    cpu_batch: int = BATCH, *, up_to: int = 0, room: Room | None = None, transform: ImageTransform | None = None,
) -> torch.Tensor:  # fmt: skip
    """The output of a tower for N rows, float32 (N, dim) on CPU. The rows are computed in batches of a fixed size.

    Each batch runs on one thread, because dividing it among threads would change its bits. The process's torch threads
    compute different batches instead. up_to: for a tower that allows AnyBatch, the most rows in a batch.
    room: remembers for later calls that a GPU had to halve the size. Raises the GPU's error if one row is too much.
    transform: scales images that come as bytes, on the device. They are a quarter of the size of floats.
    """
    if not len(batch):
        return torch.zeros(0, dim)
    is_gpu = device.type != "cpu"
    room = Room(1) if is_gpu and _ONE_BY_ONE.get() else room or Room()

    def run(rows: torch.Tensor, size: int) -> torch.Tensor:
        rows = rows if up_to else _padded(rows, size)
        with torch.no_grad(), AnyBatch(len(rows), size) if len(rows) != size else nullcontext():
            rows = _on(device, rows)
            found = tower(_scaled(rows, transform) if transform and rows.dtype == torch.uint8 else rows).float().cpu()
        activity.advance()  # the copy to the CPU has waited for the GPU
        return found

    def attempt(size: int, parallel: int) -> Rows:
        length = up_to if up_to and parallel == 1 else size  # two threads must not be in an AnyBatch at the same time
        jobs = [partial(run, rows, size) for rows in torch.split(batch, length)]
        return _run_all(jobs, parallel, is_last_try=parallel == 1 and (size == 1 or not is_gpu))

    with deterministic() as threads:
        first = (room.rows, 1) if room.rows else (batch_size(device, cpu_batch), PARALLEL.get(device.type, threads))
        size, parallel = first
        while not (found := attempt(size, parallel)):
            size, parallel = size if parallel > 1 else size // 2, 1
        if is_gpu and (size, parallel) != first:
            room.rows = size
            log.warning("the GPU is short of memory, so it encodes fewer at a time", batch=size)
    features = torch.cat(found)[: len(batch)]
    if is_gpu:
        require_finite(features, batch)
    return features


def _run_all(jobs: list[partial[torch.Tensor]], parallel: int, *, is_last_try: bool) -> Rows:
    """The results of all batches; none if the device may lack the memory, and another try follows."""
    try:
        return run_all(jobs, "tower", parallel)
    except RuntimeError as e:
        if is_last_try or not may_lack_memory(e):
            raise
    torch.cuda.empty_cache()  # only here has the error let go of its tensors
    return []


def _on(device: torch.device, rows: torch.Tensor) -> torch.Tensor:
    # A copy from pinned memory is only queued, so this thread can queue the tower's kernels right behind it.
    if (rows.device.type, device.type) == ("cpu", "cuda"):
        return rows.pin_memory().to(device, non_blocking=True)
    return rows.to(device)


def _scaled(pixels: torch.Tensor, transform: ImageTransform) -> torch.Tensor:
    """`transform.scaled` for a batch on any device, with the same bits."""
    # CUDA would multiply by the reciprocal of a plain 255, which rounds differently.
    numbers = (torch.tensor(values, dtype=torch.float32) for values in ((255,), transform.mean, transform.std))
    most, mean, std = (_on(pixels.device, values)[:, None, None] for values in numbers)
    return pixels.float().div_(most).sub_(mean).div_(std)


def _padded(rows: torch.Tensor, size: int) -> torch.Tensor:
    missing = rows.new_zeros(size - len(rows), *rows.shape[1:])
    return torch.cat([rows, missing]) if len(missing) else rows


@contextmanager
def deterministic() -> Iterator[int]:
    """Keep other batches out, and compute with one thread, exact kernels and no autocast. Yields the old count."""
    with _THREAD_SETTING, exact_arithmetic, without_autocast():
        threads = torch.get_num_threads()
        torch.set_num_threads(1)
        try:
            yield threads
        finally:
            torch.set_num_threads(threads)
