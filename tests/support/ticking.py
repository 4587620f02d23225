"""The sites of `hospitals` with claims and heartbeats, on a clock that the engine takes for a real one.

So the loop wakes every second, checks the workers' health and says for whom it waits, as it does with servers.
"""

from dataclasses import dataclass, field
from math import inf

import pytest

from quorate.infra.clock import VirtualClock
from quorate.infra.runtime import Runtime
from quorate.infra.state_store.state import claim_name
from quorate.orchestrator.engine.effects import encoding
from quorate.orchestrator.storage.lease import RENEW_EVERY_S, Lease
from quorate.schemas.errors import BusError
from tests.support.crashes import NEVER
from tests.support.embedded import Fuse, Fused
from tests.support.four_sites import FOUR, HALFWAY
from tests.support.hospitals import Bus, Federation, Trouble
from tests.support.slow_encoder import SLOW_BACKBONE

CRASH_S = 3.0


class Work(Trouble):
    """The site is online, and works on its task all that time."""


class Crash(Trouble):
    """The site's worker dies CRASH_S after it has begun the task, which is lost."""


class TickingClock:
    def __init__(self):
        inner = VirtualClock()
        self.now, self.wait, self.catch_up = inner.now, inner.wait, inner.catch_up

    def restart(self):
        pass


@dataclass
class TickingSites(Federation):
    """decisions: all that the loops have written into the stream. removed: by site, when an operator removes it."""

    clock: TickingClock = field(default_factory=TickingClock)
    decisions: list[str] = field(default_factory=list)
    crashed: set[str] = field(default_factory=set)
    key_holder: str = ""
    removed: dict[str, float] = field(default_factory=dict)

    def removed_sites(self):
        return frozenset(site for site, at in self.removed.items() if at <= self.clock.now())

    def runtime(self, fuse=None):
        bus = TickingBus(self, Fuse(NEVER))
        stream, blobs = Fused(bus.stream, bus.fuse), Fused(bus.blobs, bus.fuse)
        stream.read, stream.append, blobs.grant = bus.read, bus.append, bus.grant
        key_holder = self.key_holder or f"file:{self.root}/key-holder"
        return Runtime(blobs, bus.state, stream, bus, key_holder=key_holder, removed_sites=self.removed_sites)


class TickingBus(Bus):
    def __init__(self, sites, fuse):
        super().__init__(sites, fuse)
        self.clock = self.stream.clock = sites.clock
        self.state.owner, self.state.beating = self._claim, self._beating

    def append(self, run, author, body):
        self.federation.decisions.append(body)
        return self.stream.append(run, author, body)

    def send(self, task, site):
        if site in self.federation.removed_sites():
            raise BusError(f"site {site} has no key")
        super().send(task, site)

    def read(self, run, after, until):
        for site in self.federation.removed_sites():
            self.federation.queues[site].clear()
        for site in set(FOUR) - self.federation.crashed:
            if isinstance(self._trouble(site), Crash) and not self._is_online(site):
                self.federation.crashed.add(site)
                self.federation.queues[site].clear()
        return super().read(run, after, until)

    def _trouble(self, site):
        return next((t for t in self.federation.troubles if t.site == site and self.clock.now() < t.until), None)

    def _is_online(self, site):
        trouble = self._trouble(site)
        if isinstance(trouble, Crash):
            return self.clock.now() < trouble.until - trouble.seconds + CRASH_S
        return trouble is None or isinstance(trouble, Work) or bool(trouble.failure)

    def _claim(self, name):
        return ("a worker", None) if name in map(claim_name, filter(self._is_online, FOUR)) else None

    def _beating(self, run, attempts):
        queues = self.federation.queues
        busy = (site for site in FOUR if site in self.federation.seconds or type(self._trouble(site)) in (Work, Crash))
        return {queues[site][0][0].attempt_id for site in busy if queues[site] and self._is_online(site)} & {*attempts}


@pytest.fixture
def ticking(images, tmp_path, monkeypatch):
    sites, renewed_at = TickingSites(tmp_path, images, plugins=(HALFWAY, SLOW_BACKBONE)), -inf

    def renewal_due(_):
        nonlocal renewed_at
        is_due = sites.clock.now() >= renewed_at + RENEW_EVERY_S
        renewed_at = sites.clock.now() if is_due else renewed_at
        return is_due

    monkeypatch.setattr(Lease, "renewal_due", renewal_due)
    monkeypatch.setattr(encoding, "TASKS", 1)
    return sites


def assert_true_waits(events, troubled):
    """Time passes only while a troubled site is named, and no wait outlasts a limit that was announced for it.

    A wait ends with the next step of the run, or when one of its sites is no longer named.
    """
    limits, last = {}, None
    for event in events:
        assert all(event.at <= until + 1 for until in limits.values()), (limits, event)
        if event.event in ("described", "loaded", "closed", "stopped", "delivered"):
            limits, last = {}, None
        elif event.event == "waiting":
            sites = frozenset(event.facts["sites"])
            if last and event.at > last.at:
                assert troubled & {*last.facts["sites"]} and sites & {*last.facts["sites"]} <= troubled, (last, event)
            limits, last = {named: until for named, until in limits.items() if named <= sites}, event
            if sites and event.facts.get("has_limit", True):
                limits[sites] = min(limits.get(sites, inf), event.at + event.facts["left_s"])
