"""How long sites with empty caches stand idle before their last feature. It looks from outside, so at any release."""

import sqlite3
import time
from contextlib import closing, suppress
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from benchmarks.stragglers import signals
from benchmarks.stragglers.federation import Federation

EVERY_S = 1.0
IDLE_CORES = 0.03
"""A site that waits uses less than this, and a slowed one that works uses more."""


class Sample(NamedTuple):
    """wall: Unix seconds. features: of images, in the site's cache."""

    wall: float
    cpu_s: float
    features: int


class Idleness:
    """Samples the sites of a federation."""

    def __init__(self, federation: Federation) -> None:
        self.federation, self._next_at = federation, 0.0
        self.samples: dict[str, list[Sample]] = {site: [] for site in federation.sites}

    def look(self) -> None:
        """Take a sample of each site, if it is due."""
        if (now := time.time()) >= self._next_at:
            self._next_at = now + EVERY_S
            for site, own in self.samples.items():
                cpu_s = signals.cpu_seconds(signals.processes_of(self.federation.members[site]))
                own.append(Sample(now, cpu_s, _features(self.federation.caches[site])))


def idle_share(samples: list[Sample], listed_at: float) -> float:
    """Of the time from a site's list of images to its last feature."""
    if not (most := max(sample.features for sample in samples)):
        raise ValueError("the site's cache shows no features")
    end = next(sample.wall for sample in samples if sample.features == most)
    steps = [(a, b) for a, b in pairwise(samples) if listed_at < b.wall <= end]
    idle = (b.wall - max(a.wall, listed_at) for a, b in steps if b.cpu_s - a.cpu_s < IDLE_CORES * (b.wall - a.wall))
    return sum(idle) / (end - listed_at) if steps else 0.0


def _features(cache: Path) -> int:
    count = 0
    for file in cache.glob("features/*.sqlite"):
        with suppress(sqlite3.Error), closing(sqlite3.connect(f"{file.as_uri()}?mode=ro", 0, uri=True)) as db:
            count += db.execute("SELECT count(*) FROM kept WHERE key LIKE 'image%'").fetchone()[0]
    return count
