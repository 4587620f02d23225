"""Recognises the errors of a GPU and its libraries. Most are a plain RuntimeError, so only their words tell."""

import re
import traceback

import torch

CLASSES = (torch.OutOfMemoryError, getattr(torch, "AcceleratorError", torch.OutOfMemoryError))  # new in torch 2.8

NO_KERNEL = re.compile(r"unable to find (an engine|a valid cuDNN algorithm)|no (valid )?execution plans", re.IGNORECASE)
"""cuDNN says this if it is broken, and also if no kernel gets the memory that it needs."""

NO_MEMORY = re.compile(r"out of memory|_ALLOC(ATION)?_FAILED|^Invalid buffer size: [\d.]+ Gi?B")

VAGUE = re.compile(r"_STATUS_(NOT_INITIALIZED|INTERNAL_ERROR|EXECUTION_FAILED|NOT_SUPPORTED)|\bNVML_SUCCESS\b")
"""A library may say no more than this on a full card, and torch on a full MIG slice."""

FAILURE = re.compile(
    r"\b(CUDA|HIP|MPS|NVML|(?i:cudnn|cublas|cufft|cusolver|cusparse|nvrtc|triton|hipblas|rocblas|miopen))\b.{0,40}?"
    r"\b(?i:error|failed|failure|out of memory|version incompatibility|version mismatch)\b"
    r"|\b(cuda|hip)Error[A-Z]|\bmiopenStatus[A-Z]|\b[A-Z]+_STATUS_[A-Z]|\bCUDNN_BACKEND_|\bNVML_SUCCESS\b"
    r"|\bno kernel image\b|\bNo available kernel\b|\bNo CUDA GPUs\b|\bcutlass[FB]: no kernel"
    r"|\bFlashAttention\b.*\bGPUs\b|\bExpected is_sm\d|\bcuda runtime error\b|\bINTERNAL ASSERT FAILED at \S*/cuda/"
    r"|\bimplemented for the MPS device\b|^Invalid buffer size: [\d.]+ Gi?B"
)
"""It does not match "tensors on cuda:0 and cpu", which is a mistake in a program."""

LIBRARY = re.compile(r"\blib(cuda|cudnn|cublas|cusolver|cusparse|nvrtc|nvJitLink|torch_cuda)[\w-]*\.so\b")
"""torch loads some libraries only when it first needs them."""


class NotFinite(RuntimeError):
    """A GPU has turned finite numbers into NaN or infinity."""


def require_finite(found: torch.Tensor, given: torch.Tensor) -> None:
    """Check what a GPU has computed with a frozen backbone, before it is cached in float16. Raises NotFinite.

    If the weights or an image are at fault, the CPU finds that out when it takes over.
    """
    if not found.half().isfinite().all() and given.isfinite().all():
        raise NotFinite("the backbone's output on the GPU is not finite")


def is_gpu_error(error: BaseException) -> bool:
    """Whether a GPU, its driver or its libraries have failed, or its memory is used up."""
    if isinstance(error, (*CLASSES, NotFinite)) or _comes_from_triton(error):
        return True
    message = first_line(error)
    if isinstance(error, RuntimeError) and (FAILURE.search(message) or NO_KERNEL.search(message)):
        return True
    return isinstance(error, RuntimeError | OSError | ImportError) and bool(LIBRARY.search(message))


def gpu_failure(error: BaseException | None) -> str:
    """The message of the GPU's error that led to this one; empty if there is none."""
    while error is not None and not is_gpu_error(error):
        error = error.__cause__ or error.__context__
    return "" if error is None else first_line(error)


def lacks_memory(error: BaseException) -> bool:
    """Whether torch, the driver or a library could not get memory on a GPU."""
    return isinstance(error, torch.OutOfMemoryError) or (is_gpu_error(error) and bool(NO_MEMORY.search(str(error))))


def may_lack_memory(error: BaseException) -> bool:
    """Whether a smaller batch is worth a try."""
    return lacks_memory(error) or any(words.search(first_line(error)) for words in (NO_KERNEL, VAGUE))


def first_line(error: BaseException) -> str:
    """The message without torch's advice on debugging."""
    return str(error).strip().partition("\n")[0] or type(error).__name__


def _comes_from_triton(error: BaseException) -> bool:
    """Triton builds some of torch's kernels with this machine's C compiler, which can fail in any way."""
    modules = (str(frame.f_globals.get("__name__")) for frame, _ in traceback.walk_tb(error.__traceback__))
    return any(module.partition(".")[0] == "triton" for module in modules)
