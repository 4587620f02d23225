"""docs/benchmarks.md: each main figure once, with the release and machine that it was measured on."""

from collections.abc import Mapping
from statistics import mean, median
from typing import Any

from benchmarks import gpu, hostile, race, race_page
from benchmarks.intervals import SEEDS
from benchmarks.markdown import by_commit, stamp, table
from benchmarks.peers import failures, slow_site
from benchmarks.peers.comparison import QUORATE, summary
from benchmarks.peers.measurement import Peers
from benchmarks.stragglers import page as sites_page
from benchmarks.stragglers import results as sites
from quorate import __version__
from quorate.infra.terminal.formatting import counted

HEAD = """## The engine alone

`python -m benchmarks details` prints the full methods and all stored results of this section.
"""

AGGREGATORS = ("mean", "norm_bound", "median", "krum", "geometric_median", "centered_clipping")
ATTACKS = ("none", "sign flip", "same push", "false weight")
PEERS = ("flwr", "nvflare", "pfl")
ON_A_GPU = ("ViT-B-32", "ViT-L-14", "512 clients together", "training ViT-B-32", "JPEG of 500 pixels")
"""How the names of the figures that the page shows begin."""


def page(results: Mapping[str, Any]) -> str:
    """The page. results: of all benchmarks, by their names."""
    parts = [
        _peers(results["peers"]),
        slow_site.section(results["peers"].slow_site, "####") if results["peers"].slow_site else "",
        _recovery(results),
        _stragglers(results["race"]),
        _hostile(results["hostile"]),
        _gpu(results["gpu"]),
    ]
    return "\n".join([sites_page.section(sites.read(sites.FILE)), HEAD, *filter(None, parts)])


def _peers(found: Peers) -> str:
    if not (found.rounds and found.failures and found.simulation):
        return ""
    where = found.rounds.where
    peers = ", ".join(f"{name} {where.versions[name]}" for name in PEERS)
    runs, simulated = (counted(len(part.by_product()[QUORATE]), "run") for part in (found.rounds, found.simulation))
    seconds = found.simulation.by_product()
    ratios = ", ".join(f"{a / b:.2f}" for a, b in zip(seconds[QUORATE], seconds["pfl-research"], strict=False))
    return f"""### Beside other products

`python -m benchmarks peers` (Linux, root) gives each product the same work, with the best settings that we found.
The peers are {peers}. A ratio above 1 means that Quorate is slower.

{summary([*found.rounds.rows(), *found.simulation.rows()])}
- In a round, four owners add 1.0 to a model of 2 MiB. S3 is the fair comparison for a deployment. Only NVFLARE uses TLS
  here, and flwr starts a process for each task. Each figure is the median round of {runs}. {stamp(where)}
- A simulated owner takes one step with a linear head, in synchronous rounds. pfl-research has a process per core, and
  sums the updates in memory. Quorate has two threads and `clients_per_task: 250`, and stores and records each update.
  The products took turns for {simulated} each. The ratios were {ratios}, and the table has their median.
  To repeat them, run `python -m benchmarks.peers simulation --only quorate --only pfl`, and add runs with `--more`.
  The ratio depends on the processor, and we measured this commit only on a shared Xeon of 2.0 GHz.
  {by_commit(found.simulation.where)}

The next table has the time from a failure to the next round, in single runs. A round may close one second after three
of four owners have answered, except in the last row. {stamp(found.failures.where)}

{failures.summary(found.failures)}"""


def _recovery(results: Mapping[str, Any]) -> str:
    recovery, chaos = results["recovery"], results["chaos"]
    longest = max(longest for _, _, longest, _ in chaos.table())
    return f"""### Recovery

`python -m benchmarks recovery` kills real processes. A killed worker's task runs again after
{median(recovery.worker):.1f} s, and a standby replaces a killed orchestrator after {median(recovery.standby):.1f} s.
These are medians of {len(recovery.worker)} trials. {stamp(recovery.where)}

`make chaos MINUTES={chaos.minutes:g}` kills, freezes, slows and disconnects parts of a running stack,
and audits every run. With {len(chaos.blows)} faults, the audits found {counted(len(chaos.violations), "error")}.
The longest recovery took {longest:.1f} s. {stamp(chaos.where)}
"""


def _stragglers(found: race.Race) -> str:
    names = {"synchronous, 20": "synchronous", "k of n": "quorum of 10"}
    rows = [[names.get(mode, mode), *race_page.until(found, mode)] for mode in race.SPRINTERS]
    middle, low, high = race.times_faster(found, "FedBuff", "synchronous, 20")
    return f"""### Stragglers

In `python -m benchmarks sprint`, 60 simulated owners with 2 of 40 classes each train a linear head on synthetic points.
Twenty work at once, and the slowest takes about ten times as long as the median. The clock is simulated too.
The [modes](rounds.md#fedavg-fedbuff-and-fedasync) use `fedavg`, and FedBuff is not the default.

{table(["mode", f"simulated seconds to {100 * race.TARGET:.0f} % accuracy", "uploads"], rows)}
FedBuff is **{middle:.1f} times** ({low:.1f} to {high:.1f}) as fast as synchronous rounds, as a geometric mean
of the ratios of {len(SEEDS)} seeds. The intervals are 95 %. {stamp(found.where)}

We chose the task's difficulty, and tuned SGD's learning rate for synchronous rounds. **With AdamW, FedBuff did much
worse,** probably because fast owners keep suppressing the classes that they lack.
"""


def _hostile(held: hostile.Held) -> str:
    def accuracy(attack: str, rule: str) -> str:
        return f"{100 * mean(held.found[attack][rule].values()):.0f}"

    rows = [[f"`{rule}`", *(accuracy(attack, rule) for attack in ATTACKS)] for rule in AGGREGATORS]
    return f"""### Hostile owners

In `python -m benchmarks hostile`, two of ten owners attack `fedavg` on drawn images for ten versions. The table has the
honest owners' accuracy, within 4 points. {stamp(held.where)}

{table(["aggregator", *ATTACKS], rows)}
*Same push* steers every version towards one class. *False weight* is a sign flip that claims a million times the
images. The honest owners are IID, and their updates have a norm near 0.4; `bound` is 1.0 and `tau` 0.5.
With non-IID owners, `median` and `krum` mistake honest ones for hostile. A momentum of 0.9 lowers
`centered_clipping` to {accuracy("none", "centered_clipping, momentum 0.9")} % without any attack.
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
