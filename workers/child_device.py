"""The device of one of a worker's processes: tested at the start, watched during tasks, and released between them."""

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from functools import partial

import structlog
import torch

from quorate.compute import device as devices
from quorate.infra.queues.celery_pool import AFTER_TASK, BEFORE_TASKS, exit_child
from quorate.workers.execution.gpu_watch import GpuWatch
from quorate.workers.execution.heartbeat import INTERVAL_S, repeating
from quorate.workers.execution.idle_gpu import IdleGpu
from quorate.workers.execution.worker import Worker

TEST_S = 300.0
"""Seconds for which a GPU may finish nothing in its test. CUDA may be loading its kernels from a slow disk."""

log = structlog.get_logger()


class ChildDevice:
    """A device that has passed its test."""

    def __init__(self, device: torch.device) -> None:
        self.device = device
        self._idle = None if device == devices.CPU else IdleGpu(device, lambda: None)
        self._runs: set[str] = set()

    @contextmanager
    def used_by(self, worker: Worker, run: str) -> Iterator[None]:
        """The time of one task. A new run gets a GPU again that an earlier one has left for the CPU."""
        if self.device.type == "cuda":
            worker.on_hung_gpu = partial(_give_up, AFTER_TASK)
        if self._idle:
            self._idle.end()
        if run not in self._runs and devices.is_given_up():
            devices.try_again()
            worker.unload_backbones()
        self._runs.add(run)
        try:
            yield
        finally:
            if self._idle:
                self._idle = IdleGpu(self.device, worker.unload_backbones, worker.has_head_start)


def prepare(gpu: str | None, *, is_only_gpu: bool) -> ChildDevice | None:
    """Test the device of this process. None if the process cannot work. It ends here if the GPU hangs."""
    watch = GpuWatch(TEST_S, partial(_give_up, BEFORE_TASKS))
    with repeating(watch.look, INTERVAL_S) if gpu else nullcontext():
        device, problem = devices.tested()
    return ChildDevice(device) if may_use(gpu, device, problem, is_only_gpu=is_only_gpu) else None


def may_use(gpu: str | None, device: torch.device, problem: devices.DeviceProblem | None, *, is_only_gpu: bool) -> bool:
    """Log the device of this child; whether it can work. It is the CPU if torch does not support the only GPU."""
    if gpu is None:
        log.info("Apple's GPU, used" if device.type == "mps" else "no GPU is used: this process runs on the CPU")
        return True
    name = f"GPU {gpu}: {torch.cuda.get_device_name()}" if torch.cuda.is_available() else f"GPU {gpu}"
    if device.type != "cpu":
        log.info(f"{name}, used")
        return True
    reason = problem.why if problem else "torch does not find it"
    if problem is None or problem.broken:
        hint = "restart the machine or repair the GPU; CUDA_VISIBLE_DEVICES selects others, QUORATE_DEVICE=cpu none"
        log.error(f"{name}, not used: {reason} ({hint})")
        return False
    log.warning(f"{name}, not used: {reason}" + ("; this process runs on the CPU" if is_only_gpu else ""))
    return is_only_gpu


def _give_up(status: int, reason: str) -> None:
    hint = "restart the machine, or set QUORATE_DEVICE=cpu; for a GPU that is only slow, raise the run's deadlines"
    log.error("stopping this process, because its machine failed", error=reason, hint=hint)
    exit_child(status)
