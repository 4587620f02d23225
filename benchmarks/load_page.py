"""Sections of the full report on throughput, memory, chaos and soak."""

from benchmarks.chaos_and_soak import Chaos, Soak
from benchmarks.markdown import place, table, verdict
from benchmarks.memory import Cost, Memory
from benchmarks.throughput import THREADS, Throughput

LEAST_SHARE, MOST_MB = 0.5, 30.0
"""The goals: update rate over pair rate, and memory that many clients may take beyond few."""
RUNS = {
    "eight": "one process, 8 in flight (asynchronous)",
    "all": "one process, all in every version",
    "apart": "one process, all in every version, each at a moment of its own",
    "stack": "the orchestrator of the real stack, 8 in flight",
}


def throughput(found: Throughput) -> str:
    """Updates against pairs."""
    rows = [[f"{i}", f"{r.pairs:.1f}", f"{r.updates:.1f}", f"{100 * r.updates / r.pairs:.0f} %", f"{r.staleness:g}",
             f"{r.load:g}"] for i, r in enumerate(found.repetitions, 1)]  # fmt: skip
    reached = verdict(-found.share, -LEAST_SHARE)
    heads = ["repetition", "PUT + GET pairs per s", "updates per s", "share", "mean staleness", "load before"]
    return f"""## Updates per second, through the real stack

Asynchronous mode ({found.clients} clients, {found.in_flight} in flight, refill at arrival, a version for every
{found.quorum} updates), {found.workers} workers, {found.megabytes:.1f} MB per update, and training that only adds
1.0. Celery, Valkey and S3 run on this machine. A *pair* is one PUT and one GET of as many bytes on the
same S3, through grants like a worker's, from {THREADS} threads that do nothing else. Pairs and runs are measured in
turn. The final model must be the sum of the steps in the journal. `python -m benchmarks throughput` measures this
again.

Both use all cores, so the share depends on what else runs. It falls with more workers than cores, because each of them
fetches the model of every version.

Goal: at least {100 * LEAST_SHARE:.0f} % of the pairs. **Median over median: {100 * found.share:.0f} %, {reached}.**

{table(heads, rows)}
{place(found.where)}
"""


def memory(found: Memory) -> str:
    """Memory, time and disk."""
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


def chaos(found: Chaos) -> str:
    """What was survived."""
    rows = [[kind, f"{n}", f"{longest:.1f}", f"{middle:.1f}"] for kind, n, longest, middle in found.table()]
    return f"""## Chaos: what a running stack survives

`make chaos MINUTES=10` runs three workers, and Valkey and S3 behind proxies that can cut or slow the connections. Two
runs are always active: a long asynchronous one (a version at every second update, staleness up to 3) and a
synchronous one that must end with known bytes. When one ends, the next one starts. Faults are drawn at random and
last up to 8 s, in three of ten cases two at once, and the next fault waits until every run has committed again. Each
run is audited at its end (`quorate audit`), and no log may contain a grant.

**{found.minutes:g} minutes, {len(found.blows)} faults (seed {found.seed}): {found.done}.**

*Recovery* is the time from the end of the fault, when a killed part is started again, to the next version of the
slowest run. It counts as a violation if an orchestrator exits by itself, even if it was started while Redis was away.

{table(["fault", "times", "longest recovery, s", "median, s"], rows)}{_violations(found)}
{place(found.where)}
"""


def soak(found: Soak) -> str:
    """What stayed flat."""
    rows = []
    for s in found.series:
        values = [f"{s.settled[0][1]:g}", f"{s.settled[-1][1]:g}", f"{s.slope:+.1f} {s.unit}", f"{s.most:g} {s.unit}"]
        rows.append([s.what, *values, "flat" if s.flat else "**grows**"])
    heads = ["figure", "after a fifth of the time", "at the end", "slope per hour", "bound", ""]
    return f"""## Soak: nothing to train, run after run

`make soak MINUTES=30`, here for {found.minutes:g} minutes: {found.runs} runs, {found.versions} versions and
{found.updates} updates on one Valkey, one S3, two workers and one orchestrator process. Each update must count
exactly once, or the orchestrator exits. The memory of a worker is that of its parent process and its child. The
objects that a run leaves are counted and deleted when it has ended. Keys that expire, such as heartbeats and leases,
are not counted. A slope is that of the best straight line after the first fifth of the time.

{table(heads, rows)}
{place(found.where)}
"""


def _costs(costs: tuple[Cost, ...]) -> list[list[str]]:
    few = costs[0].peak_mb
    return [
        [f"{c.clients}", f"{c.peak_mb:.0f}", f"{c.peak_mb - few:+.0f}", verdict(c.peak_mb - few, MOST_MB),
         f"{c.ms:.2f}", f"{c.wall_ms:.2f}"] for c in costs
    ]  # fmt: skip


def _violations(found: Chaos) -> str:
    return "".join(f"\n- {violation}" for violation in found.violations)
