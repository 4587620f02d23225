"""Gives Quorate the settings of torch that it needs inside another program, and restores that program's afterwards."""

import logging
import os
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import torch

from quorate.compute.device import CPU, use_exact_arithmetic
from quorate.infra.cores import thread_limit

PRECISION_SWITCHES = (
    ("generic", "all"),
    *((backend, operation) for backend in ("cuda", "mkldnn") for operation in ("all", "matmul", "conv", "rnn")),
)
"""The switches `fp32_precision` of torch 2.9 and newer. One that is unset shows the value of one before it."""

_IMPORTED_BY = os.getpid()


class _ProcessSettings:
    """The settings that all threads share. The first to enter changes them, and the last to leave restores them."""

    def __init__(self) -> None:
        self._lock, self._users, self._undo = threading.Lock(), 0, ExitStack()

    def __enter__(self) -> None:
        with self._lock:
            if not self._users:
                self._undo = _change_process()
            self._users += 1

    def __exit__(self, *_: object) -> None:
        with self._lock:
            self._users -= 1
            if not self._users:
                self._undo.close()


exact_arithmetic = _ProcessSettings()
"""In this context the process computes in float32 without TF32, and always with the same kernels."""


@contextmanager
def without_autocast() -> Iterator[None]:
    """In this context the thread computes in the types of its tensors, also if a caller has turned autocast on."""
    with ExitStack() as undo:
        for kind in filter(torch.is_autocast_enabled, ("cpu", "cuda", "mps")):
            undo.enter_context(torch.autocast(kind, enabled=False))
        yield


@contextmanager
def standard_settings() -> Iterator[None]:
    """`exact_arithmetic`, and in this thread gradients, no autocast, and new tensors on the CPU."""
    with exact_arithmetic, torch.inference_mode(False), torch.enable_grad(), without_autocast(), ExitStack() as undo:
        if torch.empty(0).device != CPU:
            undo.enter_context(torch.device("cpu"))
        is_fork = os.getpid() != _IMPORTED_BY  # after a fork, OpenMP waits forever for the threads of the parent
        if limit := 1 if is_fork else thread_limit():
            undo.callback(torch.set_num_threads, torch.get_num_threads())
            torch.set_num_threads(min(limit, torch.get_num_threads()))
        yield


def _change_process() -> ExitStack:
    """Change the settings. Closing the result restores them."""
    cudnn = torch.backends.cudnn
    with ExitStack() as undo:
        _unset_precision_switches(undo)
        undo.callback(torch.set_float32_matmul_precision, torch.get_float32_matmul_precision())
        undo.callback(setattr, cudnn, "allow_tf32", _cudnn_allows_tf32())
        for name in ("enabled", "benchmark", "deterministic"):
            undo.callback(setattr, cudnn, name, getattr(cudnn, name))
        undo.callback(torch.set_default_dtype, torch.get_default_dtype())
        torch.set_default_dtype(torch.float32)
        use_exact_arithmetic()
        if logging.lastResort and not logging.root.handlers:  # else open_clip's `logging.info` adds one for good
            logging.root.addHandler(logging.lastResort)
            undo.callback(logging.root.removeHandler, logging.lastResort)
        return undo.pop_all()


def _unset_precision_switches(undo: ExitStack) -> None:
    """Leave the precision to torch's older flags, which raise an error while a switch contradicts them.

    The public attributes do not reach every switch, so they serve only if torch has dropped its private functions.
    """
    backends: Any = torch.backends
    if not hasattr(backends, "fp32_precision"):
        return
    try:
        for switch in PRECISION_SWITCHES:
            undo.callback(torch._C._set_fp32_precision_setter, *switch, torch._C._get_fp32_precision_getter(*switch))
            torch._C._set_fp32_precision_setter(*switch, "none")
    except AttributeError:
        gpu, cpu = backends.cudnn, backends.mkldnn
        for part in (backends, gpu, backends.cuda.matmul, gpu.conv, gpu.rnn, cpu.matmul, cpu.conv, cpu.rnn):
            undo.callback(setattr, part, "fp32_precision", part.fp32_precision)
            part.fp32_precision = "none"


def _cudnn_allows_tf32() -> bool:
    try:
        return bool(torch.backends.cudnn.allow_tf32)
    except RuntimeError:  # it contradicts the unset switches
        return True
