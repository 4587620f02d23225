"""torch's fused attention on a GPU, with gradients that have the same bits each time.

By torch's notes on reproducibility, the backward pass of these kernels adds in any order, unless deterministic
algorithms are required. That setting also refuses operations of some towers and losses. So it is on only while a kernel
of attention computes its gradient. cuDNN's attention has no deterministic form, and is not used.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import torch
from torch.autograd.graph import Node
from torch.nn.attention import SDPBackend, sdpa_kernel

KERNELS = [SDPBackend.FLASH_ATTENTION, SDPBackend.EFFICIENT_ATTENTION, SDPBackend.MATH]
"""torch takes the first that suits the card and the shapes."""

Runner = Callable[[Callable[[], torch.Tensor]], torch.Tensor]
"""Runs a forward pass, and returns its result."""


@contextmanager
def fused_attention() -> Iterator[Runner]:
    """Yield a function that runs a forward pass with the fused kernels. Its backward pass belongs in the block too."""
    before = torch.get_deterministic_debug_mode()

    def restore(*_: object) -> None:
        torch.set_deterministic_debug_mode(before)

    def run(forward: Callable[[], torch.Tensor]) -> torch.Tensor:
        restore()  # a kernel that ran out of memory has left the setting on
        with sdpa_kernel(KERNELS):
            result = forward()
        for node in _attention_nodes(result):
            node.register_prehook(lambda _: torch.set_deterministic_debug_mode("error"))
            node.register_hook(restore)
        return result

    try:
        yield run
    finally:
        restore()


def _attention_nodes(result: torch.Tensor) -> list[Node]:
    """The fused kernels among the steps of the backward pass."""
    found, waiting = set[Node](), [result.grad_fn]
    while waiting:
        if (node := waiting.pop()) is not None and node not in found:
            found.add(node)
            waiting += (earlier for earlier, _ in node.next_functions)
    return [node for node in found if node.name().startswith("ScaledDotProduct")]
