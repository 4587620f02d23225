"""Servers of the tests: one Valkey and one S3 per session, started here. Missing programs skip; in CI they fail."""

import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import redis
from minio import MinioAdmin
from minio.credentials import StaticProvider
from minio.error import MinioAdminException

from quorate.infra.celery_app import make_app
from quorate.infra.local.local_servers import S3, Redis, minio, s3_program, start_redis, start_s3, valkey
from quorate.infra.settings import Settings
from quorate.infra.sites.gateway import haproxy
from quorate.schemas.errors import ConfigError

HANGS_S = 300.0
"""What has not happened by then hangs. This is far beyond what a busy machine needs, and no claim about speed."""
GUEST = "guest"
"""A user of the S3, with the same secret, who may look into the bucket `elsewhere` and do nothing else."""


def needed[T](program: T | None, name: str) -> T:
    """The program, or a skip; a failure where CI=true."""
    if program is None and os.environ.get("CI") == "true":
        pytest.fail(f"{name} is missing, and CI must not skip")
    if program is None:
        pytest.skip(f"{name} is not installed (make servers installs Valkey, MinIO and SeaweedFS)")
    return program


@pytest.fixture(scope="session")
def redis_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Redis]:
    """A Valkey on a unix socket."""
    needed(valkey(), "Valkey")
    server = start_redis(tmp_path_factory.mktemp("redis"))
    yield server
    server.child.stop()


@pytest.fixture(scope="session")
def s3_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3]:
    """A MinIO on loopback, or a SeaweedFS."""
    needed(s3_program(), "MinIO")
    server = start_s3(tmp_path_factory.mktemp("s3"), guests={GUEST: ("Read:elsewhere", "List:elsewhere")})
    if minio():
        _let_guest_in(server)
    yield server
    server.child.stop()


def _let_guest_in(server: S3) -> None:
    """What `guests` does for a SeaweedFS."""
    address = server.url.removeprefix("http://").partition("/")[0]
    admin = MinioAdmin(endpoint=address, credentials=StaticProvider(server.access_key, server.secret_key), secure=False)
    may = {
        "Effect": "Allow",
        "Action": ["s3:GetObject", "s3:ListBucket"],
        "Resource": ["arn:aws:s3:::elsewhere", "arn:aws:s3:::elsewhere/*"],
    }

    def is_let_in() -> bool:
        try:
            admin.policy_add("elsewhere", policy={"Version": "2012-10-17", "Statement": [may]})
            admin.user_add(GUEST, server.secret_key)
            admin.policy_set("elsewhere", user=GUEST)
        except MinioAdminException as e:  # a MinIO that is still starting can forget what it has just accepted
            print(e)
            return False
        return True

    eventually(is_let_in, "MinIO lets the guest in", within_s=60)


def environment(redis: Redis, s3: S3, cache: Path) -> dict[str, str]:
    """What `quorate up` writes into its env file."""
    return {
        "QUORATE_STATE": redis.url,
        "QUORATE_BUS": redis.url,
        "QUORATE_BLOBS": s3.url,
        "QUORATE_S3_ACCESS_KEY": s3.access_key,
        "QUORATE_S3_SECRET_KEY": s3.secret_key,
        "QUORATE_CACHE": str(cache),
    }


def settings(redis: Redis, s3: S3, cache: Path) -> Settings:
    """The same as settings, without touching this process's environment."""
    pairs = environment(redis, s3, cache).items()
    return Settings.model_validate({name.removeprefix("QUORATE_").lower(): value for name, value in pairs})


def eventually(fact: Callable[[], object], what: str, within_s: float = HANGS_S) -> None:
    """Wait for a fact; a failure if it does not come true in time. The more a look costs, the rarer the looks are."""
    until = time.monotonic() + within_s
    while True:
        looked_at = time.monotonic()
        if fact():
            return
        assert looked_at < until, f"not within {within_s:g} s: {what}"
        time.sleep(min(0.05 + 10 * (time.monotonic() - looked_at), 2.0))


def asked_to_tell(bus: str) -> None:
    """Have the workers tell monitors what they do from now on, and not within the five seconds that Flower takes."""
    make_app(bus).control.enable_events(reply=True)


@contextmanager
def refusing_writes(url: str) -> Iterator[None]:
    """The server answers writes and pings with MISCONF, as on a full disk: a folder is in the way of its snapshot."""
    with redis.Redis.from_url(url, decode_responses=True) as server:
        (obstacle := Path(server.config_get("dir")["dir"], "dump.rdb")).mkdir()
        server.config_set("save", "3600 1000000")
        try:
            server.bgsave()
            eventually(lambda: server.info("persistence")["rdb_last_bgsave_status"] == "err", "the snapshot fails")
            yield
        finally:
            server.config_set("save", "")
            obstacle.rmdir()


def shown_on(server: Redis) -> Iterator[str]:
    """Everything in Redis that one can read: keys and values of every type."""
    client = redis.Redis.from_url(server.url, decode_responses=True, encoding_errors="replace")
    read: dict[str, Callable[[str], object]] = {
        "string": client.get,
        "hash": client.hgetall,
        "list": lambda key: client.lrange(key, 0, -1),
        "set": client.smembers,
        "zset": lambda key: client.zrange(key, 0, -1),
        "stream": client.xrange,
    }
    for key in client.scan_iter():
        kind = client.type(key)
        yield f"{key} {read[kind](key) if kind in read else kind}"  # `none`: it has gone meanwhile


def needs_haproxy() -> None:
    """Skip the test without HAProxy; fail in CI."""
    try:
        haproxy()
    except ConfigError:
        needed(None, "HAProxy")


def without_forks(folder: Path) -> dict[str, str]:
    """Variables with which a worker spawns its children, as on a Mac and beside NVIDIA's driver."""
    folder = folder / "without-forks"
    folder.mkdir(exist_ok=True)
    patch = "from quorate.infra.local import forked_process\nforked_process.FORKS = False\n"
    (folder / "sitecustomize.py").write_text(patch)
    return {"PYTHONPATH": f"{folder}:{Path(__file__).parents[2]}"}
