"""Which of its local steps an owner takes in a task: all of them, or a portion (see `engine.short_tasks`)."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

import torch
from torch import nn

from quorate.compute.tensors import generator
from quorate.schemas.messages import Portion

Batches = list[torch.Tensor]
"""The indices of the images of each step."""


@dataclass
class LocalSteps:
    """Chooses the steps of one owner in one task, and counts them.

    seed: the same in all tasks of the owner. taken: the number of steps of each model that has trained.
    began: when the first of them began, by `time.monotonic`. stretch: see `stretching`, for the last of them.
    """

    portion: Portion = field(default_factory=Portion)
    seed: int = 0
    taken: list[int] = field(default_factory=list)
    began: float = 0.0
    stretch: float = 1.0

    def choose(self, draw: Callable[[torch.Generator], list[Batches]], fresh: torch.Generator) -> list[Batches]:
        """Return the epochs of this task. draw: makes those of a whole task, which takes them from `fresh`.

        Short tasks all cut their steps from the same whole task, and each goes on where the last one ended. So the
        owner goes through all its images. A short task counts as one epoch.
        """
        self.began = self.began or time.monotonic()
        if self.portion.share == 1:
            epochs = draw(fresh)
        else:
            whole = [batch for epoch in draw(generator(self.seed, len(self.taken))) for batch in epoch]
            epochs = [self._cut(whole)]
            self.stretch = (len(whole) / len(epochs[0])) ** 0.5 if whole else 1.0
        self.taken.append(sum(map(len, epochs)))
        return epochs

    @contextmanager
    def stretching(self, module: nn.Module) -> Iterator[None]:
        """Lengthen the change that a short task makes to the module's parameters within the block.

        An owner with fewer steps would otherwise have less say in the mean (Wang et al., arXiv 2007.07481). Their
        FedNova divides by the share of the steps. Dividing by its square root keeps the noise that of a whole task.
        """
        trained = [p.detach() for p in module.parameters() if p.requires_grad] if self.portion.share < 1 else []
        before = [p.clone() for p in trained]
        yield
        for parameter, start in zip(trained, before, strict=True):
            parameter.copy_(start + self.stretch * (parameter - start))

    def _cut(self, steps: Batches) -> Batches:
        first = round(self.portion.start * len(steps))
        end = max(first + 1, round((self.portion.start + self.portion.share) * len(steps)))
        return [steps[place % len(steps)] for place in range(first, end)] if steps else []
