"""The real `RunningSum`, on sums that hold nothing but the stamps of their shares."""

from types import SimpleNamespace

import torch

from quorate.orchestrator.engine.effects.running_sum import UNIT, RunningSum
from quorate.protection.steps.share import STAMP
from tests.support.simulation.audit import origin

FIRST = {UNIT: torch.tensor(1.0)}


class StampSum(RunningSum):
    """The world keeps the server's tensors of each version."""

    def __init__(self, state, world):
        self.world = world
        model = SimpleNamespace(server=world.servers.get(state.version, FIRST), tensors={"all": {}})
        super().__init__(SimpleNamespace(plan=world.scenario.plan, state=state, model=model), lambda _: {})
        self.step = 1.0

    def merge(self, counted):
        """Add what the workers have masked: the new shares, less those that they replace. Raises MaskRefused."""
        stamps = sum(origin(update.update).stamp - self._replaced_stamp(update) for update in counted)
        _, kept = self.add({STAMP: torch.tensor(float(stamps))}, counted)
        self.context.model.server = self.world.servers[self.state.version + 1] = FIRST | kept

    def _replaced_stamp(self, update):
        earlier = self.world.replaced.get(update.update.key)
        return origin(earlier).stamp if earlier else 0
