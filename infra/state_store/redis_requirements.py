"""What a run needs of a Redis. It is tried at the start, because managed services do not say what they lack."""

from contextlib import suppress
from typing import Any

import redis
from redis import exceptions as errors

from quorate.infra.network.redis_urls import SENTINEL_FORM, sentinels_of
from quorate.infra.state_store.redis_connections import Demoted
from quorate.schemas.errors import SettingsError, StoreUnavailable

_ONE, _OTHER = "quorate:probe:a", "quorate:probe:b"
"""Keys that never exist. A cluster has them in different slots."""

_COMMANDS = (("EXISTS", _ONE, _OTHER), ("XLEN", _ONE), ("EVAL", "return 0", 0), ("DEL", _ONE))
_SCRIPTS = "QUORATE_STATE", "EVAL"
"""Only the orchestrator checks that server, and it holds its lease through scripts."""
_CLUSTER = "Redis runs in cluster mode, which Celery's queues do not support"
_NO_CLUSTER = "use a Redis without cluster mode; it may have replicas"


class ReplicaError(StoreUnavailable):
    """A URL names a replica. That is a mistake, unless a failover is under way."""

    exit_code = 2


def check_mode(info: dict[str, Any], variable: str) -> None:
    """Raise SettingsError if the answer to `INFO server` is that of a cluster or a Sentinel."""
    mode = info.get("server_mode") or info.get("redis_mode")
    if mode == "cluster":
        raise SettingsError(f"{variable}: {_CLUSTER}", hint=_NO_CLUSTER)
    if mode == "sentinel":
        raise SettingsError(f"{variable}: this server is a Sentinel", hint=f"write its URL like {SENTINEL_FORM}")


def check_database(error: redis.ResponseError, without_database: redis.Redis, variable: str) -> None:
    """Raise SettingsError if the server has refused the number of the database. A cluster or a Sentinel does so."""
    if "SELECT" in str(error).upper() or "DB index" in str(error):
        with suppress(redis.RedisError):
            info: Any = without_database.info("server")
            check_mode(info, variable)
        hint = "end the URL with /0; QUORATE_BUS and QUORATE_STATE may share that database"
        raise SettingsError(f"{variable}: Redis does not have the database that the URL names", hint=hint) from None


def check_commands(connection: redis.Redis, url: str, variable: str) -> None:
    """Raise SettingsError or ReplicaError if the server cannot do what a run needs. Nothing is changed there.

    Other errors are left to the first real command.
    """
    for command in _COMMANDS:
        try:
            connection.execute_command(*command)  # type: ignore[no-untyped-call]
        except errors.ClusterCrossSlotError, errors.MovedError:
            raise SettingsError(f"{variable}: {_CLUSTER}", hint=_NO_CLUSTER) from None
        except Demoted:
            if sentinels_of(url) is None:
                hint = "give the address of the primary, or use Sentinel; during a failover, try again"
                raise ReplicaError(f"{variable}: this Redis is a replica, which is read-only", hint=hint) from None
        except errors.ResponseError as e:
            is_forbidden = isinstance(e, errors.NoPermissionError) and (variable, command[0]) == _SCRIPTS
            if is_forbidden or "unknown command" in str(e).lower():
                hint = "use a Redis and a user that have streams and Lua scripts"
                raise SettingsError(f"{variable}: Redis refuses the command {command[0]}", hint=hint) from None
        except redis.RedisError:
            return
