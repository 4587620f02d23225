"""Lets the owner's own model choose among the images that are encoded so far, and scores it."""

import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial

import numpy as np
import torch

from quorate.data.encoding.features import or_error
from quorate.data.images import Indices
from quorate.data.path_list import PathList
from quorate.learning.active.archive import NO_LABEL, Archive
from quorate.learning.active.choice import MOST_SCORED, next_images
from quorate.pixels import image_files
from quorate.schemas.errors import DataError
from quorate.schemas.scores.intervals import Estimate
from quorate.use.labelling.accuracy import accuracy_so_far
from quorate.use.labelling.batches import (
    OPEN,
    UNUSABLE,
    Mask,
    Plan,
    RandomOrder,
    Statuses,
    batch_for_test,
    next_batch,
    turns_due,
)
from quorate.use.labelling.encoder import Encoder
from quorate.use.labelling.joint_model import JointModel

TEST_LIMIT = "the test takes at most half of the patients, or of the images if they have none"

FEWEST_CANDIDATES = 150
"""While images are being encoded, a batch waits for so many open ones, and for twice its size."""

POLL_S = 0.05


def fewest_candidates(size: int) -> int:
    """Return how many open images a batch of this size waits for."""
    return max(FEWEST_CANDIDATES, 2 * size)


class Learner:
    """Makes the batches of an archive.

    patience: how many new images to encode before a batch is chosen among a part of the archive. Cached images come
    fast, so they are always waited for.
    """

    def __init__(
        self, encoder: Encoder, order: RandomOrder, paths: PathList, joint: JointModel | None, patience: int
    ) -> None:
        self.encoder = encoder
        self.order = order
        self._paths = paths
        self._joint = joint
        self._patience = patience

    def is_ready(self, status: Statuses, size: int, timeout_s: float | None) -> bool:
        """Wait until enough images are encoded, and return whether they are. Raises what has ended the encoding."""
        end = time.monotonic() + (np.inf if timeout_s is None else timeout_s)
        while not self._has_enough(status, size):
            if self.encoder.has_ended(max(0, min(POLL_S, end - time.monotonic()))):
                break
            if time.monotonic() >= end:
                return False
        self.encoder.has_ended()
        return True

    def plan(self, status: Statuses, labels: Mapping[int, int], size: int, seed: int) -> Plan:
        """Return the next batch. labels: the class of each labelled image.

        The choice knows nothing of the patients of the test, and asks for their images only if no others are left.
        """
        is_tested = self.order.of_test_patients(status)
        if (status[~is_tested] == OPEN).any():
            status = np.where(is_tested, UNUSABLE, status).astype(np.int8)
        labels = {image: label for image, label in labels.items() if not is_tested[image]}
        status = self._without_unreadable(status, lambda own: self.order.upcoming(own)[: turns_due(own, size)].tolist())
        return next_batch(self.order, status, size, partial(self._choose, status, labels, seed=seed), seed)

    def plan_test(self, status: Statuses, count: int) -> Plan:
        """Return a batch of up to so many images for the test. No model has a say. Raises DataError if none is left."""
        status = self._without_unreadable(status, lambda own: batch_for_test(self.order, own, count).images)
        plan = batch_for_test(self.order, status, count)
        if not plan.images:
            raise DataError(f"no image is left for the test: {TEST_LIMIT}", hint="add images of other patients")
        return plan

    def accuracy(self, labels: Mapping[int, int], may_test: Mask) -> Estimate | None:
        """Return the accuracy on those of the images that are encoded so far."""
        images, archive = self._archive(labels)
        return accuracy_so_far(archive, torch.from_numpy(may_test[images]))

    def _has_enough(self, status: Statuses, size: int) -> bool:
        count = int((status[self.encoder.images()] == OPEN).sum())
        is_slow = self.encoder.fresh >= self._patience
        return count >= max(fewest_candidates(size), 0 if is_slow else MOST_SCORED)

    def _without_unreadable(self, status: Statuses, find_turns: Callable[[Statuses], Sequence[int]]) -> Statuses:
        """The random order passes over a damaged file, whether the encoder has reached it or not."""
        status = status.copy()
        found = [image for image in list(self.encoder.unreadable) if status[image] == OPEN]
        while True:
            status[found] = UNUSABLE
            found = [image for image in find_turns(status) if status[image] == OPEN and self._is_damaged(image)]
            if not found:
                return status

    def _is_damaged(self, image: int) -> bool:
        return isinstance(or_error(image_files.verify, self._paths[image]), DataError)

    def _choose(
        self, status: Statuses, labels: Mapping[int, int], candidates: Mask, count: int, drawn: list[int], *, seed: int
    ) -> Sequence[int]:
        images, archive = self._archive(labels)
        is_taken = np.isin(images, drawn) | ((status[images] < UNUSABLE) & (status[images] != OPEN))
        taken = torch.from_numpy(is_taken) & (archive.labels == NO_LABEL)
        joint = None
        if self._joint:
            paths = PathList([self._paths.strings[image] for image in images.tolist()])
            joint = self._joint.on(self.encoder.features, archive.features, paths)
        among = torch.from_numpy(np.flatnonzero(candidates[images]))
        places = next_images(archive, among, count, seed, taken=taken.nonzero()[:, 0], joint=joint)
        chosen: list[int] = images[places.numpy()].tolist()
        return chosen

    def _archive(self, labels: Mapping[int, int]) -> tuple[Indices, Archive]:
        """The images that are encoded now, and what is known about them."""
        images = self.encoder.images()
        classes = np.full(len(self._paths), NO_LABEL, np.int64)
        classes[list(labels)] = list(labels.values())
        groups = np.unique(self.order.groups[images], return_inverse=True)[1].astype(np.int64)
        features = self.encoder.rows(len(images))
        archive = Archive(features, torch.from_numpy(classes[images]), torch.from_numpy(groups), self.encoder.zero_shot)
        return images, archive
