"""Chooses the device for the frozen towers, and tests whether it works.

Only this module asks which devices the machine has. `python -m quorate.compute.device` prints `cuda_gpus()`, for
processes that must not load torch.
"""

import ctypes
import json
import os
import re
import threading
import warnings
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from functools import cache

import structlog
import torch
from torch.nn.attention import SDPBackend, sdpa_kernel

from quorate.compute import self_test
from quorate.compute.gpu_errors import first_line, gpu_failure, lacks_memory, may_lack_memory
from quorate.infra import activity
from quorate.infra.settings import forces_cpu, needs_gpu, read, unusable_gpu
from quorate.schemas.advice import Command, Flag, advise

CPU = torch.device("cpu")

DRIVERS = {"12": 525, "13": 580}
"""The oldest NVIDIA driver for each major version of CUDA (NVIDIA: "Minor Version Compatibility")."""

OLDER = "`make install TORCH_BUILD=cuda12` (for an image, see docs/compose.md)"
"""How to get the torch for drivers and cards that CUDA 13 does not support."""

REPAIR = "remove other copies of CUDA and cuDNN from LD_LIBRARY_PATH, or install torch again"

PROBE_S = 60.0
"""How long the search for GPUs waits for a self-test. One card that hangs must not hide the others."""

log = structlog.get_logger()


@dataclass(frozen=True)
class DeviceProblem:
    """Why a device is not used. broken: a restart or a repair may help. Otherwise the installed software fails."""

    why: str
    broken: bool = True


_GIVEN_UP: list[DeviceProblem] = []


def best() -> torch.device:
    """The first visible CUDA GPU (see CUDA_VISIBLE_DEVICES), or else Apple's GPU, or else the CPU."""
    if torch.cuda.is_available():
        return torch.device("cuda")
    return torch.device("mps" if torch.backends.mps.is_available() else "cpu")


@cache
def tested() -> tuple[torch.device, DeviceProblem | None]:
    """The device that this process uses: the best one, or the CPU with the reason why not the best one.

    With QUORATE_DEVICE=cpu it is the CPU, and no GPU is touched. With `cuda`, any other device raises SettingsError.
    """
    if forces_cpu():
        return CPU, None
    if _GIVEN_UP:
        return CPU, _GIVEN_UP[0]
    device = best()
    if device.type != "cpu":
        problem = test(device)
    else:
        count, why = cuda_gpus()
        problem = DeviceProblem(why, broken=False) if why and (count or _needs_cuda_build()) else None
    if needs_gpu() and (problem or device.type != "cuda"):
        raise unusable_gpu(problem.why if problem else cuda_gpus()[1])
    return (CPU, problem) if problem else (device, None)


def give_up(error: BaseException) -> bool:
    """If the GPU has caused the error, let `tested` choose the CPU until `try_again`. Returns whether it has.

    A process that needs its GPU keeps it.
    """
    why = gpu_failure(error)
    if not why or needs_gpu() or tested()[0] == CPU:
        return False
    log.error(
        "the GPU has failed, so this process goes on with the CPU",
        hint=advise("run `{}`", Command("check", Flag("gpu"))),
    )
    _GIVEN_UP.append(DeviceProblem(f"it has failed: {why}"))
    tested.cache_clear()
    return True


def is_given_up() -> bool:
    """Whether `give_up` is in force."""
    return bool(_GIVEN_UP)


def try_again() -> None:
    """Undo `give_up` for a new run, because the earlier one may only have been too large for a healthy GPU."""
    if _GIVEN_UP:
        _GIVEN_UP.clear()
        tested.cache_clear()


def test(device: torch.device) -> DeviceProblem | None:
    """What is wrong with a device or with its libraries. Running out of memory is not a defect."""
    factor = torch.arange(64 * 64).reshape(64, 64) % 7  # small integers, which are exact in every precision
    try:
        product = (factor.float().to(device) @ factor.float().to(device)).cpu()
    except RuntimeError as e:
        return None if lacks_memory(e) else _explained(e)
    if not torch.equal(product.long(), factor @ factor):
        return DeviceProblem("it fails a test: a product is wrong")
    failure = self_test.first_failure(device, has_bf16=has_fast_bf16(device))
    return DeviceProblem(f"{failure}; {REPAIR}", broken=False) if failure else None


def retest() -> DeviceProblem | None:
    """What is now wrong with the GPU that this process uses; None if it is fine, or if none is used."""
    is_used = torch.cuda.is_initialized() and tested()[0].type == "cuda"  # type: ignore[no-untyped-call]
    return test(torch.device("cuda")) if is_used else None


def name(device: torch.device) -> str:
    """What a run records of a device: `cpu`, or the kind and the name of the card."""
    return f"cuda: {torch.cuda.get_device_name(device)}" if device.type == "cuda" else device.type


def memory(device: torch.device) -> int:
    """Bytes of memory of a CUDA GPU; 0 for other devices, which share theirs with the rest of the machine."""
    return int(torch.cuda.get_device_properties(device).total_memory) if device.type == "cuda" else 0


def within_memory(module: Callable[[torch.Tensor], torch.Tensor], x: torch.Tensor) -> torch.Tensor:
    """`module(x)`, in smaller batches if a GPU lacks the memory. Raises OutOfMemoryError if one row is too much."""
    try:
        found = module(x)
    except RuntimeError as e:
        if len(x) < 2 or not may_lack_memory(e):
            raise
    else:
        activity.advance()
        return found
    return torch.cat([within_memory(module, half) for half in x.chunk(2)])  # here the failed attempt is freed


def use_exact_arithmetic() -> None:
    """Make this process compute without TF32, which keeps ten bits, and always with the same kernels."""
    torch.set_float32_matmul_precision("highest")
    torch.backends.cudnn.enabled = True
    torch.backends.cudnn.allow_tf32 = False
    torch.backends.cudnn.benchmark = False
    torch.backends.cudnn.deterministic = True


def repeatable_attention(device: torch.device) -> AbstractContextManager[None]:
    """In this context, the gradients of attention on a GPU have the same bits each time.

    Faster kernels add up gradients in any order, and PyTorch's setting for that (`use_deterministic_algorithms`) also
    refuses operations of some towers.
    """
    return sdpa_kernel(SDPBackend.MATH) if device.type == "cuda" else nullcontext()


def has_fast_bf16(device: torch.device) -> bool:
    """Whether a device has instructions for products in bf16: AVX-512 BF16, AMX, or compute capability 8.0 (Ampere)."""
    if device.type == "cuda":
        return torch.cuda.get_device_capability(device) >= (8, 0)
    features: dict[str, object] = getattr(torch.cpu, "get_capabilities", dict)()  # an older torch does not tell
    return device == CPU and any(features.get(name) for name in ("avx512_bf16", "amx_bf16"))


def bf16(device: torch.device) -> AbstractContextManager[None]:
    """In this context, a GPU that supports bf16 computes in it (compute capability 8.0, Ampere, and newer)."""
    supported = device.type == "cuda" and has_fast_bf16(device)
    return torch.autocast(device.type, torch.bfloat16) if supported else nullcontext()


def cuda_gpus() -> tuple[int, str]:
    """How many CUDA GPUs this process sees, and why torch cannot use any of them; empty if it can."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # the error of `init` says more
        count, usable = torch.cuda.device_count(), torch.cuda.is_available()
    if usable:
        return count, ""
    try:
        torch.cuda.init()  # type: ignore[no-untyped-call]
    except (RuntimeError, AssertionError) as e:
        return count, _without_cuda(str(e))
    return count, ""


def _needs_cuda_build() -> bool:
    """Whether NVIDIA's driver is here for this process, but torch is a build that cannot count its GPUs."""
    if torch.version.cuda or os.environ.get("CUDA_VISIBLE_DEVICES") in ("", "-1"):
        return False
    try:
        ctypes.CDLL("libcuda.so.1")
    except OSError:
        return False
    return True


def _without_cuda(message: str) -> str:
    if "compiled" in message:
        return f"this torch was built without CUDA; run `make install-cuda`, or for an older GPU or driver {OLDER}"
    if "driver" in message and "too old" in message:
        oldest = DRIVERS.get(_cuda_release())
        return "the driver is too old" + (f" ({oldest} or newer is needed)" if oldest else "") + _cure_if_too_old()
    return message.partition("\n")[0]


def _explained(error: RuntimeError) -> DeviceProblem:
    message = first_line(error)
    if "no kernel image" not in message:
        return DeviceProblem(f"it fails a test: {message}")
    major, minor = torch.cuda.get_device_capability()
    oldest = min((a for a in torch.cuda.get_arch_list() if re.fullmatch(r"sm_\d+", a)), key=lambda a: int(a[3:]))
    if 10 * major + minor > int(oldest[3:]):
        why = f"this torch does not know the card (sm_{major}{minor}); update the driver, and run `make install-cuda`"
    else:
        why = f"the card is too old (sm_{major}{minor}; {oldest} or newer is needed){_cure_if_too_old()}"
    return DeviceProblem(why, broken=False)


def _cuda_release() -> str:
    return str(torch.version.cuda).partition(".")[0]


def _cure_if_too_old() -> str:
    return f"; try {OLDER}" if _cuda_release() == "13" else ""


def _print_gpus() -> None:
    """A cuDNN that lacks a part aborts its process. If it ends this one, the worker says why, and uses the CPU."""
    count, why = cuda_gpus()
    if count and not why:
        own = torch.device("cuda", (read().worker_gpu or 0) % count)
        probe = threading.Thread(target=test, args=(own,), daemon=True)
        probe.start()
        probe.join(PROBE_S)
    print(json.dumps((count, why)), flush=True)
    os._exit(0)  # a normal exit would wait for a card that hangs


if __name__ == "__main__":
    _print_gpus()
