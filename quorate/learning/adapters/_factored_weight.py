"""The weight W + B A of a layer, whose factors are applied to the layer's input where that is possible.

In training this saves the gradient of the whole matrix, which takes as long as the forward pass.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from types import MappingProxyType
from typing import Any

import torch
from torch.nn import functional


class FactoredWeight(torch.Tensor):
    """Stands for `weight + up @ down` in all operations of torch. up: (out, r), down: (r, in).

    The weight (out, in, h, w) of a convolution counts as a matrix (out, in h w).
    """

    weight: torch.Tensor
    up: torch.Tensor
    down: torch.Tensor

    @classmethod
    def of(cls, weight: torch.Tensor, up: torch.Tensor, down: torch.Tensor) -> "FactoredWeight":
        """Takes no memory for another matrix."""
        made = weight.as_subclass(cls)
        made.weight, made.up, made.down = weight, up, down
        return made

    @cached_property
    def whole(self) -> torch.Tensor:
        """The matrix itself, for all other operations."""
        return self.weight + (self.up @ self.down).reshape(self.weight.shape)

    @classmethod
    def __torch_function__(
        cls, func: Callable[..., Any], types: object, args: Sequence[Any] = (),
        kwargs: Mapping[str, Any] | None = MappingProxyType({}),
    ) -> Any:  # fmt: skip
        """See torch.overrides."""
        if func in _LAYERS and not kwargs and isinstance(args[1], cls):
            return _LAYERS[func](*args)
        if func in _FACTS:
            return func(args[0].weight)
        if func is torch.Tensor.chunk and kwargs == {"dim": 0}:  # open_clip's attention splits its three projections
            return _chunks(*args)
        return func(*map(_whole, args), **{name: _whole(value) for name, value in (kwargs or {}).items()})


def _whole(value: Any) -> Any:
    """An argument with whole matrices in the place of factored ones."""
    if type(value) in (list, tuple):
        return type(value)(map(_whole, value))
    return value.whole if isinstance(value, FactoredWeight) else value


def _linear(x: torch.Tensor, weight: FactoredWeight, bias: torch.Tensor | None = None) -> torch.Tensor:
    low = functional.linear(x, weight.down)
    return functional.linear(x, weight.weight, bias) + functional.linear(low, weight.up)


def _conv2d(x: torch.Tensor, weight: FactoredWeight, bias: torch.Tensor | None = None, *how: Any) -> torch.Tensor:
    """how: stride, padding and dilation; without groups."""
    down = weight.down.reshape(-1, *weight.weight.shape[1:])
    low = functional.conv2d(x, down, None, *how)
    return functional.conv2d(x, weight.weight, bias, *how) + functional.conv2d(low, weight.up[:, :, None, None])


def _chunks(weight: FactoredWeight, count: int) -> tuple[FactoredWeight, ...]:
    parts = zip(weight.weight.chunk(count), weight.up.chunk(count), strict=True)
    return tuple(FactoredWeight.of(rows, up, weight.down) for rows, up in parts)


_FACTS = {getattr(torch.Tensor, name).__get__ for name in ("dtype", "device", "shape")}
"""What is the same for the matrix without its change."""

_LAYERS: dict[Callable[..., Any], Callable[..., torch.Tensor]] = {
    functional.linear: _linear, functional.conv2d: _conv2d,
}  # fmt: skip
