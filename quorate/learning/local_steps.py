"""Which of its local steps an owner takes in a task: all of them, or a portion (see `engine.short_tasks`)."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field

import torch

from quorate.compute.tensors import generator
from quorate.schemas.messages import Portion

Batches = list[torch.Tensor]
"""The indices of the images of each step."""


@dataclass
class LocalSteps:
    """Chooses the steps of one owner in one task, and counts them.

    seed: the same in all tasks of the owner. taken: the number of steps of each model that has trained.
    began: when the first of them began, by `time.monotonic`.
    """

    portion: Portion = field(default_factory=Portion)
    seed: int = 0
    taken: list[int] = field(default_factory=list)
    began: float = 0.0

    def choose(self, draw: Callable[[torch.Generator], list[Batches]], fresh: torch.Generator) -> list[Batches]:
        """Return the epochs of this task. draw: makes those of a whole task, which takes them from `fresh`.

        Short tasks all cut their steps from the same whole task, and each goes on where the last one ended. So the
        owner goes through all its images. A short task counts as one epoch.
        """
        self.began = self.began or time.monotonic()
        if self.portion.share == 1:
            epochs = draw(fresh)
        else:
            whole = draw(generator(self.seed, len(self.taken)))
            epochs = [self._cut([batch for epoch in whole for batch in epoch])]
        self.taken.append(sum(map(len, epochs)))
        return epochs

    def _cut(self, steps: Batches) -> Batches:
        first = round(self.portion.start * len(steps))
        end = max(first + 1, round((self.portion.start + self.portion.share) * len(steps)))
        return [steps[place % len(steps)] for place in range(first, end)] if steps else []
