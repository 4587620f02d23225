"""Starts a real stack on this machine for a benchmark: Valkey, S3 and workers."""

import contextlib
import os
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from quorate.infra.local.child_process import Child, start, wait_for
from quorate.infra.local.local_servers import S3, Redis, start_redis, start_s3
from quorate.infra.settings import Settings

READY_S = 180.0
"""Workers that start at once share the cores."""


@contextlib.contextmanager
def stack(workers: int) -> Iterator[Settings]:
    """Settings of a running stack with so many workers, each ready for its first task. Stops all that it started."""
    with crew(workers) as (found, _, _):
        yield found


@contextlib.contextmanager
def crew(workers: int) -> Iterator[tuple[Settings, Path, list[Child]]]:
    """The same with the folder where all of it lies, logs included, and the workers."""
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as name, contextlib.ExitStack() as stopping:
        folder = Path(name)
        redis = start_redis(folder)
        stopping.callback(redis.child.stop)
        s3 = start_s3(folder)
        stopping.callback(s3.child.stop)
        children = [_worker(i, redis, folder, stopping) for i in range(workers)]
        for child in children:
            wait_for(lambda child=child: '"event": "ready"' in child.log.read_text(encoding="utf-8"), child, READY_S)  # type: ignore[misc]
        yield settings(redis, s3, folder / "cache"), folder, children


def environment(values: Settings) -> dict[str, str]:
    """The settings as environment variables for another process."""
    variables = {
        "STATE": values.state, "BUS": values.bus, "BLOBS": values.blobs, "CACHE": str(values.cache),
        "S3_ACCESS_KEY": values.s3_access_key, "S3_SECRET_KEY": values.s3_secret_key.get_secret_value(),
    }  # fmt: skip
    return {**os.environ, **{f"QUORATE_{name}": value for name, value in variables.items()}}


def settings(redis: Redis, s3: S3, cache: Path) -> Settings:
    """The settings of the loop, with the credentials of the S3."""
    return Settings.model_validate(
        {
            "state": redis.url,
            "bus": redis.url,
            "blobs": s3.url,
            "s3_access_key": s3.access_key,
            "s3_secret_key": s3.secret_key,
            "cache": cache,
        }
    )


def _worker(number: int, redis: Redis, folder: Path, stopping: contextlib.ExitStack) -> Child:
    env = {"QUORATE_STATE": redis.url, "QUORATE_BUS": redis.url, "QUORATE_CACHE": str(folder / "cache")}
    command = [sys.executable, "-m", "quorate.workers.celery_worker", "--pool", "--concurrency", "1"]
    child = start(f"worker-{number}", command, folder, env=env)
    stopping.callback(child.stop)
    return child
