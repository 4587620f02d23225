"""What a run takes with few clients and with many: memory of the orchestrator, time per update, and peak disk.

Every figure comes from a process of its own (`python -m benchmarks.memory KIND CLIENTS VERSIONS`), so that none sees
the memory of another. In one process the orchestrator's memory includes the work and torch.
"""

import itertools
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path
from statistics import median

from benchmarks import overhead_job, process
from benchmarks.machine import Where, here
from benchmarks.markdown import place, table, verdict
from benchmarks.stack import environment, stack
from quorate.infra import logs
from quorate.infra.runtime import connect
from quorate.infra.settings import read
from quorate.orchestrator.engine.effects.admission import BUDGET
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.run import execute
from quorate.schemas.base import Frozen
from quorate.schemas.errors import RunFailed
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL
from quorate.schemas.run_records import Event

UPDATES, SMALL, DISK = 3000, 1024, 65_536
"""Updates of each run, whoever sends them (a fourth of it on the stack), for at the end its whole journal is read;
float32 values of the model: where memory and time are measured, and where disk is."""
EIGHT = {"in_flight": 8, "quorum": 8, "floor": 8, "refill": "at_arrival", "max_staleness": 2}
EVERYBODY = ("all", "apart")
EMBEDDED, STACK, VERSIONS = (10, 100, 1000), (10, 100), (20, 200)
ROOT = Path(__file__).parent.parent
MOST_MB = 30.0
"""The goal: the memory that many clients may take beyond few."""
RUNS = {
    "eight": "one process, 8 in flight (asynchronous)",
    "all": "one process, all in every version",
    "apart": "one process, all in every version, each at a moment of its own",
    "stack": "the orchestrator of the real stack, 8 in flight",
}


class Cost(Frozen):
    """One run. peak_mb: most resident memory; ms: processor time of the process per update; wall_ms: wall time."""

    clients: int
    peak_mb: float
    ms: float
    wall_ms: float


class Disk(Frozen):
    """One run. peak_mb: most bytes in the store, looked at whenever a version was committed; end_mb: at the end."""

    versions: int
    peak_mb: float
    end_mb: float


class Memory(Frozen):
    """By kind of run. budget_mb: of kept updates, as the loop has it. adapter_mb: of the runs whose disk is shown."""

    where: Where
    budget_mb: float
    adapter_mb: float
    costs: dict[str, tuple[Cost, ...]]
    disk: tuple[Disk, ...]


def measure() -> Memory:
    """Every kind of run with every number of clients, one after the other."""
    where = here()
    costs = {kind: tuple(_cost(kind, n, os.environ) for n in EMBEDDED) for kind in ("eight", "all", "apart")}
    with stack(2) as settings:
        costs["stack"] = tuple(_cost("stack", n, environment(settings)) for n in STACK)
    disk = tuple(Disk.model_validate(_apart("disk", 8, v, os.environ)) for v in VERSIONS)
    return Memory(
        where=where, budget_mb=BUDGET / 2**20, adapter_mb=round(4 * DISK / 2**20, 2), costs=costs, disk=disk
    )  # fmt: skip


def experiment(kind: str, clients: int, versions: int) -> Experiment:
    """eight, stack: so many in flight, whoever they are. all: everybody in every version; apart: so that each arrives
    at a moment of its own. disk: as eight, larger."""
    rounds = {} if kind in EVERYBODY else EIGHT
    numbers = DISK if kind == "disk" else SMALL
    asked = overhead_job.experiment(versions, clients=clients, numbers=numbers, name=f"{kind}-{clients}", **rounds)
    if kind != "apart":
        return asked
    return Experiment.model_validate(asked.model_dump(mode="json") | {"simulate": {"latency": {"name": "lognormal"}}})


def ms_per_update(closed: list[tuple[float, int]]) -> float:
    """Median over the versions but the first: ms since the one before, shared among its updates.

    closed: (seconds on some clock, updates counted) at each closing.
    """
    pairs = itertools.pairwise(closed)
    return 1000 * median((now - before) / counted for (before, _), (now, counted) in pairs)


def section(found: Memory) -> str:
    """Its part of the full report."""
    rows = [[RUNS[kind], *row] for kind, costs in found.costs.items() for row in _costs(costs)]
    heads = ["run", "clients", "peak memory, MB", "beyond the fewest", "goal", "ms of processor per update", "wall ms"]
    disk = [[f"{d.versions}", f"{d.peak_mb:g}", f"{d.end_mb:g}"] for d in found.disk]
    slower = ", ".join(f"{costs[-1].ms / costs[0].ms:.1f}" for costs in found.costs.values())
    return f"""## Memory, time per update and disk, by number of clients

A model of 4 kB and training that only adds 1.0. Every run has a process of its own. Runs of one kind count the same
number of updates, because the whole journal is read at the end. In one process the memory includes torch and the
training itself. Updates stay in memory until they are added up, to a budget of {found.budget_mb:g} MB, and are read
again beyond it; these updates are too small to reach it. *ms of processor* is the CPU time of the process (median
over the versions). `python -m benchmarks memory` measures this again.

Goal: at most {MOST_MB:g} MB more with many clients than with few, and no more time per update. **Time per update with
the most clients, divided by that with the fewest, for each kind: {slower}.**

{table(heads, rows)}
Disk: an asynchronous run of 8 clients with adapters of {found.adapter_mb:g} MB. The bytes in the store were counted
at every commit. Every tenth model is kept; everything else is deleted:

{table(["versions", "peak, MB", "at the end, MB"], disk)}
{place(found.where)}
"""


def _costs(costs: tuple[Cost, ...]) -> list[list[str]]:
    few = costs[0].peak_mb
    return [
        [f"{c.clients}", f"{c.peak_mb:.0f}", f"{c.peak_mb - few:+.0f}", verdict(c.peak_mb - few, MOST_MB),
         f"{c.ms:.2f}", f"{c.wall_ms:.2f}"] for c in costs
    ]  # fmt: skip


def _cost(kind: str, clients: int, env: Mapping[str, str]) -> Cost:
    each = clients if kind in EVERYBODY else 8
    versions = (UPDATES // 4 if kind == "stack" else UPDATES) // each
    return Cost.model_validate({"clients": clients, **_apart(kind, clients, versions, env)})


def _apart(kind: str, clients: int, versions: int, env: Mapping[str, str]) -> dict[str, float]:
    command = [sys.executable, "-m", "benchmarks.memory", kind, str(clients), str(versions)]
    done = subprocess.run(command, cwd=ROOT, env=dict(env), capture_output=True, check=False, encoding="utf-8")
    if done.returncode:
        raise RunFailed(f"{kind} with {clients} clients: status {done.returncode}: {done.stderr.strip()[-500:]}")
    return dict(json.loads(done.stdout.splitlines()[-1]))


def _alone(kind: str, clients: int, versions: int) -> dict[str, float]:
    """One run in this process, on files, or on the servers that the environment names."""
    asked = experiment(kind, clients, versions)
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as name:
        folder = Path(name)
        runtime = connect(read()) if kind == "stack" else process.runtime(folder, folder / "cache")
        wall, cpu, sizes = list[tuple[float, int]](), list[tuple[float, int]](), list[int]()

        def watch(event: Event) -> None:
            if event.event == "closed":
                wall.append((time.perf_counter(), event.facts["counted"]))
                cpu.append((time.process_time(), event.facts["counted"]))
                sizes.extend([_bytes(folder / "blobs")] if kind == "disk" else [])

        outcome = execute(plan(asked), runtime, asked.name, watch)
        if outcome.report.status != "finished" or not overhead_job.adds_up(outcome.tensors[ALL], asked, outcome.events):
            raise RunFailed(f"{asked.name}: {outcome.report.status}, and the numbers are wrong")
        if kind == "disk":
            end = _bytes(folder / "blobs")
            return {"versions": versions, "peak_mb": _mb(max(*sizes, end)), "end_mb": _mb(end)}
    return {"peak_mb": _mb(_peak()), "ms": round(ms_per_update(cpu), 3), "wall_ms": round(ms_per_update(wall), 3)}


def _bytes(folder: Path) -> int:
    return sum(p.stat().st_size for p in folder.rglob("*") if p.is_file())


def _peak() -> int:
    """Bytes of resident memory at most so far."""
    line = next(
        line for line in Path("/proc/self/status").read_text(encoding="utf-8").splitlines() if line.startswith("VmHWM")
    )
    return 1024 * int(line.split()[1])


def _mb(size: float) -> float:
    return round(size / 2**20, 1)


if __name__ == "__main__":
    logs.setup("error")
    print(json.dumps(_alone(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))))
