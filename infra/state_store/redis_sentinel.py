"""Asks Redis Sentinel which server is the primary.

It needs only `SENTINEL MASTER` and `SENTINEL REPLICAS`, which the manuals of Redis and Valkey allow a client's user.
`redis.sentinel.Sentinel` needs `SENTINEL MASTERS`, which Valkey's user lacks. It also keeps writing to the old primary
after a planned failover: it lost the acknowledged writes of 11 s, and this module those of 2 s.
"""

import time
from contextlib import suppress
from functools import cache
from typing import Any

import redis
from redis.backoff import NoBackoff
from redis.exceptions import NoPermissionError
from redis.retry import Retry
from redis.sentinel import MasterNotFoundError

from quorate.infra.network.redis_urls import Sentinels
from quorate.infra.network.tls import HINT, certificate_error
from quorate.infra.state_store.redis_connections import Address, with_own_connections
from quorate.schemas.errors import SettingsError

TIMEOUT_S = 1.0
"""The longest wait for one Sentinel. The next one is asked then."""
CHECK_EVERY_S, CHECK_AFTER_FAILURE_S = 1.0, 10.0
"""Seconds between two questions for the primary while connections to it are in use, and after no answer."""
_RIGHTS = "give that user +sentinel|master and +sentinel|replicas"


class Primary:
    """The primary that some Sentinels watch. Threads may share it."""

    def __init__(self, sentinels: Sentinels) -> None:
        self.name = sentinels.name
        self._clients = [_client(url) for url in sentinels.urls]
        self._address: Address | None = None
        self._next_check = 0.0

    def find(self) -> Address:
        """Its address now, or the last one if no Sentinel answers. Raises redis.ConnectionError, as in an election."""
        if not self._ask():
            self._next_check = time.monotonic() + CHECK_AFTER_FAILURE_S
        if self._address is None:
            raise MasterNotFoundError(f"no Sentinel answers for {self.name}")
        return self._address

    def has_left(self, address: Address) -> bool:
        """Whether it is known to be elsewhere. After a planned failover, the old one takes writes for seconds."""
        if time.monotonic() >= self._next_check:
            self._next_check = time.monotonic() + CHECK_EVERY_S
            with suppress(redis.ConnectionError):
                self.find()
        return self._address not in (None, address)

    def replicas(self) -> list[Address]:
        """The addresses of its replicas, also of those that are down. Raises RedisError, SettingsError."""
        self.find()
        sentinel: Any = self._clients[0]
        try:
            found = sentinel.execute_command("SENTINEL REPLICAS", self.name)
        except NoPermissionError:
            raise SettingsError("Sentinel does not let this user list the replicas", hint=_RIGHTS) from None
        return [(replica["ip"], replica["port"]) for replica in found]

    def check(self, variable: str) -> bool:
        """Whether a Sentinel answers. Raises SettingsError if it shows a mistake in the URL of this variable."""
        for client in self._clients:
            try:
                client.sentinel_master(self.name)
            except redis.RedisError as e:
                if str(e).startswith("No such"):
                    message = f"{variable}: Sentinel knows no primary called {self.name}"
                    raise SettingsError(message, hint=_ask_for_name(client)) from None
                _raise_mistake(e, variable)
                continue
            return True
        return False

    def _ask(self) -> bool:
        """Note the address, and return whether a Sentinel has answered. Raises if all that do say that it is down."""
        clients, is_down = self._clients, False
        for client in clients:
            with suppress(redis.RedisError):
                state: Any = client.sentinel_master(self.name)
                if not (is_down := state["is_sdown"] or state["is_odown"]):
                    self._clients = [client, *(other for other in clients if other is not client)]
                    self._address = state["ip"], state["port"]
                    return True
        if is_down:
            raise MasterNotFoundError(f"the primary {self.name} is down, and Sentinel has not chosen another yet")
        return False


@cache
def primary_of(sentinels: Sentinels) -> Primary:
    """The one object that all connections of this process share."""
    return Primary(sentinels)


def _client(url: str) -> redis.Redis:
    limits = {"socket_timeout": TIMEOUT_S, "socket_connect_timeout": TIMEOUT_S}
    client = redis.Redis.from_url(url, retry=Retry(NoBackoff(), 0), **limits)
    client.set_response_callback("SENTINEL REPLICAS", client.response_callbacks["SENTINEL SLAVES"])  # its older name
    return with_own_connections(client)


def _ask_for_name(client: redis.Redis) -> str:
    """A hint, with the names of the primaries if this user may list them."""
    hint = "the URL must name one that it watches"
    try:
        names: Any = client.sentinel_masters()
    except redis.RedisError:
        return hint
    return f"{hint}: {', '.join(sorted(names)) or 'it has none'}"


def _raise_mistake(error: redis.RedisError, variable: str) -> None:
    if isinstance(error, redis.AuthenticationError):
        hint = "if Sentinel has a login of its own, add ?sentinel_password=… and any &sentinel_username=… to the URL"
        raise SettingsError(f"{variable}: Sentinel refuses the password", hint=hint) from None
    if isinstance(error, NoPermissionError):
        raise SettingsError(f"{variable}: Sentinel does not let this user ask for the primary", hint=_RIGHTS) from None
    if isinstance(error, redis.ResponseError):
        hint = "name the Sentinels, whose usual port is 26379, or begin the URL with redis://"
        raise SettingsError(f"{variable}: the server does not answer as a Sentinel", hint=hint) from None
    if why := certificate_error(error):
        raise SettingsError(f"{variable}: Sentinel: {why}", hint=HINT) from None
