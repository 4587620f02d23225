"""Creates and deletes the users of sites on the running servers."""

import contextlib
from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import urlsplit

import redis

from quorate.infra.access.keyring import Member
from quorate.infra.access.permissions import inbox, rules, user_name
from quorate.infra.network.server_readiness import Notify
from quorate.infra.queues.bus import KEYS, queue
from quorate.infra.settings import REDIS, Settings
from quorate.infra.state_store.redis_state import connect, key, store_errors
from quorate.infra.state_store.state import claim_name
from quorate.schemas.errors import SettingsError

BY_HAND = "`quorate site acl` prints the users for its configuration"


class RedisUsers:
    """The users on the servers of QUORATE_BUS and QUORATE_STATE. notify: called with what the operator must do."""

    def __init__(self, settings: Settings, notify: Notify) -> None:
        """Raises SettingsError, StoreError; so do the methods."""
        if urlsplit(settings.state).scheme not in REDIS:
            hint = "set them as for `quorate run`"
            raise SettingsError("this command needs Redis URLs in QUORATE_BUS and QUORATE_STATE", hint=hint)
        self.notify = notify
        self._bus, self._state = connect(settings.bus_url), connect(settings.state_url)
        is_one = _address(settings.bus) == _address(settings.state)
        self._servers = [self._state] if is_one else [self._state, self._bus]

    def now_ms(self) -> int:
        """The time on the clock that numbers the entries of streams."""
        with store_errors("time"):
            seconds, micros = self._state.time()
        return int(seconds * 1000 + micros // 1000)

    def update(self, sites: Mapping[str, Member]) -> None:
        """Create these users, or replace their passwords and rights."""
        for server in self._servers if sites else ():
            with self._changing(server):
                for site, member in sites.items():
                    server.execute_command("ACL SETUSER", user_name(site), *rules(site, member))  # type: ignore[no-untyped-call]
                users: Any = server.acl_list()
                if any(user.startswith("user default on") and "nopass" in user.split() for user in users):
                    self.notify("Redis lets anyone in without a password, so it confines no site: set requirepass")

    def disconnect(self, site: str) -> None:
        """Close a site's connections, which outlive their password. A worker with a valid one connects again."""
        for server in self._servers:
            with self._changing(server):
                server.client_kill_filter(user=user_name(site))

    def delete(self, site: str) -> bool:
        """Delete a site's user, which closes its connections, and `clear` it. Returns whether the user is gone."""
        deleted = 0
        for server in self._servers:
            with self._changing(server):
                server.acl_deluser(user_name(site))
                deleted += 1
        self.clear(site)
        return deleted == len(self._servers)

    def clear(self, site: str) -> None:
        """Delete a site's waiting tasks and answers, and its claim. A thief may have made them unusable."""
        with store_errors("users"):
            self._bus.delete(KEYS + queue(site))
            self._state.delete(key(claim_name(site), "lease"), *self._state.scan_iter(inbox(site, "*"), count=1000))

    @contextlib.contextmanager
    def _changing(self, server: redis.Redis) -> Iterator[None]:
        with store_errors("users"):
            try:
                yield
            except redis.ResponseError:
                self.notify(f"the users of Redis are unchanged, because it refuses the command: {BY_HAND}")
                return
            try:
                server.acl_save()
            except redis.ResponseError:
                self.notify(f"Redis has no aclfile that it can write, so a restart undoes this: {BY_HAND}")


def _address(url: str) -> str:
    parts = urlsplit(url)
    return parts.path if parts.scheme == "unix" else parts.netloc
