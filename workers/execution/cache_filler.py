"""Fills the feature cache without missing a deadline: a little in each `encode` task, before the first round of a run.

A site that was not there then encodes in its other tasks, and asks for more time.
"""

import contextlib
import time
from collections.abc import Sequence
from math import ceil
from pathlib import Path

from quorate.schemas.errors import DataError, StillEncoding
from quorate.schemas.messages import Task
from quorate.schemas.names import unknown_names
from quorate.workers.data.encoding_progress import EncodingRate, Listener, Step, log_if_due, reporting_to
from quorate.workers.data.features import Features
from quorate.workers.data.owners import Owners
from quorate.workers.execution.resources import Resources

SHARE = 1 / 20
"""The share of its deadline for which a task encodes. One process can then answer all tasks that are sent together."""

LATE_SHARE, LAST_SHARE = 2 / 3, 0.9
"""After the first share of its deadline any other task of a site stops encoding, unless it will end by the second."""


def within_deadline(started: float, deadline_s: float) -> Listener:
    """A listener that logs progress, and raises StillEncoding when the task that started then must answer.

    Without a working cache it never raises, because the next attempt would begin again.
    """
    logged, overall = EncodingRate(), EncodingRate()

    def note(step: Step) -> None:
        log_if_due(step, logged)
        overall.add(step)
        used_s, left_s = time.monotonic() - started, step.left / overall.per_second
        is_too_late = used_s >= LATE_SHARE * deadline_s and used_s + left_s > LAST_SHARE * deadline_s
        if step.left and step.is_kept and is_too_late:
            raise StillEncoding(f"still encoding images: {step.left:,} left, up to {ceil(left_s / 60)} min")

    return note


def encode_before_joining(task: Task, owners: Owners, resources: Resources) -> None:
    """Encode the images of a site that describes itself to a run that has begun, if it fits that run."""
    agreed = resources.read_setting(task.setting)
    features = resources.features(agreed.experiment.model.backbone)
    is_late = agreed.fingerprint == features.backbone.fingerprint  # a run has none before version 0
    if is_late and features.backbone.is_slow and not unknown_names(owners.classes, agreed.classes or ()):
        resources.setting(task.setting)  # encodes the class texts
        with contextlib.suppress(DataError):  # the rounds report it
            features.images(_all_paths(owners))


def _all_paths(owners: Owners) -> list[Path]:
    return [path for owner in (owners.clients | owners.held_out).values() for path in owner.images.paths]


class _TimeIsUp(Exception):
    """Ends the encoding between two chunks."""


class CacheFiller:
    """Remembers how far it is with the latest run, because looking an image up means reading its file."""

    def __init__(self) -> None:
        self._owners: Owners | None = None
        self._position, self._is_done, self._rate = 0, False, EncodingRate()

    def fill(self, features: Features, owners: Owners, deadline_s: float) -> int:
        """Encode some images and return their number, which is 0 only if all are cached. Raises DataError."""
        if owners is not self._owners:
            self._owners, self._position, self._is_done, self._rate = owners, 0, False, EncodingRate()
        paths = _all_paths(owners)
        steps: list[Step] = []

        def note(step: Step) -> None:
            steps.append(step)
            self._position = len(paths) - step.left
            log_if_due(step, self._rate, len(paths))
            if sum(done.seconds for done in steps) > SHARE * deadline_s:
                raise _TimeIsUp

        if not self._is_done:
            with contextlib.suppress(_TimeIsUp), reporting_to(note):
                self._encode_all(features, paths)
        return sum(step.encoded for step in steps)

    def _encode_all(self, features: Features, paths: Sequence[Path]) -> None:
        if self._position:
            features.images(paths[self._position :])
        features.images(paths)  # also those that another process had claimed when its time was up
        self._is_done = True
