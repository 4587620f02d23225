"""Gives the rows of any batch the bits that they have in one of the fixed size, without computing batches of that size.

Matrix products and convolutions choose their kernels by shape, and those round differently. Most shapes turn out to
round alike. So each shape is compared once with the fixed one, and is padded or divided only if the bits differ.
"""

from collections.abc import Mapping, Sequence
from typing import Any, cast

import torch
from torch.utils._python_dispatch import TorchDispatchMode

_aten = torch.ops.aten

BATCHED_ARGUMENT: dict[object, int] = {_aten.mm: 0, _aten.addmm: 1, _aten.convolution: 0}
"""For each such operation, the argument whose first dimension grows with the batch."""

OTHER_TOWERS = ("timm_model_name", "hf_model_name", "attentional_pool", "embed_cls")
"""Keys in the config of a tower that may have further such operations."""

_ROUNDS_ALIKE: dict[str, bool] = {}
"""By the description of a call."""


def is_known(config: Mapping[str, Any]) -> bool:
    """Whether the tower with this config is one of open_clip's own transformers or ResNets."""
    return not any(config.get(key) for key in OTHER_TOWERS)


class AnyBatch(TorchDispatchMode):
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
        x, call = args[batched], repr([func, self._count, self._size, *map(_description, args)])
        rows = len(x) * self._size // self._count

        def compute(part: torch.Tensor) -> torch.Tensor:
            return cast(torch.Tensor, func(*(part if arg is x else arg for arg in args), **options))

        def in_fixed_size(part: torch.Tensor) -> torch.Tensor:
            return compute(_padded_like(part, rows))[: len(part)]

        is_alike = _ROUNDS_ALIKE.get(call)
        result = x if is_alike is False else compute(x)
        if is_alike is None:
            is_alike = _ROUNDS_ALIKE[call] = _shows_same_rounding(in_fixed_size(x[-rows:]), result[-rows:])
        if not is_alike:
            result = torch.cat([in_fixed_size(part) for part in x.split(rows)])
        return result


def _padded_like(x: torch.Tensor, rows: int) -> torch.Tensor:
    """Keeps the order of the dimensions in memory, by which kernels are chosen too."""
    order = sorted(range(x.dim()), key=x.stride, reverse=True)
    full = torch.empty_permuted((rows, *x.shape[1:]), order, dtype=x.dtype).zero_()
    full[: len(x)] = x
    return full


def _description(argument: Any) -> object:
    return (argument.shape, argument.stride(), argument.dtype) if isinstance(argument, torch.Tensor) else argument


def _shows_same_rounding(one: torch.Tensor, other: torch.Tensor) -> bool:
    """Equal results show nothing in half precision, or if their rows are constant, like those for zeros."""
    return one.dtype == torch.float32 and bool(one.diff().any()) and torch.equal(one, other)
