"""docs/benchmarks.md: each main figure once, with the release and machine that it was measured on."""

from collections import defaultdict
from collections.abc import Mapping
from statistics import mean, median
from typing import Any

from benchmarks import gpu, hostile, race, race_page
from benchmarks.machine import Where
from benchmarks.markdown import release, table
from benchmarks.peers import failures
from benchmarks.peers.comparison import summary
from benchmarks.peers.measurement import Peers
from quorate import __version__
from quorate.infra.terminal.formatting import counted

HEAD = """## The engine alone

`make bench` measures the engine without a published model, and writes the rest of this page.
`python -m benchmarks details` prints the full method, every repetition and the machine's load from the stored results,
and older measurements, such as those on icons and on a GPU. Brackets name the release of Quorate and the machine.
Intervals are 95 %, over five seeds.
"""

PEERS = ("flwr", "nvflare", "pfl")
ON_A_GPU = ("ViT-B-32", "ViT-L-14", "512 clients together", "training ViT-B-32", "JPEG of 500 pixels")
"""How the names of the figures that the page shows begin."""


def page(results: Mapping[str, Any]) -> str:
    """The page. results: of all benchmarks, by their names."""
    parts = [
        _peers(results["peers"]),
        _scale(results),
        _recovery(results),
        _stragglers(results["race"]),
        _hostile(results["hostile"]),
        _gpu(results["gpu"]),
    ]
    return "\n".join([HEAD, *filter(None, parts)])


def _peers(found: Peers) -> str:
    if not (found.rounds and found.failures and found.simulation):
        return ""
    where = found.rounds.where
    peers = ", ".join(f"{name} {where.versions[name]}" for name in PEERS)
    return f"""### Beside other products

`python -m benchmarks peers` (Linux, root) gives each product the same work in turn, with the best settings that
were found. Figures are medians. {_measured(where)} Peers: {peers}.

{summary([*found.rounds.rows(), *found.simulation.rows()])}
- In a round, the processes of four owners add 1.0 to a model of 2 MiB. A folder works only on one machine, so S3 is
  the fair comparison for a deployment. Only NVFLARE uses TLS here. flwr starts a process for each task.
- A simulated owner takes one step with a linear head. pfl-research sums updates in memory, on both cores. Quorate
  uses one, and stores, checks and records each update, so that a run can resume and be audited.
  {_measured(found.simulation.where)}

Time from a failure to the next round, one run each. A round may close one second after three of four owners have
answered, except in the last row. {_measured(found.failures.where)}

{failures.summary(found.failures)}"""


def _scale(results: Mapping[str, Any]) -> str:
    few, *_, many = results["memory"].costs["all"]
    faster = {c.adapter: median(c.faster(0)) for c in results["many"].cases if (c.dim, c.epochs) == (512, 1)}
    soak = results["soak"]
    growing = ", ".join(series.what for series in soak.series if not series.flat)
    lines = {
        "throughput": f"Two workers deliver {median(r.updates for r in results['throughput'].repetitions):.0f} "
        "asynchronous updates of 2 MiB per second through S3.",
        "many": f"Training 64 owners together is {faster['linear']:.1f} times as fast for linear heads, and "
        f"{faster['gate']:.1f} times for gates (features of length 512).",
        "memory": f"One process peaks at {few.peak_mb:.0f} MB with {few.clients} owners, and {many.peak_mb:.0f} MB "
        f"with {many.clients:,}.",
        "soak": f"In {soak.minutes:.0f} minutes of `make soak` ({soak.versions:,} versions), memory, Redis keys and "
        f"objects stayed flat{f', except {growing}' if growing else ''}.",
    }
    by_machine: dict[str, str] = defaultdict(str)
    for name, text in lines.items():
        by_machine[_measured(results[name].where)] += f"- {text}\n"
    return "### Scale\n" + "".join(f"\n{machine}\n\n{items}" for machine, items in by_machine.items())


def _recovery(results: Mapping[str, Any]) -> str:
    recovery, chaos = results["recovery"], results["chaos"]
    longest = max(longest for _, _, longest, _ in chaos.table())
    return f"""### Recovery

The task of a killed worker runs again after {median(recovery.worker):.1f} s. A standby takes over from a killed
orchestrator after {median(recovery.standby):.1f} s. {_measured(recovery.where)}

`make chaos` kills, freezes, slows and disconnects parts of a running stack, and audits every run. In
{chaos.minutes:.0f} minutes, {len(chaos.blows)} faults caused {len(chaos.violations)} violations, and the longest
recovery took {longest:.1f} s. {_measured(chaos.where)}
"""


def _stragglers(found: race.Race) -> str:
    rows = [[mode, f"{rounds['in_flight']}", *race_page.until(found, mode)[::2]] for mode, rounds in race.MODES.items()]
    middle, low, high = race.times_faster(found, "FedBuff", "synchronous, 20")
    return f"""### Stragglers

With 20 owners in flight on both sides, FedBuff reaches the target **{middle:.1f} times** ({low:.1f} to {high:.1f}) as
fast as synchronous rounds. {_measured(found.where)}

![Accuracy over virtual time, a line per mode](images/race.png)

Sixty simulated owners, each with 2 of 40 classes, train a linear head on synthetic points. The slowest takes about ten
times as long as the median. The noise was chosen so that the synchronous mode needs about a minute, and the learning
rate was tuned for that mode.

{table(["mode", "in flight", f"virtual seconds to {100 * race.TARGET:.0f} %", "uploads"], rows)}
The owners use SGD. With AdamW, FedBuff did much worse, probably because fast owners keep suppressing the classes
that they lack.
"""


def _hostile(held: hostile.Held) -> str:
    alike = defaultdict(list)
    for rule in hostile.RULES:
        alike[*(f"{100 * mean(held.found[attack][rule].values()):.0f}" for attack in hostile.ATTACKS)].append(rule)
    rows = [["; ".join(rules), *figures] for figures, rules in alike.items()]
    return f"""### Hostile owners

Accuracy of the honest owners in percent, when two of ten attack `fedavg` on drawn images for ten versions. Honest
updates have a norm near 0.4; `bound` is 1.0 and `tau` 0.5. {_measured(held.where)}

{table(["aggregator", *hostile.ATTACKS], rows)}
*Same push* steers every version towards one class. *Blow* is an update a million times too long. *False weight* is a
sign flip that claims a million times the images. Intervals are ± 1 to 4 points. The owners are alike; if they differ,
`median` and `krum` mistake honest ones for hostile.
"""


def _gpu(found: gpu.Card) -> str:
    """Nothing, unless a card has measured this release."""
    if found.version != __version__:
        return ""
    shown = (rate for rate in found.rates if rate.what.startswith(ON_A_GPU) and rate.precision != "fp16")
    rows = [[rate.what, rate.precision, f"{rate.figure:,.0f} {rate.unit}"] for rate in shown]
    return f"""### On a GPU

These figures are from release {found.version} on one {found.device}, with random weights.
`python -m scripts.bench_gpu` measures them in ten minutes.

{table(["what", "precision", "figure"], rows)}"""


def _measured(where: Where) -> str:
    cpu = where.cpu.replace("(R)", "").partition(" Processor")[0]
    return f"_({release(where)}, {cpu}, {counted(where.cores, 'core')})_"
