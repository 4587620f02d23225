"""The two solvers that `clipped_logistic` had in formats up to 11. Their heads still predict."""

from collections.abc import Collection
from typing import Any

from quorate.schemas.migrations.messages import without

EARLIER_SOLVER = "an earlier solver of clipped_logistic"

_MARKS = ("solver.centring", "solver.parts")
"""A tensor of each of them. No other method has these."""


def params(values: Any) -> Any:
    """Return the method's `Params` without the key that chose between them. The experiment keeps it, for its hash."""
    return without(values, "adaptive")


def deleted_behaviour(tensors: Collection[str]) -> str:
    """Return what the next version of a model with these tensors needs, if we no longer have it; else empty."""
    return EARLIER_SOLVER if any(name in tensors for name in _MARKS) else ""
