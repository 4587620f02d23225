"""How soon the work goes on after a failure: the same four failures on each product."""

import json
import os
import subprocess
import tempfile
import time
from pathlib import Path

from benchmarks.markdown import place, table
from benchmarks.peers.comparison import Part
from benchmarks.peers.processes import descendants, slay, wait_for
from benchmarks.peers.products import DurableFlwr, Nvflare, Product, QuorateSites
from benchmarks.peers.work import CLIENTS
from quorate.schemas.base import Frozen

PRODUCTS: dict[str, type[Product]] = {"quorate": QuorateSites, "flwr": DurableFlwr, "nvflare": Nvflare}
Job = subprocess.Popen[bytes]
FAILURES = {
    "sleeper": "an owner takes 30 s",
    "task": "the process in which an owner trains is killed",
    "client": "all processes of an owner are killed",
    "server": "the server is killed and started again",
}
AT, VICTIM = 3, 1
"""The round in which it happens, and the client to which."""
WORKS_S = {"sleeper": 30.0, "task": 30.0, "client": 30.0, "server": 5.0}
"""How long that client works in that round. Who is killed is killed one second after its beginning."""
LIMIT_S = 60.0


class Run(Frozen):
    """One failure. seconds: from it to the first task of the next round; None: there was none within a minute.

    ended: whether the job had ended by then. load: of the machine when the failure happened.
    """

    product: str
    failure: str
    seconds: float | None
    ended: bool
    load: float | None = None


class Failures(Part):
    """All runs."""

    runs: tuple[Run, ...]


def measure(pythons: dict[str, Path]) -> tuple[Run, ...]:
    """All failures on all products."""
    return tuple(_run(name, pythons[name], failure) for failure in FAILURES for name in PRODUCTS if name in pythons)


def _run(name: str, python: Path, failure: str) -> Run:
    """One failure on servers of its own."""
    with tempfile.TemporaryDirectory(prefix=f"peers-{name}-") as folder:
        product = PRODUCTS[name](Path(folder), python)
        try:
            product.start()
            order = {"round": AT, "client": VICTIM, "seconds": WORKS_S[failure]}
            (product.folder / "order.json").write_text(json.dumps(order), encoding="utf-8")
            job = product.run(AT + 2, CLIENTS if failure == "server" else CLIENTS - 1)
            wait_for(lambda: bool(product.tasks(AT, VICTIM)), "the client's work", 300)
            load = round(os.getloadavg()[0], 1)
            job, began = _strike(product, job, failure)
            while (
                not product.tasks(AT + 1)
                and time.time() < began + LIMIT_S
                and (
                    job.poll() is None or failure == "server"  # whoever watches a job may end with the server
                )
            ):
                time.sleep(0.05)
            seconds = [round(task["at"] - began, 1) for task in product.tasks(AT + 1)[:1]]
            return Run(
                product=name,
                failure=failure,
                seconds=next(iter(seconds), None),
                ended=job.poll() is not None,
                load=load,
            )
        finally:
            product.stop()


def _strike(product: Product, job: Job, failure: str) -> tuple[Job, float]:
    """Let it happen. Returns the process that ends with the job from now on, and when it happened."""
    task = product.tasks(AT, VICTIM)[0]
    if failure == "sleeper":
        return job, task["at"]
    time.sleep(1)
    began, pid = time.time(), task["pid"]
    if failure == "server":
        job = product.restart(job)
    elif failure == "client":
        slay(next(family for family in map(descendants, product.clients) if pid in family))
    else:
        slay({pid: descendants(pid)[pid]})
    return job, began


def _table(found: Failures) -> str:
    cells = {(run.failure, run.product): _cell(run) for run in found.runs}
    rows = [
        [text, *(cells.get((failure, product), "not measured") for product in PRODUCTS)]
        for failure, text in FAILURES.items()
    ]
    return table(["", *(product.name for product in PRODUCTS.values())], rows)


def section(found: Failures) -> str:
    """The part of the full report."""
    return f"""### The next round after a failure

The same job, in which something happens in round {AT}. Seconds from then until the next round begins, one run each. A
round may be closed one second after three of four clients have answered, except in the last line, where it waits for
all. Every client has data that nobody else has: for Quorate four sites.

{_table(found)}
{place(found.where)}
"""


def _cell(run: Run) -> str:
    if run.seconds is not None:
        return f"{run.seconds:.1f} s"
    failed = run.ended and run.failure != "server"  # there, perhaps only the command that watched it has ended
    return "the job fails" if failed else f"not within {LIMIT_S:g} s"
