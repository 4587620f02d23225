"""Clients that never leave."""

from collections.abc import Iterator
from random import Random

from quorate.learning.orchestrator_plugins import Presence
from quorate.schemas.base import Frozen, Plugin


class Always(Plugin, Presence):
    """Every owner is there all the time."""

    class Params(Frozen):
        """No parameters."""

    def changes(self, client: str, random: Random) -> Iterator[float]:
        """Present from the start."""
        yield 0.0
