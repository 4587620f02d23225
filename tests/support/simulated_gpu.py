"""A CUDA GPU for machines without one: the CPU computes, and what a GPU would refuse is an error.

A mark on a tensor's storage says that it is on the GPU. Only calls from Python are seen, so kernels, their rounding,
bf16 and the memory inside a call need a card (tests/integration/test_on_a_gpu.py).
"""

import weakref
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import cache
from math import inf
from threading import RLock
from types import SimpleNamespace
from typing import Any

import pytest
import torch
from torch.overrides import TorchFunctionMode

from quorate.compute import device

CUDA = torch.device("cuda", 0)
SELF_TEST = device.tested.__wrapped__
ACROSS_DEVICES = {"copy_", "__set__", "_has_compatible_shallow_copy_type", "_parse_to", "__deepcopy__"}
UNORDERED = {"index_add", "index_reduce", "scatter_add", "scatter_reduce", "put", "cumsum", "histc", "bincount"}
"""On CUDA these add floats in any order (see `torch.use_deterministic_algorithms`)."""
UNORDERED_GRADIENT = {"index_select", "repeat_interleave", "interpolate", "adaptive_avg_pool2d", "grid_sample"}

Defect = Callable[[str, Any], Any]
"""Gets the name and the result of each call on the GPU. It raises, or returns the result that the GPU gives."""


def healthy(_: str, result: Any) -> Any:
    return result


def failing(call: str, error: Exception, *, above: int = 0) -> Defect:
    """This call raises, if its result has more rows than `above`."""

    def defect(name: str, result: Any) -> Any:
        if name == call and len(result) > above:
            raise type(error)(*error.args)
        return result

    return defect


class Memory:
    """Counts the bytes of the tensors that are on the GPU. More than `size` do not fit."""

    def __init__(self, size: float = inf) -> None:
        self.size, self.used, self.peak, self._lock = size, 0, 0, RLock()

    def take(self, storage: torch.UntypedStorage) -> None:
        if self.used + storage.nbytes() > self.size:
            raise torch.OutOfMemoryError("CUDA out of memory.")
        self._add(storage.nbytes())
        weakref.finalize(storage, self._add, -storage.nbytes())

    def reset_peak(self, _: object) -> None:
        self.peak = self.used

    def _add(self, count: int) -> None:
        with self._lock:
            self.used += count
            self.peak = max(self.peak, self.used)


class SimulatedGpu(TorchFunctionMode):
    """refused: all errors so far, because the code under test may catch them."""

    memory = Memory()

    def __init__(self, defect: Defect = healthy) -> None:
        super().__init__()
        self.defect = defect
        self.refused: list[str] = []

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        name, kwargs = func.__name__, dict(kwargs or {})
        if name == "__get__":
            return _attribute(func, args[0])
        if name == "pin_memory" and _is_there(args[0]):
            raise RuntimeError("only dense CPU tensors can be pinned")
        if name in ("to", "cpu", "pin_memory"):
            return _moved(args[0], *(args[1:] if name == "to" else ["cpu"]), **kwargs)
        if name == "__deepcopy__" and _is_there(args[0]):
            return _marked(func(*args))
        if name in ACROSS_DEVICES:
            return func(*args, **kwargs)
        tensors = list(_tensors([args, list(kwargs.values())]))
        there = any(map(_is_there, tensors))
        if kwargs.get("device") is not None and (there := torch.device(kwargs["device"]).type == "cuda"):
            kwargs["device"], tensors = "cpu", []
        if there and (why := _refusal(name, tensors, kwargs)):
            self.refused.append(f"{name}: {why}")
            raise RuntimeError(self.refused[-1])
        found = func(*args, **kwargs)
        return _marked(self.defect(name, found)) if there else found


@contextmanager
def simulated_gpu(defect: Defect = healthy, memory: float = inf) -> Iterator[SimulatedGpu]:
    """In the block this process has a GPU without bf16. memory: its bytes."""
    gpu, submit = SimulatedGpu(defect), ThreadPoolExecutor.submit

    def with_gpu(work: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        with gpu:  # a mode of torch holds for one thread only
            return work(*args, **kwargs)

    with pytest.MonkeyPatch.context() as patch, gpu:
        patch.setattr(device, "best", lambda: torch.device("cuda"))
        patch.setattr(device, "forces_cpu", lambda: False)
        patch.setattr(device, "_GIVEN_UP", [])
        patch.setattr(device, "tested", cache(SELF_TEST))
        patch.setattr(torch.cuda, "mem_get_info", lambda _: (2**33, 2**33))
        patch.setattr(SimulatedGpu, "memory", Memory(memory))
        patch.setattr(torch.cuda, "synchronize", lambda _: None)
        patch.setattr(torch.cuda, "reset_peak_memory_stats", gpu.memory.reset_peak)
        patch.setattr(torch.cuda, "max_memory_allocated", lambda _: gpu.memory.peak)
        patch.setattr(torch.cuda, "get_device_name", lambda _: "simulated")
        patch.setattr(torch.cuda, "get_device_capability", lambda _: (7, 5))
        patch.setattr(torch.cuda, "get_device_properties", lambda _: SimpleNamespace(total_memory=2**33))
        patch.setattr(ThreadPoolExecutor, "submit", lambda pool, *a, **k: submit(pool, with_gpu, *a, **k))
        yield gpu


def _refusal(name: str, tensors: list[torch.Tensor], kwargs: dict[str, Any]) -> str:
    """What is wrong with a call that involves the GPU. Indices and single numbers may come from the CPU."""
    if name in ("numpy", "__array__") and not kwargs.get("force"):
        return "numpy needs a tensor of the CPU"
    if kwargs.get("generator") is not None:
        return "the generator is of the CPU"
    if name in ("__getitem__", "__setitem__"):
        return "" if _is_there(tensors[0]) else "tensors are on two devices"
    takes_numbers = name not in ("stack", "cat") and not name.startswith("_fused")
    in_place = name.endswith("_") and not name.endswith("__")
    for i, t in enumerate(tensors):
        if not _is_there(t) and (t.dim() or not takes_numbers or (in_place and i == 0)):
            return "tensors are on two devices"
    return _unordered(name, tensors)


def _unordered(name: str, tensors: list[torch.Tensor]) -> str:
    if name.rstrip("_") in UNORDERED and any((2 * t % 1).any() for t in tensors):  # halves add up exactly
        return "the sum has no fixed order"
    if name in UNORDERED_GRADIENT and torch.is_grad_enabled() and tensors[0].requires_grad:
        return "the sum of the gradient has no fixed order"
    return ""


def _attribute(getter: Any, t: torch.Tensor) -> Any:
    name = getattr(getter.__self__, "__name__", "")
    if name not in ("device", "grad") or not _is_there(t):
        return getter(t)
    return CUDA if name == "device" else _marked(getter(t))


def _moved(t: torch.Tensor, *args: Any, copy: bool = False, **kwargs: Any) -> torch.Tensor:
    target, dtype, *_ = torch._C._nn._parse_to(*args, **kwargs)
    if args and isinstance(args[0], torch.Tensor) and _is_there(args[0]):
        target = CUDA
    there = _is_there(t) if target is None else target.type == "cuda"
    found = t.to(device="cpu" if there else target, dtype=dtype, copy=copy or there != _is_there(t))
    return _marked(found) if there else found


def _tensors(value: Any) -> Iterator[torch.Tensor]:
    if isinstance(value, torch.Tensor):
        yield value
    elif isinstance(value, list | tuple):
        for item in value:
            yield from _tensors(item)


def _storage(t: torch.Tensor) -> Any:
    with torch._C.DisableTorchFunction():
        while torch._C._functorch.is_batchedtensor(t):
            t = torch._C._functorch.get_unwrapped(t)
        return t.untyped_storage()


def _is_there(t: torch.Tensor) -> bool:
    return hasattr(_storage(t), "on_gpu")


def _marked(value: Any) -> Any:
    for t in _tensors(value):
        if not _is_there(t):
            SimulatedGpu.memory.take(_storage(t))
            _storage(t).on_gpu = True
    return value
