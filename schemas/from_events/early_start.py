"""Follows a run that has begun without some sites, to tell which of its versions lack them."""

from collections.abc import Iterable

from quorate.schemas.decisions import ON_HOLD
from quorate.schemas.early_model import EarlyModel
from quorate.schemas.events import EARLY, DeferredEvent, first
from quorate.schemas.run_records import Event


class EarlyStart:
    """joined: by site, the version after which it joined. first_version: from which the training has started anew.

    held: the versions at which the run went on hold. delivered: the one that waits only for its verdict.
    is_own_copy: the events are those that a site has kept of one version.
    """

    def __init__(self, events: Iterable[Event] = ()) -> None:
        self.deferred = DeferredEvent()
        self.joined: dict[str, int] = {}
        self.held: set[int] = set()
        self.delivered: int | None = None
        self.first_version = 0
        self.has_ended = self.is_own_copy = False
        for event in events:
            self.add(event)

    def add(self, event: Event) -> None:
        """Take in the next event. Raises ConfigError if it is damaged."""
        match event.event:
            case "started":
                self.is_own_copy = bool(event.facts.get("site"))
            case "deferred":
                self.deferred = first([event], DeferredEvent)
            case "joined":
                self.joined.setdefault(event.facts.get("site", ""), event.version)
            case "stopped" if event.facts.get("reason") == ON_HOLD:
                self.held.add(event.version)
            case "closed" if event.facts.get("starts_anew"):
                self.first_version = event.version
            case "evaluated" if EARLY in event.facts:
                self.delivered = event.version
            case "finished":
                self.has_ended = event.facts.get("status") != "unfinished"

    def lacks(self, version: int) -> tuple[str, ...]:
        """The deferred sites that could not yet train for a version."""
        if self._precedes_restart(version):
            return self.deferred.sites
        return tuple(site for site in self.deferred.sites if self.joined.get(site, version) >= version)

    def model_at(self, version: int) -> EarlyModel | None:
        """What makes a version an early model. None if it is untrained, or lacks only what the final one lacks too."""
        lacks, uses_half = self.lacks(version), self.deferred.uses_half and self._precedes_restart(version)
        is_delivered = version == self.delivered and version not in self.held and not uses_half
        goes_on = not (self.has_ended or is_delivered)
        is_outdone = goes_on or self.is_own_copy or not self.joined.keys().isdisjoint(lacks)
        if version in (0, self.first_version) or not (uses_half or (lacks and is_outdone)):
            return None
        return EarlyModel(lacks=lacks, uses_half=uses_half, run_goes_on=goes_on)

    def _precedes_restart(self, version: int) -> bool:
        return self.deferred.restarts and not 0 < self.first_version <= version
