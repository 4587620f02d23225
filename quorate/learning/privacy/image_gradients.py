"""The gradient of each single image, for any model on cached features.

`torch.func.vmap` shows the model one image at a time, so no layer or loss can couple two of them. A matrix that only
enters one linear layer has the gradient (that of the layer's output) x (its input), which `unit_sums` takes as two
vectors (Goodfellow, arXiv 1510.01799). Every other parameter gets a copy for each image.
"""

import copy
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import torch
from torch import nn
from torch.func import functional_call, vmap
from torch.nn import functional
from torch.overrides import TorchFunctionMode

from quorate.compute.tensors import Tensors
from quorate.learning.privacy.unit_sums import Factors

MOST_IMAGES, MOST_NUMBERS = 128, 2**22
"""Of one pass: its images, and the numbers in all their copies of parameters."""

ImageLoss = Callable[[torch.Tensor, torch.Tensor], torch.Tensor]
"""The logits (1, K) and the target (1, ...) of one image -> scalar."""


class _Tap(TorchFunctionMode):
    """Records the inputs of the linear layers that have these matrices, and adds an offset to their outputs."""

    def __init__(self, matrices: Mapping[str, torch.Tensor], offsets: Tensors) -> None:
        super().__init__()
        self.names, self.offsets = {id(matrix): name for name, matrix in matrices.items()}, offsets
        self.inputs = defaultdict[str, list[torch.Tensor]](list)

    def __torch_function__(
        self, func: Callable[..., Any], types: object, args: Sequence[Any] = (), kwargs: dict[str, Any] | None = None
    ) -> Any:
        name = self.names.get(id(args[1])) if func is functional.linear and len(args) > 1 else None
        if name is None:
            return func(*args, **(kwargs or {}))
        self.inputs[name].append(args[0])
        return func(args[0], args[1].detach(), *args[2:], **(kwargs or {})) + self.offsets.get(name, 0.0)


class ImageGradients:
    """The gradients of a model at the current values of its parameters.

    It works on a copy, so nothing that the model remembers of an image can reach a penalty or an update.
    parameters: those that train. images: how many a pass takes. logits: their number. blank: a feature of zeros (1, D).
    """

    def __init__(self, module: nn.Module, blank: torch.Tensor) -> None:
        self.parameters = {name: p for name, p in module.named_parameters() if p.requires_grad}
        self._module = copy.deepcopy(module).eval()
        self._matrices, self.logits = _plain_matrices(self._module, blank)
        copied = sum(p.numel() for name, p in self.parameters.items() if name not in self._matrices)
        self.images = max(1, min(MOST_IMAGES, MOST_NUMBERS // max(1, copied)))

    @torch.enable_grad()
    def of(self, x: torch.Tensor, y: torch.Tensor, loss: ImageLoss) -> Factors:
        """Return the gradients of up to `images` examples.

        All passes have one size. Otherwise an image could change how the others are rounded, which a hostile model
        could enlarge.
        """
        count = len(x)
        x, y = (torch.cat([t, t.new_zeros(self.images - count, *t.shape[1:])]) for t in (x, y))
        leaves = {name: self._leaf(name) for name in self.parameters}
        losses, inputs = vmap(lambda *example: self._loss(loss, *example))(leaves, x, y)
        gradients = torch.autograd.grad(losses.sum(), list(leaves.values()), materialize_grads=True)
        ones = x.new_ones(self.images, 1)
        return {
            name: (gradient.reshape(self.images, -1)[:count], inputs.get(name, ones).detach()[:count])
            for name, gradient in zip(leaves, gradients, strict=True)
        }

    def _leaf(self, name: str) -> torch.Tensor:
        """For each image: the offset of a plain matrix's layer, or else the parameter."""
        parameter = self.parameters[name].detach()
        own = parameter.new_zeros(len(parameter)) if name in self._matrices else parameter
        return own.expand(self.images, *own.shape).requires_grad_()

    def _loss(self, loss: ImageLoss, leaves: Tensors, x: torch.Tensor, y: torch.Tensor) -> tuple[torch.Tensor, Tensors]:
        matrices = {name: self.parameters[name].detach() for name in self._matrices}
        with _Tap(matrices, leaves) as tap:
            logits = functional_call(self._module, leaves | matrices, (x[None],))
        return loss(logits, y[None]), {name: inputs[0].flatten() for name, inputs in tap.inputs.items()}


@torch.enable_grad()
def _plain_matrices(module: nn.Module, blank: torch.Tensor) -> tuple[set[str], int]:
    """The names of the matrices whose only use is one linear layer on one row, and the number of logits."""
    matrices = {name: p for name, p in module.named_parameters() if p.requires_grad and p.dim() == 2}
    with _Tap(matrices, {}) as tap:
        logits = module(blank)
    module.zero_grad()
    (logits.sum() + logits.new_zeros((), requires_grad=True)).backward()
    once = (name for name, inputs in tap.inputs.items() if [t.numel() for t in inputs] == [matrices[name].shape[1]])
    return {name for name in once if matrices[name].grad is None}, logits.shape[1]
