"""The faults of `scripts.chaos`, each a context manager: the fault lasts as long as the block.

Killed parts are started again at the end of the block. All random choices come from the given generator.
"""

import contextlib
import os
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from random import Random

import psutil
import redis

from quorate.schemas.errors import QuorateError
from scripts.chaos_stack import ChaosStack, RunSeries
from tests.stack.processes import sessions

LEAVES_S = 15.0
"""Seconds within which an orchestrator ends after a signal, unless it waits for a server."""

Fault = Callable[[ChaosStack, Random], AbstractContextManager[None]]


@contextlib.contextmanager
def worker_killed(stack: ChaosStack, random: Random) -> Iterator[None]:
    """SIGKILL to a worker and all its processes."""
    random.choice(stack.workers()).kill()
    yield
    stack.field.worker(ready=False)


@contextlib.contextmanager
def child_killed(stack: ChaosStack, random: Random) -> Iterator[None]:
    """SIGKILL to the training process of a worker; Celery starts another one."""
    victim = random.choice(stack.workers()).child.process.pid
    for pid in [pid for pid in sessions().get(victim, []) if pid != victim and _trains(pid)]:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    yield


@contextlib.contextmanager
def worker_frozen(stack: ChaosStack, random: Random) -> Iterator[None]:
    """SIGSTOP to a worker and all its processes, SIGCONT at the end."""
    with random.choice(stack.workers()).frozen():
        yield


@contextlib.contextmanager
def worker_terminated(stack: ChaosStack, random: Random) -> Iterator[None]:
    """SIGTERM to a worker, which finishes its task first."""
    random.choice(stack.workers()).child.terminate()
    yield
    stack.field.worker(ready=False)


@contextlib.contextmanager
def orchestrator_killed(stack: ChaosStack, random: Random) -> Iterator[None]:
    """SIGKILL to the loop of a run, which is resumed afterwards."""
    _end(_one_series(stack, random), signal.SIGKILL)
    yield


@contextlib.contextmanager
def orchestrator_terminated(stack: ChaosStack, random: Random) -> Iterator[None]:
    """SIGTERM to the loop of a run, which is resumed afterwards."""
    _end(_one_series(stack, random), signal.SIGTERM)
    yield


@contextlib.contextmanager
def orchestrator_frozen(stack: ChaosStack, random: Random) -> Iterator[None]:
    """SIGSTOP to the loop of a run, SIGCONT at the end."""
    with contextlib.ExitStack() as frozen:
        for process in _one_series(stack, random).mine:
            frozen.enter_context(process.frozen())
        yield


@contextlib.contextmanager
def orchestrator_doubled(stack: ChaosStack, random: Random) -> Iterator[None]:
    """SIGSTOP to the loop of a run while another one waits to take it over; both go on at the end."""
    runs = _one_series(stack, random)
    with contextlib.ExitStack() as frozen:
        for process in runs.mine:
            frozen.enter_context(process.frozen())
        with contextlib.suppress(QuorateError):  # the store may be down too; then no one can take over
            runs.resume()
        yield


@contextlib.contextmanager
def redis_killed(stack: ChaosStack, random: Random) -> Iterator[None]:
    """SIGKILL to Valkey, which is started again with its append-only file."""
    stack.field.memory.kill()
    yield
    stack.field.memory.start()


@contextlib.contextmanager
def redis_frozen(stack: ChaosStack, random: Random) -> Iterator[None]:
    """SIGSTOP to Valkey."""
    with _stopped(stack.field.memory.server.child.process.pid):
        yield


@contextlib.contextmanager
def redis_emptied(stack: ChaosStack, random: Random) -> Iterator[None]:
    """All data in Valkey are deleted: leases, streams, queues."""
    with contextlib.suppress(redis.RedisError):  # it may be down too
        redis.Redis.from_url(stack.field.memory.server.url, socket_timeout=2.0).flushall()
    yield


@contextlib.contextmanager
def redis_cut_off(stack: ChaosStack, random: Random) -> Iterator[None]:
    """Connections to Valkey are cut, and new ones refused."""
    with stack.field.redis.gone():
        yield


@contextlib.contextmanager
def redis_slow(stack: ChaosStack, random: Random) -> Iterator[None]:
    """Every request to Valkey takes longer."""
    with stack.field.redis.slow(random.uniform(0.05, 0.3)):
        yield


@contextlib.contextmanager
def s3_killed(stack: ChaosStack, random: Random) -> Iterator[None]:
    """SIGKILL to the S3, which is started again with its data."""
    stack.storage.kill()
    yield
    stack.storage.start()


@contextlib.contextmanager
def s3_frozen(stack: ChaosStack, random: Random) -> Iterator[None]:
    """SIGSTOP to the S3."""
    with _stopped(stack.storage.server.child.process.pid):
        yield


@contextlib.contextmanager
def s3_cut_off(stack: ChaosStack, random: Random) -> Iterator[None]:
    """Connections to the S3 are cut, and new ones refused."""
    with stack.field.s3.gone():
        yield


@contextlib.contextmanager
def s3_slow(stack: ChaosStack, random: Random) -> Iterator[None]:
    """Every request to the S3 takes longer."""
    with stack.field.s3.slow(random.uniform(0.1, 1.0)):
        yield


@contextlib.contextmanager
def s3_busy(stack: ChaosStack, random: Random) -> Iterator[None]:
    """The S3 answers 503 a few times."""
    with stack.field.s3.fault("answer", None, ".", times=random.randint(1, 12), status=503):
        yield


@contextlib.contextmanager
def uploads_cut(stack: ChaosStack, random: Random) -> Iterator[None]:
    """Uploads break off in the middle, or their answers are lost."""
    with (
        stack.field.s3.fault("cut upload", "PUT", ".", times=random.randint(1, 4), bytes=random.randint(0, 3000)),
        stack.field.s3.fault("lose answer", "PUT", ".", times=random.randint(1, 4)),
    ):
        yield


@contextlib.contextmanager
def downloads_cut(stack: ChaosStack, random: Random) -> Iterator[None]:
    """Downloads break off in the middle."""
    with stack.field.s3.fault("cut download", "GET", ".", times=random.randint(1, 4), bytes=random.randint(0, 3000)):
        yield


FAULTS: dict[str, Fault] = {
    found.__name__.replace("_", " "): found
    for found in (
        worker_killed, child_killed, worker_frozen, worker_terminated, orchestrator_killed, orchestrator_terminated,
        orchestrator_frozen, orchestrator_doubled, redis_killed, redis_frozen, redis_emptied, redis_cut_off, redis_slow,
        s3_killed, s3_frozen, s3_cut_off, s3_slow, s3_busy, uploads_cut, downloads_cut,
    )
}  # fmt: skip
"""All faults by name."""


def _one_series(stack: ChaosStack, random: Random) -> RunSeries:
    return random.choice(stack.series)


def _end(runs: RunSeries, number: signal.Signals) -> None:
    for process in runs.mine:
        runs.signalled.append(process)
        process.child.process.send_signal(number)
        with contextlib.suppress(subprocess.TimeoutExpired):  # it may wait for a server that is down too
            process.child.process.wait(LEAVES_S)


@contextlib.contextmanager
def _stopped(pid: int) -> Iterator[None]:
    with contextlib.suppress(ProcessLookupError):  # another fault has killed it
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


def _trains(pid: int) -> bool:
    with contextlib.suppress(psutil.NoSuchProcess):
        return "spawn_main" in " ".join(psutil.Process(pid).cmdline())
    return False
