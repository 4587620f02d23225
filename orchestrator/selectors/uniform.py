"""Uniform random choice of clients."""

from collections.abc import Sequence
from random import Random

from quorate.learning.orchestrator_plugins import Selector
from quorate.schemas.base import Frozen, Plugin


class Uniform(Plugin, Selector):
    """Asks random free owners, each as likely as any other."""

    class Params(Frozen):
        """No parameters."""

    def pick(self, free: Sequence[str], budget: int, random: Random) -> list[str]:
        """At most `budget` of the free clients, each once, in the order drawn."""
        return random.sample(sorted(free), min(budget, len(free)))
