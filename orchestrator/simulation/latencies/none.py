"""No latency."""

from random import Random

from quorate.learning.orchestrator_plugins import Latency
from quorate.schemas.base import Frozen, Plugin


class NoLatency(Plugin, Latency):
    """Every owner answers at once."""

    class Params(Frozen):
        """No parameters."""

    def seconds(self, client: str, base: int, owner: Random, task: Random) -> float:
        """0 s."""
        return 0.0
