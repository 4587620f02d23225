"""Runs rows through a tower so that the bits of each depend neither on the others nor on the number of threads."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from contextvars import ContextVar
from functools import partial
from threading import Lock

import torch

from quorate.compute.lasting_threads import run_all
from quorate.compute.standard_settings import exact_arithmetic
from quorate.models._any_batch import AnyBatch

_THREAD_SETTING = Lock()
"""Held while the process's number of torch threads is changed."""

PARALLEL = {"cuda": 2, "mps": 1}
"""Batches in progress on a GPU: one is computed while another is copied. On the CPU as many as torch has threads."""

BATCH, BATCH_OF = 32, {"cuda": 64}
"""Images or texts in a batch, by device. The size is fixed and the last batch padded, because torch chooses kernels by
shape, and they round differently. With 64 a GPU is 10 % faster in fp32 and 30 % in bf16 than with 32 (ViT-B/32, H100),
and two batches of ViT-L/14 at 336 pixels fit into 8 GB."""

_ONE_BY_ONE = ContextVar("one by one", default=False)

Rows = list[torch.Tensor]


@contextmanager
def one_by_one() -> Iterator[None]:
    """In this context a GPU computes each row by itself, without padding. A CPU computes as always.

    The bits of a row still do not depend on the others, but they may differ from those in a batch. Do not cache them.
    """
    token = _ONE_BY_ONE.set(True)
    try:
        yield
    finally:
        _ONE_BY_ONE.reset(token)


def batch_size(device: torch.device, cpu_batch: int) -> int:
    """The rows in a batch on a device."""
    return cpu_batch if device.type == "cpu" else BATCH_OF.get(device.type, BATCH)


def encode(
    tower: Callable[[torch.Tensor], torch.Tensor],
    batch: torch.Tensor,
    device: torch.device,
    dim: int,
    cpu_batch: int = BATCH,
    *,
    up_to: int = 0,
) -> torch.Tensor:
    """The output of a tower for N rows, float32 (N, dim) on CPU. The rows are computed in batches of a fixed size.

    Each batch runs on one thread, because dividing it among threads would change its bits. The process's torch threads
    compute different batches instead. up_to: for a tower that allows AnyBatch, the most rows in a batch.
    """
    size = 1 if _ONE_BY_ONE.get() and device.type != "cpu" else batch_size(device, cpu_batch)

    def run(rows: torch.Tensor) -> torch.Tensor:
        rows = rows if up_to else _padded(rows, size)
        with torch.no_grad(), AnyBatch(len(rows), size) if len(rows) != size else nullcontext():
            return tower(_on(device, rows)).float().cpu()

    with deterministic() as threads:
        parallel = PARALLEL.get(device.type, threads)
        length = up_to if up_to and parallel == 1 else size  # two threads must not be in an AnyBatch at the same time
        batches = list(torch.split(batch, length)) if len(batch) else []
        found = _run_all(run, batches, parallel) or _run_all(run, batches, 1)
    return torch.cat(found)[: len(batch)] if found else torch.zeros(0, dim)


def _run_all(run: Callable[[torch.Tensor], torch.Tensor], batches: Rows, parallel: int) -> Rows:
    """The results of all batches; none if the device's memory is too small for so many in parallel. Raises for one."""
    try:
        return run_all([partial(run, rows) for rows in batches], "tower", parallel)
    except torch.OutOfMemoryError:
        if parallel == 1:
            raise
    torch.cuda.empty_cache()
    return []


def _on(device: torch.device, rows: torch.Tensor) -> torch.Tensor:
    # A GPU can copy a batch from pinned memory while it computes the one before.
    if (rows.device.type, device.type) == ("cpu", "cuda"):
        return rows.pin_memory().to(device, non_blocking=True)
    return rows.to(device)


def _padded(rows: torch.Tensor, size: int) -> torch.Tensor:
    missing = rows.new_zeros(size - len(rows), *rows.shape[1:])
    return torch.cat([rows, missing]) if len(missing) else rows


@contextmanager
def deterministic() -> Iterator[int]:
    """Keep other batches out, and compute with one torch thread and exact kernels. Yields the old count."""
    with _THREAD_SETTING, exact_arithmetic:
        threads = torch.get_num_threads()
        torch.set_num_threads(1)
        try:
            yield threads
        finally:
            torch.set_num_threads(threads)
