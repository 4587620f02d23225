"""The base of the facts of all events, which are in `events` and `waiting`."""

from quorate.schemas.base import Frozen


class Facts(Frozen, extra="ignore"):
    """What an event says besides its time, version and client."""
