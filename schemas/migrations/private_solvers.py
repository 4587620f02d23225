"""The earlier solvers of `clipped_logistic`. Two of formats up to 11 are gone, but their heads still predict."""

from collections.abc import Collection, Mapping
from typing import Any

from quorate.schemas.migrations.messages import without

EARLIER_SOLVER = "an earlier solver of clipped_logistic"

_MARKS = ("solver.centring", "solver.parts")
"""A tensor of each of them. No other method has these."""

_OFF = ("solver.is_cautious", "solver.has_rare_class")
"""The tensors that a stored model may lack. With zeros in their place, its run goes on as it began."""


def model(tensors: Mapping[str, Any]) -> dict[str, Any]:
    """Return a stored model with all tensors of today's solver."""
    if "solver.done" not in tensors:
        return dict(tensors)
    return {name: 0 * tensors["solver.done"] for name in _OFF} | dict(tensors)


def params(values: Any) -> Any:
    """Return the method's `Params` without the key that chose between them. The experiment keeps it, for its hash."""
    return without(values, "adaptive")


def deleted_behaviour(tensors: Collection[str]) -> str:
    """Return what the next version of a model with these tensors needs, if we no longer have it; else empty."""
    return EARLIER_SOLVER if any(name in tensors for name in _MARKS) else ""
