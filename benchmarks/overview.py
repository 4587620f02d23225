"""docs/benchmarks.md: each main figure once, with the machine that it was measured on."""

from collections.abc import Mapping
from statistics import mean
from typing import Any

from benchmarks import gpu, hostile, race
from benchmarks.intervals import SEEDS
from benchmarks.markdown import stamp, table
from benchmarks.peers import slow_site
from benchmarks.peers.comparison import QUORATE, summary
from benchmarks.peers.measurement import Peers
from benchmarks.stragglers import page as sites_page
from benchmarks.stragglers import results as sites
from quorate import __version__
from quorate.infra.terminal.formatting import counted

AGGREGATORS = ("mean", "norm_bound", "median", "krum", "geometric_median", "centered_clipping")
ATTACKS = ("none", "sign flip", "same push", "false weight")
PEERS = ("flwr", "nvflare", "pfl")
ON_A_GPU = ("ViT-B-32", "ViT-L-14", "512 clients together", "training ViT-B-32", "JPEG of 500 pixels")
"""How the names of the figures that the page shows begin."""


def page(results: Mapping[str, Any]) -> str:
    """The page. results: of all benchmarks, by their names."""
    peers = results["peers"]
    parts = [
        sites_page.section(sites.read(sites.FILE)),
        _peers(peers),
        slow_site.summary(peers.slow_site) if peers.slow_site else "",
        _stragglers(results["race"]),
        _hostile(results["hostile"]),
        _gpu(results["gpu"]),
    ]
    return "\n".join(filter(None, parts))


def _peers(found: Peers) -> str:
    if not (found.rounds and found.simulation):
        return ""
    where = found.rounds.where
    *peers, last = (f"{name} {where.versions[name]}" for name in PEERS)
    runs, simulated = (counted(len(part.by_product()[QUORATE]), "run") for part in (found.rounds, found.simulation))
    return f"""## Beside other products

`python -m benchmarks peers` (Linux, root) gives the same work to {", ".join(peers)} and {last},
with the best settings that we found. A ratio below 1 means that Quorate is faster.

{summary([*found.rounds.rows(), *found.simulation.rows()])}
In the first three rows, four owners only add 1.0 to a model of 2 MiB. S3 is the fair comparison for a deployment, and
only NVFLARE uses TLS here. Each product had {runs}. {stamp(where)}

In the last row, each owner takes one step with a linear head. These are medians of {simulated}, and the ratio depends
on the processor. {stamp(found.simulation.where)}
"""


def _stragglers(found: race.Race) -> str:
    middle, low, high = race.times_faster(found, "FedBuff", "synchronous, 20")
    return f"""## Stragglers

In `python -m benchmarks sprint`, 60 simulated owners with 2 of 40 classes each train a linear head on synthetic points.
The slowest takes about ten times as long as the median. [FedBuff](reference/rounds.md#modes), which is not
the default, reached {100 * race.TARGET:.0f} % accuracy **{middle:.1f} times** as fast as synchronous rounds. Over
{len(SEEDS)} seeds, the 95 % interval is {low:.1f} to {high:.1f}. {stamp(found.where)}

We chose the task's difficulty, and tuned SGD's learning rate for synchronous rounds. **With AdamW, FedBuff did much
worse,** probably because fast owners keep suppressing the classes that they lack.
"""


def _hostile(held: hostile.Held) -> str:
    def accuracy(attack: str, rule: str) -> str:
        return f"{100 * mean(held.found[attack][rule].values()):.0f}"

    rows = [[f"`{rule}`", *(accuracy(attack, rule) for attack in ATTACKS)] for rule in AGGREGATORS]
    return f"""## Hostile owners

In `python -m benchmarks hostile`, two of ten owners attack `fedavg` on drawn images. The table has the honest owners'
accuracy in percent with each [aggregator](plugins/aggregator.md), to within 4 points. {stamp(held.where)}

{table(["aggregator", *ATTACKS], rows)}
*Same push* steers every version towards one class. *False weight* is a sign flip that claims a million times the
images. The honest owners have similar data here. If theirs differ, `median` and `krum` mistake them for hostile ones.
Momentum lowered `centered_clipping` to {accuracy("none", "centered_clipping, momentum 0.9")} % without any attack.
"""


def _gpu(found: gpu.Card) -> str:
    """Nothing, unless a card has measured this release."""
    if found.version != __version__:
        return ""
    shown = (rate for rate in found.rates if rate.what.startswith(ON_A_GPU) and rate.precision != "fp16")
    rows = [[rate.what, rate.precision, f"{rate.figure:,.0f} {rate.unit}"] for rate in shown]
    return f"""## On a GPU

These figures are from one {found.device}, with random weights.
`python -m scripts.bench_gpu` measures them in ten minutes.

{table(["what", "precision", "figure"], rows)}"""
