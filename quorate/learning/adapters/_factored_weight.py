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
        if func is functional.multi_head_attention_forward and _is_plain(*args, **(kwargs or {})):
            return _attention(*args), None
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


def _is_plain(query: torch.Tensor, key: torch.Tensor, value: torch.Tensor, *args: Any, **options: Any) -> bool:
    """Whether this is attention of a batch to itself, without masks, dropout and the like. See torch for the rest."""
    *_, bias_k, _, add_zeros, dropout, _, _ = args
    unusual = [name for name, value in options.items() if value is not None and value is not False]
    return (
        query is key is value and query.dim() == 3 and bias_k is None and not add_zeros and not dropout
        and set(unusual) <= {"training", "average_attn_weights"}
    )  # fmt: skip


def _attention(x: torch.Tensor, *args: Any) -> torch.Tensor:
    """x: (L, B, D). The result has the same shape."""
    _, _, _, heads, in_weight, in_bias, *_, out_weight, out_bias = args
    length, count, _ = x.shape
    parts = functional.linear(x, in_weight, in_bias).chunk(3, dim=2)
    query, key, value = (t.reshape(length, count, heads, -1).permute(1, 2, 0, 3) for t in parts)
    found = functional.scaled_dot_product_attention(query, key, value)
    return functional.linear(found.permute(2, 0, 1, 3).reshape(x.shape), out_weight, out_bias)


_FACTS = {getattr(torch.Tensor, name).__get__ for name in ("dtype", "device", "shape")}
"""What is the same for the matrix without its change."""

_LAYERS: dict[Callable[..., Any], Callable[..., torch.Tensor]] = {
    functional.linear: _linear, functional.conv2d: _conv2d,
}  # fmt: skip
