"""The status of each site (docs/rounds.md). It is derived anew in every turn, and no commit stores it."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from math import inf
from typing import Literal


@dataclass(frozen=True)
class Status:
    """until: how long the run keeps the place of a site that is `encoding` or `silent`."""

    name: Literal["invited", "encoding", "ready", "silent", "gone", "refused"]
    until: float = -inf


@dataclass(frozen=True)
class Roll:
    """What a run knows of its sites at the moment `now`. invited: those that owe their description.

    joins_by: until when it waits for each site that prepares its images. returns_by: likewise for each absent one.
    """

    now: float = 0.0
    refused: Collection[str] = ()
    offline: Collection[str] = ()
    invited: Collection[str] = ()
    joins_by: Mapping[str, float] = field(default_factory=dict)
    returns_by: Mapping[str, float] = field(default_factory=dict)

    def status(self, site: str) -> Status:
        """Return the status of a site. The first rule that applies decides."""
        if site in self.refused:
            return Status("refused")
        if self.now < self.returns_by.get(site, -inf):
            return Status("silent", self.returns_by[site])
        if site in self.offline:
            return Status("gone")
        if self.now < self.joins_by.get(site, -inf):
            return Status("encoding", self.joins_by[site])
        return Status("invited" if site in self.invited else "ready")

    def sites(self, *names: str) -> frozenset[str]:
        """Return the sites with one of these statuses, other than `ready`."""
        known = (*self.refused, *self.offline, *self.invited, *self.joins_by, *self.returns_by)
        return frozenset(site for site in known if self.status(site).name in names)
