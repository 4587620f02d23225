"""Tries a small computation with each library that towers and methods need on a GPU, and compares it with the CPU."""

from collections.abc import Callable, Iterator

import torch
from torch.nn import functional
from torch.nn.attention import SDPBackend, sdpa_kernel

from quorate.compute.gpu_errors import first_line, lacks_memory

Trial = Callable[[torch.Tensor], torch.Tensor]
"""Takes a tensor (2, 4, 64, 64)."""

TOLERANCE = 0.1
"""Far above the rounding of bf16, because a false alarm would cost the user a healthy GPU."""


def first_failure(device: torch.device, *, has_bf16: bool) -> str:
    """What fails on a device; empty if nothing does. A lack of memory is no failure."""
    with torch.inference_mode(False), torch.enable_grad(), torch.autocast("cpu", enabled=False):
        x = torch.randn(2, 4, 64, 64, generator=torch.Generator().manual_seed(0), dtype=torch.float32, device="cpu")
        for name, trial, dtype in _trials(device, has_bf16=has_bf16):
            expected = trial(x)
            try:
                found = trial(x.to(device, dtype)).cpu()
            except (RuntimeError, OSError, ImportError) as e:
                return "" if lacks_memory(e) else f"{name} fails: {first_line(e)}"
            if not (found - expected).norm() <= TOLERANCE * expected.norm():  # also true for NaN
                return f"{name} gives wrong numbers"
    return ""


def _trials(device: torch.device, *, has_bf16: bool) -> Iterator[tuple[str, Trial, torch.dtype]]:
    for name, trial in ("a convolution", _convolution), ("attention", _attention), ("a linear layer", _linear):
        yield name, trial, torch.float32
        if has_bf16:
            yield f"{name} in bf16", trial, torch.bfloat16
    if device.type == "cuda":  # owners train on no other GPU
        yield "a gradient", _gradient, torch.float32
        yield "a linear system in float64", _linear_system, torch.float64


def _convolution(x: torch.Tensor) -> torch.Tensor:
    images = x[:, :3].contiguous()
    return functional.conv2d(images, images.reshape(32, 3, 16, 16), stride=16)


def _attention(x: torch.Tensor) -> torch.Tensor:
    return functional.scaled_dot_product_attention(x, x.flip(3), x)


def _linear(x: torch.Tensor) -> torch.Tensor:
    return functional.gelu(functional.linear(functional.layer_norm(x, (64,)), x[0, 0], x[0, 1, 0]))


def _gradient(x: torch.Tensor) -> torch.Tensor:
    x = x.clone().requires_grad_()
    with sdpa_kernel(SDPBackend.MATH):  # as in training
        loss = _convolution(_linear(_attention(x))).square().mean()
    return torch.autograd.grad(loss, x)[0]


def _linear_system(x: torch.Tensor) -> torch.Tensor:
    rows = x.flatten(0, 2)
    return torch.cholesky_solve(x[0, 0], torch.linalg.cholesky_ex(rows.T @ rows).L)
