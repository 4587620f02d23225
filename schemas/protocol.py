"""The number of the protocol. Parties work together only if they have the same one, whatever their releases are.

Raise it with any change that another party would refuse or misread. Three things must stay readable for every number,
so that both sides can say whom to upgrade: the `Address` of a task, the `TaskFailure` that answers it, and the key
`wire` wherever a party names its protocol. The form of stored records is a separate matter (see `migrations`).
"""

from pydantic import BaseModel, Field

from quorate.schemas.errors import ProtocolMismatch

WIRE = 3

UNNAMED = 1
"""The protocol of a party that names none."""


class Speaker(BaseModel, frozen=True):
    """Reads the protocol from a message of any party, and ignores the rest."""

    wire: int = Field(default=UNNAMED, ge=0, le=10**6)


def mismatch(own: str, other: str, wire: int) -> ProtocolMismatch:
    """Return the error for another party, which speaks the protocol `wire`. own: what this party is called."""
    message = f"{other} speaks protocol {wire}, but {own} speaks protocol {WIRE}"
    return ProtocolMismatch(message, hint=f"upgrade {other if wire < WIRE else own}")


def require_same(own: str, other: str, wire: int) -> None:
    """Raise that error, unless the other party speaks our protocol."""
    if wire != WIRE:
        raise mismatch(own, other, wire)
