"""What a Redis or Valkey answers when it cannot serve for a while, and what a run makes of that."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest
import redis
from redis._parsers.base import BaseParser

from quorate.infra.clock import WallClock
from quorate.infra.local.local_servers import S3, Redis
from quorate.infra.queues.celery_bus import CeleryBus
from quorate.infra.runtime import connect
from quorate.infra.state_store.redis_state import RedisState, client, is_transient, refusal
from quorate.infra.state_store.redis_stream import RedisStream
from quorate.schemas.errors import BusError, StoreUnavailable
from tests.stack.servers import eventually, settings
from tests.support.toys import Office, experiment

LONG = "local t = redis.call('TIME')[1] while redis.call('TIME')[1] - t < 120 do end return 1"
"""A script that runs until it is killed, and two minutes at most."""


@contextmanager
def configured(server: Redis, name: str, value: str | int) -> Iterator[None]:
    """The server, set otherwise for a while."""
    asked = client(server.url)
    before = asked.config_get(name)[name]
    asked.config_set(name, value)
    try:
        yield
    finally:
        asked.config_set(name, before)


@pytest.mark.parametrize(
    ("answer", "later"),
    [
        ("NOREPLICAS Not enough good replicas to write.", True),
        ("BUSY Valkey is busy running a script.", True),
        ("LOADING Redis is loading the dataset in memory", True),
        ("MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.", True),
        ("MISCONF Errors writing to the AOF file: No space left on device", True),
        ("READONLY You can't write against a read only replica.", True),
        ("OOM command not allowed when used memory > 'maxmemory'.", True),
        ("CLUSTERDOWN The cluster is down", True),
        ("TRYAGAIN Multiple keys request during rehashing of slot", True),
        ("BUSYGROUP Consumer Group name already exists", False),
        ("BUSYKEY Target key name already exists.", False),
        ("WRONGTYPE Operation against a key holding the wrong kind of value", False),
        ("NOPERM User half has no permissions to run the 'set' command", False),
        ("NOAUTH Authentication required.", False),
        ("ERR unknown command 'XADD'", False),
    ],
)
def test_what_a_server_cannot_do_now_it_may_do_later(answer: str, later: bool) -> None:
    assert is_transient(BaseParser.parse_error(answer)) == later


@pytest.mark.parametrize(
    ("answer", "cause"),
    [
        ("MISCONF Errors writing to the AOF file: No space left on device", "its disk is full"),
        ("OOM command not allowed when used memory > 'maxmemory'.", "its memory is full"),
        ("LOADING Valkey is loading the dataset in memory", "it is loading its data"),
        ("READONLY You can't write against a read only replica.", "it is read-only"),
        ("NOPERM No permissions to access the key 'maxmemory'", ""),
    ],
)
def test_a_refusal_that_passes_is_named(answer: str, cause: str) -> None:
    assert refusal(BaseParser.parse_error(answer)) == cause


@pytest.mark.stack
class TestServer:
    def test_missing_replicas_are_waited_for(self, redis_server: Redis, tmp_path: Path) -> None:
        url, clock = redis_server.url, WallClock()
        state, stream, bus = RedisState(url), RedisStream(url, clock), CeleryBus(url, clock)
        task = Office(tmp_path, experiment()).task("describe", "describe")
        with configured(redis_server, "min-replicas-to-write", 1):
            with pytest.raises(StoreUnavailable, match=r"NOREPLICAS[^(]*$"):
                state.acquire("r", "me", 5)
            with pytest.raises(StoreUnavailable, match="NOREPLICAS"):
                stream.append("r", "decision", "{}")
            with pytest.raises(BusError):
                bus.send(task, "nobody")

    def test_a_server_that_is_busy_at_the_start_is_waited_for(self, redis_server: Redis) -> None:
        told: list[str] = []

        def end_script(line: str) -> None:
            told.append(line)
            server.script_kill()

        with (
            configured(redis_server, "busy-reply-threshold", 50),
            redis.Redis.from_url(redis_server.url, socket_timeout=None) as server,
            ThreadPoolExecutor(1) as pool,
        ):
            pool.submit(server.eval, LONG, 0)
            eventually(lambda: _is_busy(redis_server), "the script is long")
            RedisState(redis_server.url, end_script)
        assert told == ["the Redis of QUORATE_STATE is not ready yet; waiting for it, at most 30 s"]

    def test_a_server_that_evicts_is_named_once_at_the_start(
        self, redis_server: Redis, s3_server: S3, tmp_path: Path
    ) -> None:
        told: list[str] = []
        connect(settings(redis_server, s3_server, tmp_path), notify=told.append)
        assert told == []
        with configured(redis_server, "maxmemory-policy", "allkeys-lru"):
            connect(settings(redis_server, s3_server, tmp_path), notify=told.append)
        (said,) = told
        assert "maxmemory-policy allkeys-lru" in said and "set it to noeviction" in said


def _is_busy(server: Redis) -> bool:
    try:
        client(server.url, retries=0).ping()
    except redis.ResponseError as e:
        return "BUSY" in str(e)
    return False
