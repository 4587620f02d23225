"""Compares learning rates on the clients' validation splits of the demo, never on a test split.

The seeds are not those of the accuracy table. Not part of `make bench`: `python -m benchmarks tuning`.
"""

import json
from collections import defaultdict
from pathlib import Path
from statistics import mean

import torch

from benchmarks import process
from benchmarks.markdown import table
from quorate.schemas.run_records import Event

SEEDS = (10, 11, 12)
RATES: dict[str, tuple[float, ...]] = {
    "fedclip, params: {epochs: 1, ": (1e-3, 3e-3, 1e-2),
    "fedclip, params: {epochs: 5, ": (1e-3, 3e-3),
}
"""By method, up to its learning rate."""


def tune(results: Path, cache: Path) -> None:
    """Do the runs that are missing in the results, and save after each."""
    torch.set_num_threads(1)
    found = read(results)
    for method in (f"{{name: {name}lr: {lr:g}}}}}" for name, rates in RATES.items() for lr in rates):
        for seed in SEEDS:
            if f"{method} {seed}" not in found:
                found[f"{method} {seed}"] = validation(method, seed, cache)
                results.write_text(json.dumps(found, indent=1) + "\n", encoding="utf-8")


def validation(method: str, seed: int, cache: Path) -> float:
    """Mean over the clients of their last reported accuracy on their validation images, 0 to 1."""
    last: dict[str, float] = {}

    def watch(event: Event) -> None:
        if event.event == "accepted" and "validation" in event.facts["metrics"]:
            last[str(event.client)] = event.facts["metrics"]["validation"]

    asked = process.read("demo", f"seed={seed}", f"method={method}", "evaluate={every: 0, final: false}")
    process.run(asked, cache, watch)
    return mean(last.values())


def section(found: dict[str, float]) -> str:
    """Its part of the full report."""
    by: dict[str, list[float]] = defaultdict(list)
    for key, value in found.items():
        by[key.rpartition(" ")[0]].append(100 * value)
    rows = [[f"`{name}`", f"{mean(values):.1f}", ", ".join(f"{v:.1f}" for v in values)] for name, values in by.items()]
    return f"""## Learning rates

`experiments/demo.yaml` with other learning rates, by the mean accuracy on the clients' *validation* images. The seeds
({SEEDS[0]} to {SEEDS[-1]}) are not those of the accuracy table. The preset `default` has the learning rate 0.003 and
one epoch: on drawn images with six of each class per owner, more epochs gained nothing. The demo's owners have two.

{table(["`--set method=`", "mean, %", "by seed"], rows)}
"""


def read(path: Path) -> dict[str, float]:
    return dict(json.loads(path.read_text(encoding="utf-8"))) if path.exists() else {}
