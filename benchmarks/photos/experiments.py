"""The runs of each table. Those on the sets start from the experiment that `quorate init` writes.

OpenVINO computed most cached features of the stored tables without inner blocks, in float32. They differed from torch's
by 4e-6, which is far less than the cache's rounding to half precision.

The seven published sets are random samples. Most defaults were chosen on the training and validation images of their
fixed split, but the tolerance that ends a run was chosen on all images.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import product
from pathlib import Path
from typing import Any

import quorate
from quorate.api.functions import read
from quorate.infra import plugins
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.schemas.base import Choice
from quorate.schemas.experiment import Experiment, Model
from quorate.schemas.rounds import counts_for

Changes = dict[str, Any]

SEEDS, CONDITION_SEEDS = 5, 3
LAST_ONLY = {"every": 0, "alone": False, "personal": False}
CROWD = "100 owners"
"""The condition that takes so long that it has one seed."""

PROMPT_VERSIONS = 3
"""Rounds of a method whose steps pass through the text tower. Twenty take an hour on a CPU."""

EPSILONS, DELTA, DRAWS = (1, 3, 8), 1e-5, 3
PRIVATE_ARMS: dict[str, Changes] = {
    "masks, floor 4": {"secure_aggregation": True, "rounds": {"in_flight": 4, "quorum": 4, "floor": 4}},
    "masks, floor 2": {"secure_aggregation": True, "rounds": {"in_flight": 4, "quorum": 3, "floor": 2}},
    "no masks": {"rounds": {"in_flight": 4, "quorum": 3, "floor": 2}},
}
"""`quorate init` writes the rounds of the last two for four simulated owners. Real sites with masks get floor 3."""

DISTURBANCES = ("a quarter late", "a quarter absent", "secure aggregation")
SIGLIP2, SIGLIP2_SETS = "google/siglip2-base-patch16-224", ("blood-cells", "solar-cells", "trashnet")
RESNET_SETS = ("blood-cells", "eurosat")

BACKBONE = "google/siglip-base-patch16-224"
DOMAINS = ("art_painting", "cartoon", "photo", "sketch")
PAPER_ARMS: dict[str, tuple[Changes, int, int]] = {
    "zero-shot": ({"name": "zero_shot"}, 0, 0),
    "`fedclip`, preset `paper`": ({"name": "fedclip", "params": {"preset": "paper"}}, 200, 10),
    "`fedclip`, preset `default`": ({"name": "fedclip"}, 20, 5),
    "`logistic`": ({"name": "logistic"}, 20, 5),
}
"""The method, its versions, and how often it is evaluated."""


@dataclass(frozen=True)
class Cell:
    """One run, and its place in a table. draw: tells runs of one experiment apart, whose noise differs."""

    row: str
    column: str
    experiment: Experiment
    draw: int = 0


def default(sets: Sequence[Path]) -> Iterator[Cell]:
    """Exactly what `quorate init` writes."""
    for seed, folder in product(range(CONDITION_SEEDS), sets):
        yield Cell("logistic", folder.name, read(quorate.init(folder, verbose=False), None, {"seed": seed}))


def recommended(sets: Sequence[Path]) -> Iterator[Cell]:
    """With the split 60/20/20, as the reference of the other tables."""
    for seed, folder in product(range(SEEDS), sets):
        yield Cell("logistic", folder.name, read(_proposed(folder), None, {"seed": seed}))


def embedding(sets: Sequence[Path]) -> Iterator[Cell]:
    """The baselines of the tables that are measured without inner blocks."""
    for seed, folder in product(range(SEEDS), sets):
        yield Cell("logistic", folder.name, read(_on_embedding(folder), None, {"seed": seed}))


def visitors(sets: Sequence[Path]) -> Iterator[Cell]:
    """Each real owner in turn takes no part, and is scored on all its images."""
    for folder in filter(has_real_owners, sets):
        owners = sorted(path.name for path in folder.iterdir() if path.is_dir())
        rounds = dict.fromkeys(("in_flight", "quorum", "floor"), len(owners) - 1)
        for number, owner in enumerate(owners):
            changes = {"data": {"hold_out": [owner]}, "rounds": rounds, "evaluate": LAST_ONLY}
            yield Cell("logistic", folder.name, read(_proposed(folder), None, changes), number)


def disturbed(sets: Sequence[Path]) -> Iterator[Cell]:
    """The conditions that test the solver, with inner blocks and seed 0."""
    for folder, name in product(sets, DISTURBANCES):
        yield Cell(
            name, folder.name, read(_proposed(folder), None, _conditions(folder)[name] | {"evaluate": LAST_ONLY})
        )


def siglip2(sets: Sequence[Path]) -> Iterator[Cell]:
    backbone = {"name": SIGLIP2, "params": {"precision": "auto"}}
    for seed, folder in product(range(CONDITION_SEEDS), (folder for folder in sets if folder.name in SIGLIP2_SETS)):
        changes = {"seed": seed, "model": {"backbone": backbone}, "evaluate": LAST_ONLY}
        yield Cell("logistic", folder.name, read(_proposed(folder), None, changes))


def resnet(sets: Sequence[Path]) -> Iterator[Cell]:
    """The experiments only give the split."""
    for folder in (folder for folder in sets if folder.name in RESNET_SETS):
        yield Cell("resnet", folder.name, read(_proposed(folder), None, {}))


def private_features(sets: Sequence[Path]) -> Iterator[Cell]:
    """Privacy per image on the embedding, and on the embedding with the statistics.

    The statistics are not standardised, because their variances would have to come out of the privacy budget too.
    """
    for folder, epsilon in product(sets, EPSILONS[1:]):
        narrow = _private(folder, epsilon, PRIVATE_ARMS["masks, floor 4"])
        whole = Choice(name="benchmarks.photos.whole_feature:WholeFeature", params={"clip": narrow.model.backbone})
        arms: dict[str, Changes] = {"embedding": {"inner_blocks": True}, "with statistics": {"backbone": whole}}
        for name, changes in arms.items():
            model = Model.model_validate(narrow.model.model_copy(update=changes).model_dump())
            yield Cell(f"{epsilon}: {name}", folder.name, narrow.model_copy(update={"model": model}))


def has_real_owners(folder: Path) -> bool:
    return bool(_proposed(folder)["data"]["partition"]["name"] == "by_domain")


def conditions(sets: Sequence[Path]) -> Iterator[Cell]:
    for seed, folder in product(range(CONDITION_SEEDS), sets):
        for name, changes in _conditions(folder).items():
            if name != CROWD or not seed:
                experiment = read(_on_embedding(folder), None, changes | {"seed": seed, "evaluate": LAST_ONLY})
                yield Cell(name, folder.name, experiment)


def methods(sets: Sequence[Path]) -> Iterator[Cell]:
    """A method that needs public images gets those of the set before, so that it sees no test image."""
    in_other_tables = ("logistic", "lora")
    others = [name for name in plugins.names(FAMILIES["method"]) if not name.endswith(in_other_tables)]
    for name, (i, folder) in product(others, enumerate(sets)):
        changes: Changes = {"method": name, "evaluate": LAST_ONLY}
        method = plugins.load(FAMILIES["method"], Choice(name=name))
        if method.traits.needs_public and len(sets) == 1:
            continue
        if method.learns_words:
            changes["rounds"] = {"versions": PROMPT_VERSIONS}
        if method.traits.needs_public:
            changes["public"] = {"name": "folder", "params": {"root": sets[i - 1]}}
        yield Cell(name, folder.name, read(_on_embedding(folder), None, changes))


def privacy(sets: Sequence[Path]) -> Iterator[Cell]:
    """Only seed 0, because no setting was chosen on its test images.

    The stored cells have only one or two draws of the noise, whereas Opacus has ten. The draws' standard deviation was
    4.7, 0.7 and 1.1 points at the three epsilons, so a difference of 2 points may be chance.
    """
    for draw, folder, epsilon, (arm, changes) in product(range(DRAWS), sets, EPSILONS, PRIVATE_ARMS.items()):
        yield Cell(f"{epsilon}: {arm}", folder.name, _private(folder, epsilon, changes), draw)


def opacus(sets: Sequence[Path]) -> Iterator[Cell]:
    """The experiments only give the split and the budget.

    Opacus takes full-batch steps without a bias and, unlike Quorate, without private centring. Validation images choose
    its learning rate and start for each set and epsilon; on trashnet the lowest rate won.
    """
    for folder, epsilon in product(sets, EPSILONS):
        yield Cell(f"{epsilon}: Opacus", folder.name, _private(folder, epsilon, {}))


def icons(sets: Sequence[Path]) -> Iterator[Cell]:
    for seed, example in product(range(SEEDS), ("demo", "logistic")):
        experiment = read(example, None, {"seed": seed, "evaluate": LAST_ONLY})
        yield Cell(experiment.method.name, "icons", experiment)


def paper(pacs: Path) -> Iterator[Cell]:
    for (name, (method, versions, every)), domain in product(PAPER_ARMS.items(), DOMAINS):
        changes = {
            "data": {"params": {"root": pacs, "expect": None}, "hold_out": [domain]},
            "model": {"backbone": BACKBONE},
            "method": method,
            "rounds": {"versions": versions},
            "evaluate": LAST_ONLY | {"every": every},
        }
        yield Cell(name, domain, read("pacs_folder", None, changes))


ON_SETS: dict[str, Callable[[Sequence[Path]], Iterator[Cell]]] = {
    table.__name__: table
    for table in (
        default, recommended, visitors, disturbed, siglip2, resnet, private_features,
        embedding, conditions, icons, methods, privacy, opacus,
    )
}  # fmt: skip


@cache
def _proposed(folder: Path) -> Changes:
    """With the split 60/20/20 and without int8, so that all methods and baselines share images and features.

    They also share the rounds: all 20, with a quorum of three quarters.
    """
    proposed = quorate.init(folder, verbose=False) | {"use_all_labels": False}
    proposed["rounds"] = {"versions": 20, **counts_for(proposed["rounds"]["in_flight"], spares_one=False)}
    if params := proposed["model"]["backbone"].get("params"):
        params["precision"] = "auto"
    return proposed


def _on_embedding(folder: Path) -> Changes:
    return _proposed(folder) | {"model": _proposed(folder)["model"] | {"inner_blocks": False}}


def _conditions(folder: Path) -> dict[str, Changes]:
    owners = _proposed(folder)["rounds"]["in_flight"]
    classes = sorted({file.parent.name for file in folder.rglob("*") if file.is_file()})
    uneven = {"name": "lognormal", "params": {"sigma": 0, "jitter": 0.3}}
    return {
        "class names without meaning": {"data": {"params": {"classes": {c: f"qx{i}" for i, c in enumerate(classes)}}}},
        "Dirichlet(0.1), 4 owners": _simulated_owners(4, alpha=0.1),
        CROWD: _simulated_owners(100, alpha=0.5),
        "a quarter late": {
            "rounds": {"quorum": max(1, 3 * owners // 4), "floor": 1, "grace_s": 0},
            "simulate": {"latency": uneven},
        },
        "a quarter absent": {"rounds": {"floor": 1, "max_staleness": 0}, "simulate": {"dropout": 0.25}},
        "secure aggregation": {"rounds": {"quorum": owners, "floor": owners}, "secure_aggregation": True},
    }


def _private(folder: Path, epsilon: float, changes: Changes) -> Experiment:
    """With privacy per image. All sets get four owners: two for each of two domains, or simulated ones for three."""
    changes = changes | {"privacy": {"epsilon": epsilon, "delta": DELTA, "unit": "image"}, "evaluate": LAST_ONLY}
    if _proposed(folder)["rounds"]["in_flight"] == 2:
        changes["data"] = {"partition": {"name": "by_domain", "params": {"clients_per_domain": 2}}}
    if _proposed(folder)["rounds"]["in_flight"] == 3:
        changes["data"] = _simulated_owners(4, alpha=0.5)["data"]
    return read(_on_embedding(folder), None, changes)


def _simulated_owners(count: int, alpha: float) -> Changes:
    return {
        "data": {"partition": {"name": "dirichlet", "params": {"clients": count, "alpha": alpha}}},
        "rounds": {"in_flight": count, "quorum": 3 * count // 4, "floor": count // 2},
    }
