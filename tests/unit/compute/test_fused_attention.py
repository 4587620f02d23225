"""Fused attention requires deterministic algorithms, but only in its own kernels. The CPU's kernel stands in."""

import pytest
import torch
from torch.nn import functional
from torch.utils._python_dispatch import TorchDispatchMode

from quorate.api.gpu_check.trials import clients_of, side_on
from quorate.compute.fused_attention import fused_attention
from quorate.learning.adapters import _image_tower
from quorate.plugin import Choice
from tests.support import toys
from tests.support.simulated_gpu import CUDA, simulated_gpu


class Recording(TorchDispatchMode):
    """strict: the operations that ran with deterministic algorithms required. fails: part of one that raises."""

    def __init__(self, fails=None):
        super().__init__()
        self.strict, self.lax, self.fails = set(), set(), fails

    def __torch_dispatch__(self, function, types, args=(), kwargs=None):
        (self.strict if torch.get_deterministic_debug_mode() == 2 else self.lax).add(str(function))
        if self.fails and self.fails in str(function):
            raise torch.OutOfMemoryError
        return function(*args, **(kwargs or {}))


def two_blocks():
    x = torch.randn(2, 2, 5, 8, requires_grad=True)
    for _ in range(2):
        x = x + functional.scaled_dot_product_attention(x, x, x).tanh()
    return x.sum()


def test_only_the_gradient_of_attention_requires_deterministic_algorithms():
    with fused_attention() as run, Recording() as seen:
        run(two_blocks).backward()
    (kernel,) = (name for name in seen.strict | seen.lax if "attention" in name and "backward" in name)
    assert kernel in seen.strict - seen.lax and "aten.tanh_backward.default" in seen.lax - seen.strict


def test_a_kernel_that_fails_does_not_leave_the_setting_on():
    with fused_attention() as run:
        for _ in range(2):  # as after a lack of memory
            with Recording(fails="attention_for_cpu_backward") as seen, pytest.raises(torch.OutOfMemoryError):
                run(two_blocks).backward()
            assert "aten.tanh.default" not in seen.strict and torch.are_deterministic_algorithms_enabled()
    assert not torch.are_deterministic_algorithms_enabled()


@pytest.mark.parametrize(
    ("has_bf16", "params", "is_fused"),
    [
        (True, {"fast_attention": True}, True),
        (True, {"fast_attention": True, "precision": "fp32"}, False),
        (True, {}, False),
        (False, {"fast_attention": True}, False),
    ],
)
def test_lora_fuses_attention_only_in_bf16_and_never_with_cudnn(has_bf16, params, is_fused, monkeypatch):
    allowed, cuda = set(), torch.backends.cuda

    def note(name, result):
        if name == "conv2d":
            allowed.add((cuda.flash_sdp_enabled(), cuda.mem_efficient_sdp_enabled(), cuda.cudnn_sdp_enabled()))
        return result

    monkeypatch.setattr(_image_tower, "has_fast_bf16", lambda _: has_bf16)
    with simulated_gpu() as gpu:
        side = side_on(CUDA, toys.experiment(model={"backbone": {"name": "tiny"}}))
        method, (client,) = clients_of(Choice(name="lora", params=params), side, 2)
        gpu.defect = note
        method.train(client)
    assert allowed == {(is_fused, is_fused, False)}
