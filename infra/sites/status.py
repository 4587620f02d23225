"""What the coordinator knows about its sites at this moment."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import redis

from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.access.keyring import Member
from quorate.infra.access.permissions import inbox
from quorate.infra.queues.bus import KEYS, queue
from quorate.infra.settings import Settings, read
from quorate.infra.sites.events import EVENTS, MODEL, SiteEvent, read_event
from quorate.infra.state_store.redis_state import client, key, store_errors
from quorate.infra.state_store.state import DISK, HUNG, claim_name, hang_beat
from quorate.infra.state_store.stream import position
from quorate.schemas.disk_faults import DiskFault

WAITING_S = 30.0
"""A site that waits for its owner counts as offline when it has not said so for this long."""


@dataclass(frozen=True)
class SiteStatus:
    """state: `online`, `offline`, `hung`, `invited` until it joins, `waiting` for its owner, or else `unknown`.

    A `DiskFault` takes the place of the first two.
    silent_s: seconds since its last event.
    version, device: empty if unknown. waiting: tasks in its queue. keys: valid ones.
    model: the last that it has confirmed, as RUN@VERSION. wire: its protocol; None if unknown.
    """

    name: str
    role: str
    keys: int
    state: str = "unknown"
    silent_s: float | None = None
    version: str = ""
    device: str = ""
    waiting: int | None = None
    model: str = ""
    wire: int | None = None

    @property
    def disk_fault(self) -> DiskFault | None:
        """Why it cannot write its ledger."""
        return DiskFault(self.state) if self.state in tuple(DiskFault) else None


def report_disk(site: str, fault: DiskFault | None, valid_s: float) -> None:
    """Tell the coordinator why this site cannot write its ledger, or that it can. Raises StoreError."""
    settings = read()
    if not settings.state.startswith("file:"):
        with store_errors("beat"), client(settings.state_url, retries=0) as state:
            state.set(key(DISK, "beat", hang_beat(site)), str(fault or ""), px=round(1000 * valid_s))


def site_statuses(settings: Settings, sites: Mapping[str, Member] | None = None) -> list[SiteStatus]:
    """The status of these sites, or of all in QUORATE_KEYS. One is online while a worker renews its claim."""
    sites = KeyFolder(Path(settings.keys)).sites() if sites is None else sites
    known = [SiteStatus(name, site.invited_as or "site", len(site.generations)) for name, site in sites.items()]
    if settings.state.startswith("file:"):
        return known
    try:
        with client(settings.state_url, retries=0) as state, client(settings.bus_url, retries=0) as bus:
            found = [_looked_up(status, sites[status.name], state, bus) for status in known]
    except redis.RedisError:
        return known
    return [replace(status, state="unknown") for status in found] if has_no_room(settings) else found


def has_no_room(settings: Settings) -> bool:
    """Whether Redis refuses writes because it cannot save them. No worker can renew its claim then."""
    if settings.state.startswith("file:"):
        return False
    try:
        with client(settings.state_url, retries=0) as state:
            state.ping()
    except redis.RedisError as e:
        return str(e).startswith("MISCONF")
    return False


def _looked_up(known: SiteStatus, member: Member, state: Any, bus: Any) -> SiteStatus:
    name = known.name
    is_online = bool(state.exists(key(claim_name(name), "lease")))
    id, event = _last_event(state, inbox(name, EVENTS))
    _, received = _last_event(state, inbox(name, MODEL))
    silent_s = max(0.0, state.time()[0] - position(id)[0] / 1000) if id else None
    is_hung, disk = (state.get(key(subject, "beat", hang_beat(name))) for subject in (HUNG, DISK))
    if is_online and is_hung:
        presence = "hung"
    elif disk in tuple(DiskFault):
        presence = disk
    elif is_online:
        presence = "online"
    elif event and event.waits_for_owner and (silent_s or 0.0) < WAITING_S:
        presence = "waiting"
    else:
        presence = "offline" if member.has_joined else "invited"
    return replace(
        known,
        state=presence,
        silent_s=silent_s,
        version=event.version if event else "",
        device=event.device if event else "",
        waiting=int(bus.llen(KEYS + queue(name))),
        wire=event.wire if event else None,
        model=received.model if received else "",
    )


def _last_event(state: Any, stream: str) -> tuple[str, SiteEvent | None]:
    """The id of the last entry, empty if there is none; and its event."""
    id, fields = next(iter(state.xrevrange(stream, count=1)), ("", {}))
    return id, read_event(fields)
