"""The relay: it reads what sites write outside runs, takes their new keys, and passes their events on to monitors.

It also gives a new primary of Redis the users of the sites, which a replica does not inherit. Otherwise runs do not
depend on it.
"""

import time
from functools import cache
from pathlib import Path
from typing import Any, NoReturn

import redis
import structlog
from kombu.exceptions import KombuError
from pydantic import ValidationError

from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.access.keyring import LiveKeyring
from quorate.infra.access.permissions import inbox
from quorate.infra.access.redis_users import RedisUsers
from quorate.infra.access.signatures import POOL
from quorate.infra.celery_app import make_app
from quorate.infra.settings import Settings, touch_heartbeat
from quorate.infra.sites.events import EVENTS, read_event
from quorate.infra.sites.joining import JOIN, NewKey
from quorate.infra.sites.monitor import Monitor
from quorate.infra.state_store.redis_state import client
from quorate.infra.state_store.stream import START
from quorate.schemas.errors import ConfigError, StoreError

STEP_S = 0.2
STEPS_PER_CHECK = 5
EVENTS_PER_STEP = 20
"""The most events that are taken from one site at a time, so that it cannot hold up the others."""

log = structlog.get_logger()


class Relay:
    """The relay of the sites in QUORATE_KEYS."""

    def __init__(self, settings: Settings) -> None:
        """Raises SettingsError, StoreError."""
        self._folder, self._keys = KeyFolder(Path(settings.keys)), LiveKeyring(Path(settings.keys), log.warning)
        self._users = RedisUsers(settings, cache(log.warning))  # each warning once
        self._redis: Any = client(settings.state_url, retries=0)  # `run` tries again, and notices a failover
        self._app = make_app(settings.bus_url)
        self._started = f"{self._users.now_ms()}-0"
        self._read: dict[str, str] = {}

    def run(self) -> NoReturn:
        """Work until a signal arrives, and connect again after an outage."""
        while True:
            try:
                self._serve_primary()
            except (redis.RedisError, KombuError, StoreError, ConfigError, OSError) as e:
                log.warning("the relay is interrupted, trying again", error=str(e)[:200])
                time.sleep(1)

    def _serve_primary(self) -> None:
        """Work until another server is the primary. A replica would answer most of the relay's commands too."""
        self._users.close()
        self._redis.connection_pool.disconnect()
        primaries = self._users.primary_ids()
        self._users.restore(self._folder.sites())
        with self._app.connection_for_read() as connection:
            monitor = Monitor(self._app, connection, self.sites)
            log.info("relay ready", sites=self.sites())
            while self._users.primary_ids() == primaries:
                touch_heartbeat()
                for _ in range(STEPS_PER_CHECK):
                    self.step(monitor)
                    time.sleep(STEP_S)

    def sites(self) -> list[str]:
        """The names of the sites at this moment."""
        return sorted(set(self._keys.current().members) - {POOL})

    def step(self, monitor: Monitor) -> None:
        """Handle what has arrived."""
        sites = self.sites()
        streams = {inbox(site, EVENTS): self._read.get(site, self._started) for site in sites}
        streams |= {inbox(site, JOIN): START for site in sites}
        found = dict(self._redis.xread(streams, count=EVENTS_PER_STEP) or ()) if sites else {}
        for site in sites:
            for id, fields in found.get(inbox(site, JOIN), ()):
                self._take_key(site, fields)
                self._redis.xdel(inbox(site, JOIN), id)
            for id, fields in found.get(inbox(site, EVENTS), ()):
                self._read[site] = id
                if event := read_event(fields):
                    monitor.publish(site, event)
        monitor.serve()

    def _take_key(self, site: str, fields: dict[str, str]) -> None:
        """Replace the invitation that has signed this request. A repeated request only updates Redis again."""
        author, body, signature = (fields.get(name, "") for name in ("author", "body", "signature"))
        try:
            new = NewKey.model_validate_json(body[:4096])
        except ValidationError:
            log.warning("discarded a request that holds no key", site=site)
            return
        signer = self._keys.current().signer(site, JOIN, author, body, signature)
        if signer and signer.is_invitation:
            self._folder.accept(site, signer, new.answer_key, new.password_sha256)
        member = self._folder.sites().get(site)
        if member is None or new.answer_key not in (keys.answer_key for keys in member.generations):
            log.warning("discarded a key that no open invitation has signed", site=site)
            return
        self._users.update({site: member})
        self._users.disconnect(site)  # connections outlive the invitation's password
        log.info("site joined", site=site)
