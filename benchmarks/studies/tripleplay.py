"""TriplePlay where every owner has rare classes: the whole method, and each of its three parts switched off."""

from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks import icon_owners
from benchmarks.icon_owners import OWNERS
from benchmarks.study import Arm, Study

EPOCHS, VERSIONS, IMBALANCE = 2, 5, 20
GATE = {"adapter": "gate", "lr": 0.003, "weight_decay": 0, "epochs": EPOCHS}


def changed(**params: Any) -> dict[str, Any]:
    """TriplePlay with these params."""
    return {"name": "tripleplay", "params": {"epochs": EPOCHS, **params}}


METHODS = {
    "fedavg": {"name": "fedavg", "params": GATE},
    "tripleplay": changed(),
    "no generated features": changed(rare=0),
    "no low rank": changed(rank=0),
    "no attention": changed(adapter="linear"),
}


def measured(method: Mapping[str, Any], seed: int, cache: Path) -> dict[str, float]:
    """Accuracies, that on the owners' rare classes too, and megabytes."""
    images = icon_owners.divided("long_tailed", alpha=0.5, imbalance=IMBALANCE)
    report = icon_owners.run(method, images, seed, VERSIONS, cache)
    assert report.accuracy.tail is not None
    return {"rare classes": 100 * report.accuracy.tail, **icon_owners.numbers(report)}


ARMS: dict[str, Arm] = {m: partial(measured, asked) for m, asked in METHODS.items()}
PAIRS = tuple(
    ("tripleplay", other, number)
    for other in METHODS
    if other != "tripleplay"
    for number in ("own tests", "rare classes")
)


STUDY = Study(
    claim="An attention adapter, generated samples of rare classes, and low-rank training on a quantised base "
    "reach more accuracy with fewer resources and converge faster (PACS and a second data set; the paper's numbers "
    "could not be read).",
    setting=f"The icons of the demo, whose {OWNERS} owners are others here, by the partition `long_tailed` with an "
    f"imbalance of {IMBALANCE}. {VERSIONS} synchronous versions, {EPOCHS} epochs per update. *fedavg* trains the "
    "whole gate. Every arm has as many uploads, and those of low rank are smaller. Clients take more steps per "
    "epoch where features are generated. *rare classes*: accuracy on the test images of all owners' rare classes.",
    arms=ARMS,
    pairs=PAIRS,
    notes="Zero-shot has 59.2 ± 4.0 % on the owners' own tests, so only the whole gate gained anything in five "
    "versions. In 12 versions of five epochs, with one other seed, *fedavg* reached 72 % and *tripleplay* 62 %. "
    "The reason is the low rank, with `alpha` 16 as with 128 (two other seeds). The study `tripleplay_rank` has rank "
    "64.",
)
