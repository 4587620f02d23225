"""The discount s(lag) of late updates: four functions of staleness, which an experiment selects by name.

`engine.effects.aggregation` applies it when a round has closed.
"""

from typing import Annotated, Any, Literal

from pydantic import BeforeValidator, Field

from quorate.schemas.base import Frozen
from quorate.schemas.validation_errors import shorten, suggestion


class NoParams(Frozen):
    """No parameters."""


class PolynomialParams(Frozen):
    """a: the exponent."""

    a: float = Field(default=0.5, gt=0, le=10)


class HingeParams(Frozen):
    """b: the largest lag without a discount. a: the slope beyond it."""

    a: float = Field(default=10.0, gt=0, le=1e6)
    b: float = Field(default=4.0, ge=0, le=1e6)


class Constant(Frozen):
    """1 for every lag."""

    name: Literal["constant"] = "constant"
    params: NoParams = NoParams()

    def of(self, lag: int) -> float:
        """s(lag) = 1."""
        return 1.0


class Sqrt(Frozen):
    """1/sqrt(1 + lag) (FedBuff, arXiv 2106.06639)."""

    name: Literal["sqrt"] = "sqrt"
    params: NoParams = NoParams()

    def of(self, lag: int) -> float:
        """s(lag) = 1/sqrt(1 + lag)."""
        return float((1.0 + lag) ** -0.5)


class Polynomial(Frozen):
    """(1 + lag)^-a (FedAsync, arXiv 1903.03934)."""

    name: Literal["polynomial"]
    params: PolynomialParams = PolynomialParams()

    def of(self, lag: int) -> float:
        """s(lag) = (1 + lag)^-a."""
        return float((1.0 + lag) ** -self.params.a)


class Hinge(Frozen):
    """1 up to lag b, then 1/(a (lag - b) + 1) (FedAsync, arXiv 1903.03934)."""

    name: Literal["hinge"]
    params: HingeParams = HingeParams()

    def of(self, lag: int) -> float:
        """s(lag) = 1 if lag <= b else 1/(a (lag - b) + 1)."""
        return 1.0 / (self.params.a * max(0.0, lag - self.params.b) + 1.0)


NAMES = ("constant", "sqrt", "polynomial", "hinge")


def _accept_name(value: Any) -> Any:
    """Accept a name without params. Refuse unknown names with a better message than pydantic's."""
    choice = {"name": value} if isinstance(value, str) else value
    name = choice.get("name") if isinstance(choice, dict) else None
    if isinstance(name, str) and name not in NAMES:
        raise ValueError(f"no staleness {shorten(name)!r} ({suggestion(name, NAMES)})")
    return choice


Staleness = Annotated[
    Annotated[Constant | Sqrt | Polynomial | Hinge, Field(discriminator="name")], BeforeValidator(_accept_name)
]
"""`sqrt`, `constant`, `{name: polynomial, params: {a: 0.5}}` or `{name: hinge, params: {a: 10, b: 4}}`.

Every function is 1 for lag 0, never increases, and stays above 0.
"""
