"""Fills the feature cache without missing a deadline: a little in each `encode` task, before the first round of a run.

A worker that was not there, or has lost its cache, then encodes in its other tasks, and asks for more time.
"""

import contextlib
import time
from math import ceil

from quorate.data.encoding.encoding_progress import (
    EncodingRate,
    Listener,
    Progress,
    Step,
    as_part_of,
    log_if_due,
    reporting_to,
)
from quorate.data.encoding.features import Features
from quorate.data.splitting.owners import Owners
from quorate.learning.opening import load_method
from quorate.schemas.errors import ConfigError, DataError, StillEncoding
from quorate.schemas.messages import Task
from quorate.schemas.names import unknown_names
from quorate.workers.execution.needed_features import Need, needs_of
from quorate.workers.execution.resources import Resources

SHARE = 1 / 20
"""The share of its deadline for which a task encodes. One process can then answer all tasks that are sent together."""

LATE_SHARE, LAST_SHARE = 2 / 3, 0.9
"""After the first share of its deadline any other task stops encoding, unless it will end by the second."""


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
    """Fill the cache of a site that describes itself to a run that has begun, if it fits that run."""
    agreed = resources.read_setting(task.setting)
    backbone = resources.features(agreed.experiment.model.backbone).backbone
    is_late = agreed.fingerprint == backbone.fingerprint  # a run has none before version 0
    site = resources.site
    named = site.data.classes or () if site and resources.adds_noise else owners.classes
    if not is_late or unknown_names(named, agreed.classes or ()):
        return
    with contextlib.suppress(ConfigError, DataError):  # the rounds report it
        resources.setting(task.setting)  # it caches the class texts, which shows whether the cache works
        needs = slow_needs(task, resources)
        encode_all(needs, Progress(size_of(needs)))


def slow_needs(task: Task, resources: Resources) -> list[Need]:
    """Return the needs that are worth meeting before the rounds. Raises ConfigError, DataError."""
    method = load_method(resources.read_setting(task.setting).experiment, resources.allowed)
    return [need for need in needs_of(task, method, resources) if need.features.backbone.is_slow]


def encode_all(needs: list[Need], progress: Progress) -> None:
    """Meet the needs whose caches work. Raises DataError."""
    for done, need in enumerate(needs, 1):
        if not need.features.cache.has_failed:
            with as_part_of(progress, size_of(needs[done:])):
                need.encode()


def size_of(needs: list[Need]) -> int:
    """Return the number of images."""
    return sum(need.size for need in needs)


class _TimeIsUp(Exception):
    """Ends the encoding between two chunks."""


class CacheFiller:
    """Remembers how far it is with the latest run, because looking an image up means reading its file."""

    def __init__(self) -> None:
        self._needs, self._left = list[Need](), list[Need]()
        self._position, self._rate, self._progress = 0, EncodingRate(), Progress(0)

    @property
    def is_done(self) -> bool:
        """Whether nothing is left to encode."""
        return not self._left

    def fill(self, features: Features, owners: Owners, deadline_s: float) -> int:
        """`meet` for the images of all owners with one backbone."""
        return self.meet([Need(features, tuple((owners.clients | owners.held_out).values()))], deadline_s)

    def meet(self, needs: list[Need], deadline_s: float) -> int:
        """Encode some images or their captions. Raises DataError.

        Returns the number of these images, which is 0 only if everything is cached, or if the cache keeps nothing.
        """
        if needs != self._needs:
            self._needs, self._left, self._position, self._rate = needs, list(needs), 0, EncodingRate()
            self._progress = Progress(size_of(needs))
        elif self._left and self._progress.left_s is not None:
            self._progress.show()
        steps: list[Step] = []

        def note(step: Step) -> None:
            if not step.is_kept:
                raise _TimeIsUp
            steps.append(step)
            self._position = self._left[0].size - step.left
            log_if_due(step, self._rate, self._left[0].size)
            if sum(done.seconds for done in steps) > SHARE * deadline_s:
                raise _TimeIsUp

        with contextlib.suppress(_TimeIsUp), reporting_to(note):
            while self._left:
                with as_part_of(self._progress, size_of(self._left[1:])):
                    if self._position:
                        self._left[0].encode(self._position)
                    self._left[0].encode()  # also those that another process had claimed when its time was up
                self._left, self._position = self._left[1:], 0
        return sum(step.encoded for step in steps)
