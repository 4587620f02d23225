"""`make soak MINUTES=30`: one run after the other on a real stack, to find leaks. The runs train nothing.

All runs have the same orchestrator process. After each, its objects in the store are deleted. After the first fifth of
the time, the memory of orchestrator and workers, keys and memory in Valkey and objects in the S3 must stay constant.
Keys that expire, such as heartbeats and leases, are not counted. A worker's memory includes that of its child process.
The exit status is 1 if one of them grows faster than its bound.
"""

import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path

import click
import psutil
import redis
from rich.console import Console
from rich.table import Table

from benchmarks import overhead_job
from benchmarks.chaos_and_soak import Series, Soak
from benchmarks.machine import here
from benchmarks.stack import crew, environment
from quorate.infra import logs
from quorate.infra.local.child_process import Child, start
from quorate.infra.object_store.blobs import BlobStore
from quorate.infra.runtime import connect
from quorate.infra.settings import Settings, read
from quorate.orchestrator.audit.auditor import audit
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.run import execute
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import Commits
from quorate.schemas.errors import RunFailed, StoreError
from tests.stack.processes import sessions

WORKERS, VERSIONS, NUMBERS = 2, 40, 16
"""Workers, versions of each run, and float32 values of the model, which are few so that little is sent."""
EVERY_S = 5.0
BOUNDS = {"memory": ("MB", 24.0, 8.0), "keys": ("keys", 20.0, 10.0), "objects": ("objects", 20.0, 10.0)}
"""The unit, the allowed growth per hour, and the growth that counts as noise."""


class Watch:
    """Samples of memory, keys and objects. Times are in hours since the beginning."""

    def __init__(self, settings: Settings, blobs: BlobStore, processes: list[Child]) -> None:
        self.blobs, self.processes = blobs, processes
        self.redis = redis.Redis.from_url(settings.state_url)
        self.began = time.monotonic()
        self.samples: dict[tuple[str, str], list[tuple[float, float]]] = defaultdict(list)

    @property
    def minutes(self) -> float:
        """Minutes since the beginning."""
        return (time.monotonic() - self.began) / 60

    def sample(self) -> None:
        """Measure memory and keys. Raises StoreError if a process has ended."""
        for process in self.processes:
            if message := process.ended():
                raise StoreError(message)
            self._note("memory", process.name, _resident_mb(process.process.pid))
        self._note("memory", "valkey", self.redis.info("memory")["used_memory"] / 2**20)
        self._note("keys", "valkey", _lasting(self.redis))

    def run_ended(self, run: str) -> None:
        """Count and delete the objects that a run has left, and count objects elsewhere."""
        left = list(self.blobs.keys(keys.root(run)))
        for key in left:
            self.blobs.delete(key)
        self._note("objects", "left by a run", len(left))
        self._note("objects", "elsewhere", len([k for k in self.blobs.keys("") if not k.startswith("runs/")]))

    def series(self) -> tuple[Series, ...]:
        """All samples."""
        return tuple(
            Series(what=f"{kind} {what}", unit=BOUNDS[kind][0], most=BOUNDS[kind][1], noise=BOUNDS[kind][2],
                   samples=tuple((round(at, 5), round(value, 2)) for at, value in found))
            for (kind, what), found in self.samples.items()
        )  # fmt: skip

    def _note(self, kind: str, what: str, value: float) -> None:
        self.samples[kind, what].append((self.minutes / 60, value))


def soak(minutes: float, versions: int = VERSIONS) -> Soak:
    """Measure for so many minutes, and at least three runs. Raises StoreError if a process ends by itself."""
    where = here()
    with crew(WORKERS) as (settings, folder, workers), _orchestrator(settings, folder, versions) as orchestrator:
        watch, done = Watch(settings, connect(settings).blobs, [orchestrator, *workers]), 0
        while watch.minutes < minutes or done < 3:
            watch.sample()
            for run in orchestrator.log.read_text(encoding="utf-8").split()[done:]:
                watch.run_ended(run)
                done += 1
            time.sleep(min(EVERY_S, 60 * minutes / 20))
    return Soak(
        where=where, minutes=round(watch.minutes, 1), runs=done, versions=done * versions,
        updates=done * versions * overhead_job.CLIENTS, series=watch.series(),
    )  # fmt: skip


def orchestrate(versions: int) -> None:
    """Do runs for ever, and print the name of each when it has ended. Raises RunFailed."""
    runtime, asked = connect(read()), overhead_job.experiment(versions, numbers=NUMBERS, name="soak")
    for number in count():
        run = f"soak-{number}"
        report = execute(plan(asked), runtime, run, lambda event: None).report
        if report.status != "finished" or any(s.accepted != versions for s in report.ledger.values()):
            raise RunFailed(f"{run}: {report.status} at version {report.version}, {report.ledger}")
        if wrong := audit(Commits(run, runtime.blobs)).violations:
            raise RunFailed(f"{run}: {wrong[0]}")
        print(run, flush=True)


def show(result: Soak, out: Console) -> None:
    """Print how much each value grew, and whether that is allowed."""
    table = Table("", "at first", "at the end", "per hour", "may grow by", "")
    for s in result.series:
        values = [f"{s.settled[0][1]:g}", f"{s.settled[-1][1]:g}", f"{s.slope:+.1f} {s.unit}", f"{s.most:g} {s.unit}"]
        table.add_row(s.what, *values, "flat" if s.flat else "GROWS")
    out.print(table)
    out.print(f"{result.minutes:g} minutes, {result.runs} runs, {result.versions} versions, {result.updates} updates")


@contextmanager
def _orchestrator(settings: Settings, folder: Path, versions: int) -> Iterator[Child]:
    command = [sys.executable, "-m", "scripts.soak", "--orchestrate", str(versions)]
    child = start("orchestrator", command, folder, env=environment(settings))
    try:
        yield child
    finally:
        child.stop()


def _lasting(server: redis.Redis) -> int:
    """The number of keys that do not expire. Leases and heartbeats do; their number depends on how short tasks are."""
    return sum(found["keys"] - found["expires"] for found in server.info("keyspace").values())


def _resident_mb(leader: int) -> float:
    """The memory of a process and its descendants."""
    return sum(_resident_bytes(pid) for pid in sessions().get(leader, [])) / 2**20


def _resident_bytes(pid: int) -> int:
    try:
        return psutil.Process(pid).memory_info().rss
    except psutil.NoSuchProcess:
        return 0


@click.command(help=__doc__)
@click.option("--minutes", default=30.0, show_default=True)
@click.option("--versions", default=VERSIONS, show_default=True, help="Of each run.")
@click.option(
    "--orchestrate",
    "orchestrate_versions",
    type=int,
    hidden=True,
    help="Act as the orchestrator, with runs of so many versions.",
)
def main(minutes: float, versions: int, orchestrate_versions: int | None) -> None:
    logs.setup("error")
    if orchestrate_versions is not None:
        orchestrate(orchestrate_versions)
        return
    result = soak(minutes, versions)
    show(result, Console())
    sys.exit(not all(s.flat for s in result.series))


if __name__ == "__main__":
    main()
