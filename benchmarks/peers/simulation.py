"""Simulated clients per second of the products in turn."""

import os
import tempfile
from collections import defaultdict
from itertools import pairwise
from pathlib import Path
from statistics import median

from benchmarks.markdown import place, table
from benchmarks.peers.comparison import QUORATE, Part, Row
from benchmarks.peers.crowd import ASKED, CLASSES, CLIENTS, DIM, EACH
from benchmarks.peers.environments import ran
from quorate.schemas.base import Frozen

HERE = Path("benchmarks/peers")
TORCHRUN = ("-m", "torch.distributed.run", "--standalone", "--nproc-per-node", str(os.cpu_count()))
JOBS = {
    "quorate": ("Quorate", (HERE / "quorate_crowd.py", "21", "0")),
    "quorate_workers": ("Quorate with workers", (HERE / "quorate_crowd.py", "21", str(os.cpu_count()))),
    "flwr_simulation": ("flwr", (HERE / "flwr_crowd.py", "4")),
    "pfl": ("pfl-research", (*TORCHRUN, HERE / "pfl_job.py", "21")),
}
"""By environment: the product, and its job with the number of rounds."""


class Run(Frozen):
    """One run. seconds: of each round but the first."""

    product: str
    load: float
    seconds: tuple[float, ...]


class Simulation(Part):
    """All runs, in the order in which they were."""

    runs: tuple[Run, ...]

    def rows(self) -> list[Row]:
        """The line of the table at the top of the page."""
        return [Row.of("a simulated round of 500 owners", "s", self.by_product(), 0.8)]

    def by_product(self) -> dict[str, list[float]]:
        """Seconds per round in each repetition."""
        found = defaultdict(list)
        for run in self.runs:
            found[run.product].append(median(run.seconds))
        return found


def measure(pythons: dict[str, Path]) -> tuple[Run, ...]:
    """One run of each product, in turn."""
    return tuple(_run(pythons[name], *job) for name, job in JOBS.items() if name in pythons)


def _run(python: Path, product: str, job: tuple[str | Path, ...]) -> Run:
    """Ray, which Flower uses, looks for a cloud unless a file in its home says that there is none."""
    load = round(os.getloadavg()[0], 1)
    threads = os.cpu_count() if product == QUORATE else 1  # the others have a process per core
    with tempfile.TemporaryDirectory(prefix="peers-home-") as home:
        Path(home, "ray_bootstrap_config.yaml").write_text("provider: {type: local}\n", encoding="utf-8")
        env = {
            "HOME": home, "FLWR_HOME": f"{home}/flwr", "OMP_NUM_THREADS": str(threads),
            "FLWR_TELEMETRY_ENABLED": "0", "FLWR_DISABLE_UPDATE_CHECK": "1", "RAY_USAGE_STATS_ENABLED": "0",
            "GLOO_SOCKET_IFNAME": "lo", "QUORATE_CACHE": f"{home}/cache",
            "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",  # Ray takes loopback, and does not look for its own address
        }  # fmt: skip
        ends = ran(python, *job, env=env)
    return Run(product=product, load=load, seconds=tuple(round(b - a, 3) for a, b in pairwise(ends)))


def section(found: Simulation) -> str:
    """The part of the full report."""
    by = found.by_product()
    rows = [
        [product, f"{ASKED / median(by[product]):.0f}" if product in by else "not measured",
         ", ".join(f"{s:.2f}" for s in by.get(product, []))]
        for product, _ in JOBS.values()
    ]  # fmt: skip
    return f"""### Simulated clients

{CLIENTS:,} clients have {EACH} samples of {DIM} numbers each, and {ASKED} of them take part in a round: one step with a
linear head for {CLASSES} classes. pfl-research runs one process per core, flwr one actor per core, and Quorate one
process with two threads and 250 clients per task. *With workers* it has a worker per core, 63 clients per task and a
folder as store.
All clients use SGD. The first round does not count.

pfl-research adds each update to a sum in memory. Quorate treats a simulated client like a real one, so that a run
resumes after a crash and can be audited: its update is stored, hashed and checked, and the journal records it. The
clients of a task share one file.

{table(["product", "clients per second", "s per round, each repetition"], rows)}
{place(found.where)}
"""
