"""Compares what a run needs at a site with the site's machine, before anything is encoded.

Sizes would show how many images the site has, so they stay in its log. A site that has joined is not checked
again when the run resumes.
"""

import shutil
from contextlib import suppress
from pathlib import Path

import structlog

from quorate.data.encoding._statistics import image_features
from quorate.data.splitting.owners import Owners
from quorate.infra import memory
from quorate.infra.plugins import load
from quorate.learning import footprint
from quorate.learning.footprint import CLEARLY, CLOSE, PROGRAM, feature_bytes, rounded
from quorate.learning.method import Method
from quorate.schemas.errors import Refused
from quorate.schemas.experiment import Experiment
from quorate.workers.execution.resources import Resources

log = structlog.get_logger()


def check_capacity(experiment: Experiment, owners: Owners, resources: Resources) -> None:
    """Raise Refused if the memory is clearly too small. Log a warning if it or the disk may be."""
    try:
        method: Method = load("quorate.learning.methods", experiment.method, allowed=resources.allowed)
        if not footprint.works_on_features(method):
            return
        plain = resources.features(experiment.model.backbone)
        width = image_features(plain, with_statistics=experiment.model.inner_blocks).backbone.dim
        weights, has_statistics = footprint.weights_bytes(plain.backbone), width > plain.backbone.dim
    except Exception:  # the step that needs the plugin or the weights reports it
        return
    images = sum(len(owner.images) for owner in (owners.clients | owners.held_out).values())
    train = max((len(owner.parts.train) for owner in owners.clients.values()), default=0)
    needed = PROGRAM + footprint.WEIGHT_COPIES * weights + footprint.held_bytes(images, width)
    needed += footprint.copied_bytes(train, width, in_chunks=method._gets_chunks)
    if needed > CLOSE * (limit := memory.memory_limit()):
        cure = "give the site's worker more memory, or fewer images"
        cure = f"set model.inner_blocks: false, or {cure}" if has_statistics else cure
        log.warning("the run may not fit into memory", needs=rounded(needed), allowed=rounded(limit), hint=cure)
        if _is_clearly_too_large(owners, width):
            raise Refused("this site has too little memory for the features of its images", hint=cure)
    _check_disk(footprint.CACHE_OVERHEAD * feature_bytes(images, width), resources.cache)


def _is_clearly_too_large(owners: Owners, width: int) -> bool:
    """Only the largest owner counts, because several workers may share the owners of a site.

    Its features alone must be too large as well: with torch's CPU build, the program is smaller than PROGRAM.
    """
    features = feature_bytes(max((len(owner.images) for owner in owners.clients.values()), default=0), width)
    room = footprint.memory_with_swap()
    return features > room and PROGRAM + features > CLEARLY * room


def _check_disk(size: float, cache: Path) -> None:
    """All that is cached counts as part of the size, because looking an image up means reading its file."""
    with suppress(OSError):
        missing = size - sum(file.stat().st_size for file in cache.glob("features/*.sqlite"))
        usage = shutil.disk_usage(footprint.nearest_folder(cache))
        if usage.total and missing > CLOSE * usage.free:
            cure = "make room, or set QUORATE_CACHE to a larger disk"
            log.warning("features may not fit on disk", needs=rounded(missing), free=rounded(usage.free), hint=cure)
