"""The command line on a machine with simulated GPUs, which these variables describe.

CARDS: their numbers, with commas. BROKEN: the one that fails its test, or `cudnn` for all.
HANG: while this file exists, a card hangs as soon as it trains. PATIENCE: seconds for which it may do so.
"""

import ctypes
import os
import time
from pathlib import Path
from threading import Event, Thread
from typing import Any

import torch

from quorate.cli import app
from quorate.compute import device
from quorate.infra import activity
from quorate.workers import celery_worker
from quorate.workers.execution import gpu_watch, worker
from quorate.workers.execution.heartbeat import MIN_WORK_S
from tests.support.simulated_gpu import SimulatedGpu, simulated_gpu

COMPUTE = SimulatedGpu.__torch_function__
HUNG = Event()


def spin() -> None:
    """Wait as CUDA does: use the processor, release the GIL, and handle no signal. A whole core would starve others."""
    Thread(target=compute_a_little, daemon=True).start()
    libc, lock = ctypes.CDLL(None), ctypes.create_string_buffer(64)
    libc.pthread_mutex_init(lock, None)
    libc.pthread_mutex_lock(lock)
    libc.pthread_mutex_lock(lock)


def compute_a_little() -> None:
    """Enough for a worker to take it for progress, if it looks only at processor time."""
    while True:
        until = time.thread_time() + 2 * MIN_WORK_S
        while time.thread_time() < until:
            pass
        time.sleep(0.4)


def compute_or_hang(gpu: SimulatedGpu, *call: Any, **named: Any) -> Any:
    found, busy, order = COMPUTE(gpu, *call, **named), activity.current(), Path(os.environ["HANG"])
    is_due = HUNG.is_set() or (busy and busy.work == "training" and order.exists())
    if is_due and torch.is_tensor(found) and COMPUTE(gpu, torch.Tensor.device.__get__, (), (found,)).type == "cuda":
        HUNG.set()
        order.with_suffix(".begun").touch()
        spin()
    return found


class ImpatientWatch(gpu_watch.GpuWatch):
    def look(self) -> None:
        if HUNG.is_set():  # before that, a busy machine could look like a hang
            self.limit_s = float(os.environ["PATIENCE"])
        super().look()


def tested() -> tuple[torch.device, device.DeviceProblem | None]:
    if os.environ.get("CUDA_VISIBLE_DEVICES", "") == os.environ.get("BROKEN"):
        return device.CPU, device.DeviceProblem("it fails a test")
    if os.environ.get("BROKEN") == "cudnn":
        return device.CPU, device.DeviceProblem("it fails a convolution", broken=False)
    return torch.device("cuda"), None


if __name__ == "__main__":
    celery_worker.visible_gpus = lambda: tuple(os.environ.get("CARDS", "0").split(","))
    gpu_watch.QUIET_S = gpu_watch.LEAST_S = 1.0
    if "PATIENCE" in os.environ:
        worker.GpuWatch = ImpatientWatch
    if "HANG" in os.environ:
        SimulatedGpu.__torch_function__ = compute_or_hang
    with simulated_gpu():
        device.tested = tested
        app.main()
