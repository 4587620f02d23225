"""TriplePlay's low rank beside the whole gate: how much accuracy which number of bytes buys."""

from functools import partial

from benchmarks.icon_owners import OWNERS
from benchmarks.studies import tripleplay
from benchmarks.studies.tripleplay import EPOCHS, IMBALANCE, VERSIONS, changed, measured
from benchmarks.study import Arm, Study

METHODS = {
    "whole gate": tripleplay.METHODS["fedavg"],
    "rank 8": changed(rare=0),
    "rank 64": changed(rare=0, rank=64, alpha=512),
}

ARMS: dict[str, Arm] = {m: partial(measured, asked) for m, asked in METHODS.items()}
PAIRS = tuple(("rank 64", m, number) for m in METHODS if m != "rank 64" for number in ("own tests", "rare classes"))

STUDY = Study(
    claim="Low-rank training on a quantised base saves resources without a loss of accuracy.",
    setting=f"As in `tripleplay`: icons of {OWNERS} owners by the partition `long_tailed` with an imbalance of "
    f"{IMBALANCE}, {VERSIONS} synchronous versions, {EPOCHS} epochs per update. *whole gate* is `fedavg` with the "
    "adapter `gate`. *rank 8* is `tripleplay` with its default rank, and *rank 64* has `rank: 64, alpha: 512`; both "
    "have `rare: 0`, so no features are generated.",
    arms=ARMS,
    pairs=PAIRS,
    notes="With six more seeds, 5 to 10, *rank 64* was 1.9 ± 1.7 points above *rank 8* in *own tests*, and 0.4 ± 1.2 "
    "below *whole gate*.",
)
