"""The state store on Redis (>= 7) or Valkey.

Keys: `quorate:run:{RUN}:lease | value | flags | sent | sites | beat:ATTEMPT`. A run survives the loss of all this,
because its commits are in the object store.
"""

import contextlib
from collections.abc import Iterable, Iterator
from operator import itemgetter
from typing import Any, cast

import redis
from redis import exceptions as errors
from redis.backoff import ExponentialBackoff
from redis.retry import Retry

from quorate.infra.clock import poll
from quorate.infra.network.proxy import proxy_error
from quorate.infra.network.redis_urls import sentinels_of, server_of
from quorate.infra.network.server_readiness import Notify, ignore, wait_until_ready
from quorate.infra.network.tls import _RENEW, HINT, _is_out_of_date, certificate_error
from quorate.infra.state_store.redis_connections import Address, Demoted, with_own_connections
from quorate.infra.state_store.redis_requirements import check_commands, check_database, check_mode
from quorate.infra.state_store.redis_sentinel import primary_of
from quorate.infra.state_store.state import WAITING, Answer
from quorate.schemas.errors import SettingsError, StoreError, StoreUnavailable

# Atomically checks the owner, saves the value and extends the lease. A repetition after a lost answer gives the same
# answer again. A missing lease is not the same as another owner's.
_SAVE = """
local owner = redis.call('GET', KEYS[1])
if not owner then return 'missing' end
if owner ~= ARGV[1] then return 'taken' end
if ARGV[3] == '1' then redis.call('SET', KEYS[2], ARGV[4]) end
redis.call('PEXPIRE', KEYS[1], ARGV[2])
return 'mine'
"""

# If the owner is the caller, an earlier call succeeded and its answer was lost. A lease that lasts longer than any
# caller asks for is there because the server's clock went back: it is shortened, and a living owner extends it again.
_ACQUIRE = """
local owner = redis.call('GET', KEYS[1])
if not owner or owner == ARGV[1] then
  redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
  return 1
end
if redis.call('PTTL', KEYS[1]) > tonumber(ARGV[2]) then redis.call('PEXPIRE', KEYS[1], ARGV[2]) end
return 0
"""

_RELEASE = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"

_TRANSIENT = (errors.OutOfMemoryError, errors.ReadOnlyError, errors.ClusterDownError, errors.TryAgainError)
"""Errors of a server that is full, is changing its master or is starting. A retry can succeed."""
_TRANSIENT_CODES = frozenset(("MISCONF", "NOREPLICAS", "BUSY", "NOTREADY", "UNBLOCKED"))
"""Codes of such errors for which the client has no class: the log cannot be written, replicas are missing, a script is
running, a cluster is being set up, the server has become a replica."""
_CAUSES = {
    "No space left on device": "its disk is full",
    "Disk quota exceeded": "its disk quota is used up",
    "MISCONF": "it cannot write to its disk",
    "maxmemory": "its memory is full",
    "loading the dataset": "it is loading its data",
    "read only replica": "it is read-only",
}
"""What such errors mean to a user, by a part of the server's answer. The first one that matches counts."""

PASSWORD = "check QUORATE_REDIS_PASSWORD, or the one in the URL: special characters are percent-encoded there"

_BY_NAME = "let Sentinel monitor host names, with resolve-hostnames yes and announce-hostnames yes"

OLDEST = 7
"""The oldest major version of Redis that works. Valkey reports Redis 7."""

SOCKET_TIMEOUT_S = 5.0
"""The longest wait for an answer. Blocking reads must be shorter."""

REWRITES_WITHIN_S = 300.0


def client(url: str, retries: int = 3, *, at: Address | None = None) -> redis.Redis:
    """A client that answers or fails within seconds. It connects on first use.

    at: for a URL with Sentinels, one of their servers, in place of whichever is the primary.
    """
    sentinels = sentinels_of(url)
    made = redis.Redis.from_url(
        sentinels.server_url if sentinels else url,
        decode_responses=True,
        encoding_errors="replace",  # an entry that others have written must not stop a loop
        socket_timeout=SOCKET_TIMEOUT_S,
        socket_connect_timeout=3.0,
        health_check_interval=30,
        retry=Retry(ExponentialBackoff(cap=0.5, base=0.05), retries),
    )
    if sentinels:
        where = {"host": at[0], "port": at[1]} if at else {"primary": primary_of(sentinels)}
        made.connection_pool.connection_kwargs.update(where)
    return with_own_connections(made)


def connect(url: str, notify: Notify = ignore, variable: str = "QUORATE_STATE") -> redis.Redis:
    """A client whose server has answered, is new enough and is no cluster. Waits for a server that is starting.

    notify: called when it begins to wait. variable: which holds the URL. Raises StoreError, SettingsError.
    """
    sentinels = sentinels_of(url)
    is_starting = _is_away if sentinels and primary_of(sentinels).check(variable) else _is_busy  # the URL is right
    with store_errors("state"):
        version = wait_until_ready(lambda: _version(url, variable), is_starting, f"the Redis of {variable}", notify)
    if version.partition(".")[0].isdigit() and int(version.partition(".")[0]) < OLDEST:
        hint = "QUORATE_STATE and QUORATE_BUS name it"
        raise SettingsError(f"Redis {version} is too old: {OLDEST} or newer, or Valkey, is needed", hint=hint)
    return client(url)


def check_server(url: str, variable: str) -> None:
    """Raise SettingsError or ReplicaError if a run cannot work on this server. One that does not answer passes."""
    if sentinels := sentinels_of(url):
        primary_of(sentinels).check(variable)
    with contextlib.suppress(redis.RedisError), client(url, retries=0) as connection:
        _server_info(connection, url, variable)
        check_commands(connection, url, variable)


def eviction_warning(url: str) -> str:
    """A warning if the server deletes keys when its memory is full; empty if it does not, or if that is unknown."""
    try:
        with client(url, retries=0) as connection:
            memory: Any = connection.info("memory")
    except redis.RedisError:
        return ""
    policy = str(memory.get("maxmemory_policy", "noeviction"))
    if policy == "noeviction":
        return ""
    place = server_of(url)
    return (
        f"Redis at {place} deletes keys when its memory is full (maxmemory-policy {policy}), and with them tasks and "
        "results of a run: set it to noeviction"
    )


def key(run: str, *parts: str) -> str:
    """The name of a run's key."""
    return ":".join((f"quorate:run:{{{run}}}", *parts))


@contextlib.contextmanager
def store_errors(what: str) -> Iterator[None]:
    """Turn errors of the client into StoreUnavailable and StoreError. Their text has no password."""
    try:
        yield
    except redis.RedisError as e:
        if why := proxy_error(e):
            raise StoreUnavailable(why, hint="check its address and password, and that it allows this port") from e
        kind = StoreUnavailable if is_transient(e) else StoreError
        if cause := refusal(e):
            raise kind(f"{what}: Redis cannot work now: {cause}") from e
        raise kind(f"{what}: {str(e)[:200] or type(e).__name__}", hint="is QUORATE_STATE right?") from e


def refusal(error: Exception) -> str:
    """Why the server has answered that it cannot work now; empty after any other error."""
    if not _is_busy(error):
        return ""
    answer = str(error).rpartition("caused error: ")[2]
    return next((cause for words, cause in _CAUSES.items() if words in answer), answer[:200])


def is_transient(error: redis.RedisError) -> bool:
    """Whether a retry can succeed after this error."""
    if isinstance(error, (errors.AuthenticationError, errors.AuthorizationError)):
        return False
    if isinstance(error, (errors.ConnectionError, errors.TimeoutError, *_TRANSIENT)):
        return True
    message = str(error).rpartition("caused error: ")[2]  # for a pipeline the client puts the command first
    return message.partition(" ")[0] in _TRANSIENT_CODES


def is_permanent(error: BaseException | None) -> bool:
    """Whether this is an error of the client that a retry cannot solve, e.g. a wrong password or missing rights."""
    return isinstance(error, redis.RedisError) and not is_transient(error)


class RedisState:
    """StateStore on one Redis."""

    def __init__(self, url: str, notify: Notify = ignore) -> None:
        """notify: as for `connect`. Raises StoreError, SettingsError."""
        self._redis = connect(url, notify)
        self._acquire = self._redis.register_script(_ACQUIRE)
        self._save = self._redis.register_script(_SAVE)
        self._release = self._redis.register_script(_RELEASE)

    def acquire(self, run: str, owner: str, ttl_s: float) -> bool:
        """As StateStore."""
        with store_errors("lease"):
            return bool(self._acquire(keys=[key(run, "lease")], args=[owner, _ms(ttl_s)]))

    def save(self, run: str, owner: str, ttl_s: float, value: str | None = None) -> Answer:
        """As StateStore."""
        arguments: list[str | int] = [owner, _ms(ttl_s), "0" if value is None else "1", value or ""]
        with store_errors("save"):
            return cast(Answer, str(self._save(keys=[key(run, "lease"), key(run, "value")], args=arguments)))

    def load(self, run: str) -> str | None:
        """As StateStore."""
        with store_errors("load"):
            value = self._redis.get(key(run, "value"))
        return None if value is None else str(value)

    def owner(self, run: str) -> tuple[str, float | None] | None:
        """As StateStore."""
        with store_errors("lease"):
            name, left_ms = self._redis.get(key(run, "lease")), self._redis.pttl(key(run, "lease"))
        return None if name is None else (str(name), max(0, int(str(left_ms))) / 1000)

    def release(self, run: str, owner: str) -> None:
        """As StateStore."""
        with store_errors("release"):
            self._release(keys=[key(run, "lease")], args=[owner])

    def flag(self, run: str, name: str) -> None:
        """As StateStore."""
        with store_errors("flag"):
            self._redis.sadd(key(run, "flags"), name)

    def flagged(self, run: str, name: str) -> bool:
        """As StateStore."""
        with store_errors("flag"):
            return bool(self._redis.sismember(key(run, "flags"), name))

    def forget(self, run: str) -> None:
        """As StateStore."""
        with store_errors("forget"):
            self._redis.delete(key(run, "value"), key(run, "flags"), key(run, "beat", WAITING))

    def beat(self, run: str, attempt_id: str, ttl_s: float, note: str = "") -> None:
        """As StateStore."""
        with store_errors("beat"):
            self._redis.set(key(run, "beat", attempt_id), note, px=_ms(ttl_s))

    def beating(self, run: str, attempt_ids: Iterable[str]) -> set[str]:
        """As StateStore."""
        return set(self.notes(run, attempt_ids))

    def notes(self, run: str, attempt_ids: Iterable[str]) -> dict[str, str]:
        """As StateStore."""
        ids = list(attempt_ids)
        if not ids:
            return {}
        with store_errors("beat"):
            values = self._redis.mget([key(run, "beat", id) for id in ids])
        return {id: str(value) for id, value in zip(ids, values, strict=True) if value is not None}


def _version(url: str, variable: str) -> str:
    """The version of the server; empty if this account may not ask for it. Raises RedisError, SettingsError."""
    try:
        with client(url, retries=0) as connection:  # at a wrong address a server may accept it and never answer
            return str(_server_info(connection, url, variable).get("redis_version", ""))
    except errors.AuthenticationError:
        raise SettingsError(f"{variable}: Redis refuses the password", hint=PASSWORD) from None
    except errors.ConnectionError as e:
        if _is_out_of_date(e):
            raise StoreUnavailable(f"{variable}: {certificate_error(e)}", hint=_RENEW) from None
        if why := certificate_error(e):
            is_by_address = sentinels_of(url) and "IP address mismatch" in why
            raise SettingsError(f"{variable}: {why}", hint=_BY_NAME if is_by_address else HINT) from None
        raise
    except errors.ResponseError as e:
        if "HELLO" not in str(e):
            raise
        return "5"  # too old for the handshake of the client


def _server_info(connection: redis.Redis, url: str, variable: str) -> dict[str, Any]:
    """The answer to `INFO server`; empty if this account may not ask for it. Raises RedisError, SettingsError."""
    try:
        connection.ping()
        info: Any = connection.info("server")
    except errors.NoPermissionError:
        return {}
    except errors.ResponseError as e:
        with client(url, retries=0) as without_database:
            without_database.connection_pool.connection_kwargs["db"] = 0
            check_database(e, without_database, variable)
        raise
    check_mode(info, variable)
    return dict(info)


def _is_away(error: Exception) -> bool:
    return isinstance(error, redis.RedisError) and is_transient(error)


def _is_busy(error: Exception) -> bool:
    """Whether the server answered that it cannot do this now."""
    answered = isinstance(error, (errors.ResponseError, errors.BusyLoadingError, Demoted))
    return answered and _is_away(error)


def _ms(seconds: float) -> int:
    return max(1, round(seconds * 1000))


def rewrite_log(url: str) -> None:
    """Replace the log by the present keys, and wait for that. Raises StoreError.

    The log is the append-only file, which holds every command until it is rewritten.
    """
    with store_errors("log"), client(url) as connection:
        _wait_for_rewrite(connection)  # a rewrite that is under way has the keys of an earlier moment
        connection.bgrewriteaof()
        _wait_for_rewrite(connection)
        if connection.info("persistence")["aof_last_bgrewrite_status"] != "ok":
            raise StoreError("Valkey could not rewrite its log")


def _wait_for_rewrite(connection: Any) -> None:
    signs = itemgetter("aof_rewrite_in_progress", "aof_rewrite_scheduled")
    if not poll(lambda: not any(signs(connection.info("persistence"))), REWRITES_WITHIN_S):
        raise StoreError(f"Valkey has not rewritten its log in {REWRITES_WITHIN_S:g} s")
