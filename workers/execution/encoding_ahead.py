"""Fills a site's feature cache without a run, through the same features as the run's tasks.

It claims its images as tasks do, so it shares the work with a site or another job that uses the same cache.
"""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from quorate.data.encoding._statistics import image_features
from quorate.data.encoding.encoding_progress import Step, reporting_to
from quorate.data.path_list import PathList
from quorate.data.splitting.owners import Owners
from quorate.learning.inference._familiar import BLANK
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Model
from quorate.workers.execution.resources import Resources
from quorate.workers.execution.site import Site
from quorate.workers.execution.targets import encode_captions

SLICE = 20_000
"""Images whose features are in memory at a time."""


@dataclass
class Counts:
    """How many images this job has encoded so far, and of how many images the captions. done: of all `total`."""

    total: int
    done: int = 0
    images: int = 0
    captions: int = 0


class EncodingAhead:
    """The work for one model. Raises ConfigError, also if the site's policy does not allow its backbone."""

    def __init__(self, site: Site, owners: Owners, model: Model, cache: Path) -> None:
        everybody = (owners.clients | owners.held_out).values()
        self._paths = PathList(*(owner.images.paths for owner in everybody))
        has_captions = owners.objective == "captions"
        self._captions = [texts for owner in everybody for texts in owner.images.texts] if has_captions else []
        self._plain = Resources(cache, site).features(model.backbone)
        with_statistics = model.inner_blocks and site.data.policy.inner_blocks  # else the site refuses such a run
        self._features = image_features(self._plain, with_statistics=with_statistics)
        self.backbone = self._plain.backbone
        self.counts = Counts(len(self._paths))

    def run(self, on_progress: Callable[[Counts], None]) -> None:
        """Encode what the cache lacks. Raises DataError, and ConfigError if the cache keeps nothing."""
        for start in range(0, self.counts.total, SLICE):
            self._encode(start, min(start + SLICE, self.counts.total), on_progress)
        self._features.images(BLANK)  # version 0 needs them for its uncertainty flags

    def _encode(self, start: int, end: int, on_progress: Callable[[Counts], None]) -> None:
        def note_images(step: Step) -> None:
            self._require_kept(step)
            self.counts.images += step.encoded
            self.counts.done = max(self.counts.done, end - step.left)
            on_progress(self.counts)

        def note_captions(step: Step) -> None:
            self._require_kept(step)
            self.counts.captions += step.encoded
            on_progress(self.counts)

        with reporting_to(note_images):
            self._features.images(self._paths[start:end], half=True)
        self.counts.done = end
        if self._captions:
            with reporting_to(note_captions):
                encode_captions(self._captions[start:end], self._plain)

    def _require_kept(self, step: Step) -> None:
        if not step.is_kept:
            hint = "make room, or set QUORATE_CACHE to a folder that this job and the site can write to"
            raise ConfigError(f"cannot keep features in {self._plain.cache.folder}", hint=hint)
