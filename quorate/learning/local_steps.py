"""Which of its local steps an owner takes in a task: all, or a portion (see `engine.core.short_tasks`)."""

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

import torch
from torch import nn

from quorate.compute.tensors import generator
from quorate.schemas.messages import Portion

Batches = list[torch.Tensor]
"""The indices of the images of each step."""
Draw = Callable[[torch.Generator], Iterable[Batches]]
"""Makes the epochs of a whole task."""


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

    def choose(self, draw: Draw, fresh: torch.Generator) -> Iterator[Batches]:
        """Yield the epochs of this task. A whole one draws them from `fresh`, each only when it is needed.

        Short tasks cut their steps from a series of whole ones, and each goes on where the last one ended. So the owner
        goes through all its images. A short task counts as one epoch.
        """
        self.began = self.began or time.monotonic()
        epochs = draw(fresh) if self.portion.share == 1 else [self._cut(draw)]
        self.taken.append(0)
        for epoch in epochs:
            self.taken[-1] += len(epoch)
            yield epoch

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

    def _cut(self, draw: Draw) -> Batches:
        """The steps of the portion, which may reach into the next whole task."""
        number, start = divmod(self.portion.start, 1)
        both = (draw(generator(self.seed, len(self.taken), int(number) + more)) for more in (0, 1))
        steps = [batch for whole in both for epoch in whole for batch in epoch]
        per_task = len(steps) // 2
        first, end = (int(place * per_task + 0.5 + 1e-6) for place in (start, start + self.portion.share))
        chosen = steps[first : max(first + 1, end)]
        self.stretch = (per_task / len(chosen)) ** 0.5 if chosen else 1.0
        return chosen
