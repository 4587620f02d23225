"""Sums over images to which no unit adds more than an L2 norm of 1, for addends of several tensors.

An image's addend to a tensor is the outer product of two vectors, as the gradient of a linear layer is. Its norm
follows from theirs, so the product itself is never computed for a single image.
"""

from collections.abc import Callable, Iterator

import torch

from quorate.compute.tensors import Tensors

Factors = dict[str, tuple[torch.Tensor, torch.Tensor]]
"""For each tensor, the two vectors of each of B images: (B, rows) and (B, columns)."""


def unit_sums(factors_of: Callable[[torch.Tensor], Factors], units: torch.Tensor, most: int) -> Tensors:
    """Return the sum over all units, as float64 (rows, columns) for each tensor.

    Each image is clipped, and then the sum of each unit. An image with a number that is not finite adds nothing,
    because an error would reveal it. factors_of: gets the indices of up to `most` images. units: of each image, (N,).
    """
    total = _products(_bounded(factors_of(units.new_zeros(0))))
    for pack in _packs(units, most):
        if len(pack) <= most:
            _add(total, _of_small_units(_bounded(factors_of(pack)), units[pack]))
            continue
        own = {name: torch.zeros_like(t) for name, t in total.items()}
        for part in torch.split(pack, most):
            _add(own, _products(_bounded(factors_of(part))))
        length = torch.stack([t.norm() for t in own.values()]).norm()
        _add(total, {name: t / length.clamp(min=1) for name, t in own.items()})
    return total


def squared_norms(factors: Factors) -> torch.Tensor:
    """Return that of each image's whole addend, (B,)."""
    return torch.stack([left.square().sum(1) * right.square().sum(1) for left, right in factors.values()]).sum(0)


def _packs(units: torch.Tensor, most: int) -> Iterator[torch.Tensor]:
    """The indices of whole units: up to `most` images, or else a single unit."""
    order = units.argsort(stable=True)
    start = 0
    end = 0
    for size in torch.unique(units, return_counts=True)[1].tolist():
        if end > start and end + size - start > most:
            yield order[start:end]
            start = end
        end += size
    if end > start:
        yield order[start:end]


def _bounded(factors: Factors) -> Factors:
    """Each image with a norm of at most 1. Larger ones could cancel in a unit, so that rounding would hide its norm."""
    factors = {name: (left.double(), right.double()) for name, (left, right) in factors.items()}
    norms = squared_norms(factors).sqrt()[:, None]
    is_finite = norms.isfinite()
    divisors = norms.clamp(min=1)
    return {
        name: ((left / divisors).where(is_finite, 0), right.where(is_finite, 0))
        for name, (left, right) in factors.items()
    }


def _of_small_units(factors: Factors, units: torch.Tensor) -> Tensors:
    """A unit's squared norm is the sum of the inner products of its images."""
    is_same = (units[:, None] == units).double()
    if is_same.sum() == len(units):
        return _products(factors)
    inner = torch.stack([(left @ left.T) * (right @ right.T) for left, right in factors.values()]).sum(dim=0)
    divisors = (is_same @ (inner * is_same).sum(dim=1, keepdim=True)).clamp(min=1).sqrt()
    return _products({name: (left / divisors, right) for name, (left, right) in factors.items()})


def _products(factors: Factors) -> Tensors:
    return {name: left.T @ right for name, (left, right) in factors.items()}


def _add(total: Tensors, more: Tensors) -> None:
    for name, t in more.items():
        total[name] += t
