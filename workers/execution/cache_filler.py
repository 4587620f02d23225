"""Fills the feature cache before the first round of a run, a little in each `encode` task."""

import contextlib
from collections.abc import Sequence
from pathlib import Path

from quorate.workers.data.encoding_progress import EncodingRate, Step, log_if_due, reporting_to
from quorate.workers.data.features import Features
from quorate.workers.data.owners import Owners

SHARE = 1 / 20
"""The share of its deadline for which a task encodes. One process can then answer all tasks that are sent together."""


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
        paths = [path for owner in (owners.clients | owners.held_out).values() for path in owner.images.paths]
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
