"""Writes docs/benchmarks.md from the saved results, and makes the full report of `python -m benchmarks details`."""

from collections.abc import Callable
from pathlib import Path
from statistics import median
from typing import Any

from benchmarks import (
    accuracy,
    accuracy_page,
    batched_training,
    encode,
    epoch,
    gpu,
    hostile,
    load_page,
    many_clients,
    overview,
    race,
    race_page,
    recovery,
    saved_results,
    tuning,
)
from benchmarks.accuracy import Scores
from benchmarks.batched_training import Many
from benchmarks.chaos_and_soak import Chaos, Soak
from benchmarks.embedded import Embedded
from benchmarks.encode import Encode
from benchmarks.epoch import Epoch
from benchmarks.first_run import FirstRun
from benchmarks.gpu import Card
from benchmarks.hostile import Held
from benchmarks.many_clients import Crowded
from benchmarks.markdown import place, table, verdict, with_generated
from benchmarks.memory import Memory
from benchmarks.overhead import Overhead, Repetition
from benchmarks.peers import measurement as peers
from benchmarks.peers.measurement import Peers
from benchmarks.race import Race
from benchmarks.recovery import Recovery
from benchmarks.throughput import Throughput

RESULTS = Path(__file__).parent / "results"
PAGE = Path(__file__).parent.parent / "docs" / "benchmarks.md"
MOST_S, MOST_MS = 0.3, 15.0
"""The goals: seconds per version through the stack, milliseconds per client update in one process."""

HEAD = """# Benchmarks in detail

The method, goal and figures of each measurement. The line under each section names the date, the commit, the machine,
its load before the measurement, and the versions.
"""


def write() -> None:
    """Write the generated part of docs/benchmarks.md."""
    sprint = saved_results.newest(RESULTS / "race.json", Race, lambda found: not race.missing(found, race.SPRINTERS))
    PAGE.write_text(with_generated(PAGE, overview.page(_results() | {"race": sprint})), encoding="utf-8")


def details() -> str:
    """The full report, as Markdown."""
    sections = _sections()
    parts = [sections[name][1](found) for name, found in _results().items()]
    return "\n".join([HEAD, *parts, tuning.section(tuning.read(RESULTS / "tuning.json"))])


def _sections() -> dict[str, tuple[Any, Callable[[Any], str]]]:
    """For each benchmark, the model of its results and what reports them."""
    return {
        "peers": (Peers, peers.section),
        "overhead": (Overhead, _overhead),
        "throughput": (Throughput, load_page.throughput),
        "embedded": (Embedded, _embedded),
        "many": (Many, batched_training.section),
        "crowd": (Crowded, many_clients.section),
        "encode": (Encode, encode.section),
        "epoch": (Epoch, epoch.section),
        "memory": (Memory, load_page.memory),
        "race": (Race, race_page.section),
        "recovery": (Recovery, recovery.section),
        "chaos": (Chaos, load_page.chaos),
        "soak": (Soak, load_page.soak),
        "accuracy": (Scores, accuracy_page.section),
        "hostile": (Held, hostile.section),
        "first_run": (FirstRun, _first_run),
        "gpu": (Card, gpu.section),
    }


def _results() -> dict[str, Any]:
    found = {name: _found(RESULTS / f"{name}.json", model) for name, (model, _) in _sections().items()}
    return {name: results for name, results in found.items() if results is not None}


MISSING: dict[Any, Callable[[Any], list[Any]]] = {
    Race: race.missing, Scores: accuracy.missing, Held: hostile.missing,
}  # fmt: skip
"""Of what is kept by state of the code: which runs are still to be done."""


def _found(path: Path, model: Any) -> Any:
    """What is kept there; of what is kept by state of the code, the newest that is complete. None: nothing is."""
    if model in MISSING:
        return saved_results.newest(path, model, lambda found: not MISSING[model](found))
    return model.model_validate_json(path.read_text(encoding="utf-8")) if path.exists() else None


def _overhead(found: Overhead) -> str:
    rows = [[f"{i}", f"{r.median:.3f}", f"{r.p90:.3f}", f"{len(r.seconds)}", f"{r.load:g}"]
            for i, r in enumerate(found.repetitions, 1)]  # fmt: skip
    whole = median(s for r in found.repetitions for s in r.seconds)
    return f"""## Overhead per version, through the real stack

4 clients, {found.workers} workers and a model of 524,288 float32 numbers (2 MiB). Training only adds 1.0, so nearly
all of the time is overhead. Valkey, S3 and the Celery workers run on this machine and are started for the
measurement. A version's time runs from its first task to the first task of the next version. Every run must end with
exactly the sum that this many versions give.
Goal: at most {MOST_S} s. **Median of all: {whole:.3f} s, {verdict(whole, MOST_S)}.**

{table(["repetition", "median s", "p90 s", "versions", "load before"], rows)}
How the loop spends the time of a version (ms, median version of each repetition):

{_parts(found.repetitions, "loop")}
How a task spends its time (ms, median task). Tasks run at the same time, so these rows do not add up to the table
above. The start and the end of the work are computed from the worker's own clock and the id in the stream, so a few
ms may be in the wrong row:

{_parts(found.repetitions, "worker")}
{place(found.where)}
"""


def _embedded(found: Embedded) -> str:
    rows = []
    for name, walls in found.median_ms.items():
        all_walls, cpus = (", ".join(f"{x:.1f}" for x in xs) for xs in (walls, found.cpu_ms[name]))
        rows.append([name, f"{median(walls):.1f}", all_walls, cpus, verdict(median(walls), MOST_MS)])
    heads = ["job", "ms per update", "repetitions", "of it on a processor", "goal"]
    return f"""## Embedded: one process, no server

Wall-clock milliseconds per client update in the median version: the version's time divided by the number of updates
asked for. The column *of it on a processor* is the CPU time of the process, which does not depend on what else ran.
Goal: at most {MOST_MS:g} ms.

{table(heads, rows)}
{place(found.where)}
"""


def _first_run(found: FirstRun) -> str:
    rows = [[name, f"{d.seconds:.1f}", f"{d.report_seconds:.1f}", f"{d.encodes}", f"`{d.adapter_sha256[:12]}`"]
            for name, d in (("first", found.first), ("second", found.second))]  # fmt: skip
    heads = ["run", "s, whole command", "s, report", "images encoded", "adapter"]
    return f"""## Drawn images, first and second run

`quorate run experiments/shapes.yaml` with an empty cache, and then a second time.

{table(heads, rows)}
{place(found.where)}
"""


def _parts(repetitions: tuple[Repetition, ...], kind: str) -> str:
    by = [getattr(r, kind) for r in repetitions]
    rows = [[part, *(f"{parts[part]:.1f}" for parts in by)] for part in by[0]]
    return table(["part", *(f"repetition {i}" for i, _ in enumerate(by, 1))], rows)
