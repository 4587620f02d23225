"""Gives the rows of a short batch the bits that they have in a full one, without computing a full one.

Matrix products and convolutions choose their kernels by shape, and those round differently. Most shapes turn out to
round alike. So each shape is compared once with its padded form, and is padded from then on only if the bits differ.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import torch
from torch import nn
from torch.utils._python_dispatch import TorchDispatchMode

from quorate.workers.models._module_copies import with_forward

_aten = torch.ops.aten

BATCHED_ARGUMENT: dict[object, int] = {
    _aten.mm: 0, _aten.addmm: 1, _aten.convolution: 0, _aten._native_multi_head_attention: 0,
}  # fmt: skip
"""For each such operation, the argument whose first dimension grows with the batch."""

OTHER_TOWERS = ("timm_model_name", "hf_model_name", "attentional_pool", "embed_cls")
"""Keys in the config of a tower that may have further such operations."""

_ROUNDS_ALIKE: dict[str, bool] = {}
"""By the description of a call."""


def is_known(config: Mapping[str, Any]) -> bool:
    """Whether the tower with this config is one of open_clip's own transformers or ResNets."""
    return not any(config.get(key) for key in OTHER_TOWERS)


def with_fixed_layout(model: nn.Module) -> nn.Module:
    """A copy whose attention uses the same operations for one row as for several, and never the slow ones."""
    return with_forward(model, nn.MultiheadAttention, _attend)


def _attend(layer: nn.MultiheadAttention, query: torch.Tensor, *others: Any, **options: Any) -> Any:
    if not layer.batch_first or any(other is not query for other in others):
        return layer.forward(query, *others, **options)
    x = query.transpose(0, 1).contiguous().transpose(0, 1)  # the layer puts the positions first
    return layer.forward(x, x, x, **options)


class ShortBatch(TorchDispatchMode):
    """In this context and this thread, a CPU computes a batch of `count` rows as it would one of `size`."""

    def __init__(self, count: int, size: int) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._count, self._size = count, size

    def __torch_dispatch__(
        self, func: Any, types: object, args: Sequence[Any] = (), kwargs: Mapping[str, Any] | None = None
    ) -> Any:
        options, batched = kwargs or {}, BATCHED_ARGUMENT.get(func.overloadpacket)
        if batched is None:
            return func(*args, **options)
        call = repr([func, self._count, self._size, *map(_description, args)])
        if _ROUNDS_ALIKE.get(call):
            return func(*args, **options)
        result = self._in_full_batch(lambda *all_: func(*all_, **options), args, args[batched])
        if call not in _ROUNDS_ALIKE:
            _ROUNDS_ALIKE[call] = _shows_same_rounding(result, func(*args, **options))
        return result

    def _in_full_batch(self, func: Callable[..., Any], args: Sequence[Any], x: torch.Tensor) -> Any:
        full = _padded_like(x, len(x) * self._size // self._count)
        result = func(*(full if arg is x else arg for arg in args))
        return (result[0][: len(x)], *result[1:]) if type(result) is tuple else result[: len(x)]


def _padded_like(x: torch.Tensor, rows: int) -> torch.Tensor:
    """Keeps the order of the dimensions in memory, by which kernels are chosen too."""
    order = sorted(range(x.dim()), key=x.stride, reverse=True)
    full = torch.empty_permuted((rows, *x.shape[1:]), order, dtype=x.dtype).zero_()
    full[: len(x)] = x
    return full


def _description(argument: Any) -> object:
    return (argument.shape, argument.stride(), argument.dtype) if isinstance(argument, torch.Tensor) else argument


def _shows_same_rounding(one: Any, other: Any) -> bool:
    """Equal results show nothing in half precision, or if their rows are constant, like those for zeros."""
    if type(one) is tuple:
        one, other = one[0], other[0]
    return one.dtype == torch.float32 and bool(one.diff().any()) and torch.equal(one, other)
