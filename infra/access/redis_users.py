"""Creates and deletes the users of sites on the running servers.

Redis does not copy users to its replicas. So each change also goes to those that Sentinel knows.
"""

import contextlib
from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import urlsplit

import redis
from redis.exceptions import NoPermissionError

from quorate.infra.access.keyring import Member
from quorate.infra.access.permissions import inbox, rules, user_name
from quorate.infra.network.redis_urls import REDIS, sentinels_of, server_of
from quorate.infra.network.server_readiness import Notify
from quorate.infra.queues.bus import KEYS, queue
from quorate.infra.settings import Settings
from quorate.infra.state_store.redis_sentinel import primary_of
from quorate.infra.state_store.redis_state import client, connect, key, store_errors
from quorate.infra.state_store.state import claim_name
from quorate.schemas.advice import Command
from quorate.schemas.errors import SettingsError, StoreUnavailable

BY_HAND = Command("site acl").quoted + " prints the users for its configuration"


class RedisUsers:
    """The users on the servers of QUORATE_BUS and QUORATE_STATE. notify: called with what the operator must do."""

    def __init__(self, settings: Settings, notify: Notify) -> None:
        """Raises SettingsError, StoreError; so do the methods."""
        if urlsplit(settings.state).scheme not in REDIS:
            hint = "set them as for " + Command("run").quoted
            raise SettingsError("this command needs Redis URLs in QUORATE_BUS and QUORATE_STATE", hint=hint)
        self.notify = notify
        self._bus, self._state = connect(settings.bus_url, variable="QUORATE_BUS"), connect(settings.state_url)
        self._primaries = {settings.state_url: self._state}
        if server_of(settings.bus) != server_of(settings.state):
            self._primaries[settings.bus_url] = self._bus

    def primary_ids(self) -> list[str]:
        """Ids of the primaries that change with a failover or a restart. Raises StoreUnavailable at a replica."""
        ids = []
        for server in self._primaries.values():
            with store_errors("users"), contextlib.suppress(NoPermissionError):
                info: Any = server.info()
                if info.get("role") == "slave":
                    raise StoreUnavailable("Redis has become a replica")
                ids.append(str(info.get("run_id")))
        return ids

    def close(self) -> None:
        """Close the connections, which may lead to a former primary. The next call opens new ones."""
        for server in (self._bus, self._state):
            server.connection_pool.disconnect()

    def now_ms(self) -> int:
        """The time on the clock that numbers the entries of streams."""
        with store_errors("time"):
            seconds, micros = self._state.time()
        return int(seconds * 1000 + micros // 1000)

    def update(self, sites: Mapping[str, Member]) -> None:
        """Create these users, or replace their passwords and rights."""
        for server in self._servers() if sites else ():
            with self._changing(server):
                for site, member in sites.items():
                    server.execute_command("ACL SETUSER", user_name(site), *rules(site, member))  # type: ignore[no-untyped-call]
                users: Any = server.acl_list()
                if any(user.startswith("user default on") and "nopass" in user.split() for user in users):
                    self.notify("Redis lets anyone in without a password, so it confines no site: set requirepass")

    def restore(self, sites: Mapping[str, Member]) -> None:
        """`update` those of these users that a primary lacks, or knows with other passwords."""
        for server in self._primaries.values():
            with store_errors("users"), contextlib.suppress(redis.ResponseError):  # the operator keeps the users
                lines: Any = server.acl_list()
                known = {line.split()[1]: _passwords(line.split()) for line in lines}
                outdated = [
                    site for site in sites if known.get(user_name(site)) != _passwords(rules(site, sites[site]))
                ]
                self.update({site: sites[site] for site in outdated})

    def disconnect(self, site: str) -> None:
        """Close a site's connections, which outlive their password. A worker with a valid one connects again."""
        for server in self._primaries.values():
            with self._changing(server):
                server.client_kill_filter(user=user_name(site))

    def delete(self, site: str) -> bool:
        """Delete a site's user, which closes its connections, and `clear` it. Returns whether the user is gone."""
        deleted, servers = 0, self._servers()
        for server in servers:
            with self._changing(server):
                server.acl_deluser(user_name(site))
                deleted += 1
        self.clear(site)
        return deleted == len(servers)

    def clear(self, site: str) -> None:
        """Delete a site's waiting tasks and answers, and its claim. A thief may have made them unusable."""
        with store_errors("users"):
            self._bus.delete(KEYS + queue(site))
            self._state.delete(key(claim_name(site), "lease"), *self._state.scan_iter(inbox(site, "*"), count=1000))

    def _servers(self) -> list[redis.Redis]:
        """The primaries, and then the replicas."""
        servers = list(self._primaries.values())
        for url in self._primaries:
            with store_errors("users"):
                replicas = primary_of(sentinels).replicas() if (sentinels := sentinels_of(url)) else []
            servers += [client(url, retries=0, at=address) for address in replicas]
        return servers

    @contextlib.contextmanager
    def _changing(self, server: redis.Redis) -> Iterator[None]:
        with store_errors("users"):
            try:
                yield
            except redis.ResponseError:
                self.notify(f"the users of Redis are unchanged, because it refuses the command: {BY_HAND}")
                return
            except redis.ConnectionError, redis.TimeoutError:
                if server in self._primaries.values():
                    raise
                where = "{host}:{port}".format_map(server.connection_pool.connection_kwargs)
                self.notify(f"the users of the replica at {where} are unchanged, because it does not answer: {BY_HAND}")
                return
            try:
                server.acl_save()
            except redis.ResponseError:
                self.notify(f"Redis has no aclfile that it can write, so a restart undoes this: {BY_HAND}")


def _passwords(words: list[str]) -> set[str]:
    """The hashes among the rules of a user."""
    return {word for word in words if word.startswith("#")}
