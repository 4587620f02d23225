"""A real Valkey that cannot serve for a while, and what a run makes of that."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest
import redis

from quorate.infra.clock import WallClock
from quorate.infra.queues.celery_bus import CeleryBus
from quorate.infra.state_store.redis_state import RedisState, client
from quorate.infra.state_store.redis_stream import RedisStream
from quorate.schemas.errors import BusError
from tests.stack.servers import eventually, settings
from tests.support.product import S3, Redis, StoreUnavailable, connect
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


def test_missing_replicas_are_waited_for(redis_server: Redis, tmp_path: Path) -> None:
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


def test_a_server_that_is_busy_at_the_start_is_waited_for(redis_server: Redis) -> None:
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


def test_a_server_that_evicts_is_named_once_at_the_start(redis_server: Redis, s3_server: S3, tmp_path: Path) -> None:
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
