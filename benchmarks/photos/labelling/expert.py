"""Plays the user of `quorate label`, with the true labels as answers."""

from dataclasses import replace
from functools import partial

import numpy as np
import torch

from quorate.learning.active.archive import NO_LABEL, Archive
from quorate.learning.active.choice import Joint, next_images
from quorate.use.labelling.batches import ACTIVE, OPEN, RANDOM, Mask, RandomOrder, next_batch


class Expert:
    """Labels one owner's archive. whole: with all its labels, which stay hidden until they are asked for."""

    def __init__(self, whole: Archive, seed: int) -> None:
        self.archive = replace(whole, labels=torch.full_like(whole.labels, NO_LABEL))
        self._truth = whole.labels
        self._seed = seed
        self._status = np.full(len(whole.labels), OPEN, np.int8)
        names = [str(image) for image in range(len(whole.labels))]
        self._order = RandomOrder(names, [str(group) for group in whole.groups.tolist()], seed)

    @property
    def may_test(self) -> torch.Tensor:
        return torch.from_numpy(self._status == RANDOM)

    def label_batch(self, size: int, joint: Joint | None = None) -> None:
        """Answer the batch that the product makes."""
        seed = 100_000 * self._seed + len(self.archive.labelled)
        plan = next_batch(self._order, self._status, size, partial(self._choose, seed, joint), seed)
        self._answer(list(plan.images), ACTIVE)
        self._answer(list(plan.turns), RANDOM)

    def label_at_random(self, size: int) -> None:
        """Answer the next images of the random order."""
        self._answer(self._order.upcoming(self._status)[:size].tolist(), RANDOM)

    def _answer(self, images: list[int], status: int) -> None:
        self._status[images] = status
        self.archive.labels[images] = self._truth[images]

    def _choose(self, seed: int, joint: Joint | None, candidates: Mask, count: int, drawn: list[int]) -> list[int]:
        among = torch.from_numpy(np.flatnonzero(candidates))
        taken = torch.tensor(drawn, dtype=torch.int64)
        return next_images(self.archive, among, count, seed, taken=taken, joint=joint).tolist()
