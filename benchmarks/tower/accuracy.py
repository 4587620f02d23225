"""What the faster ways do to accuracy: `python -m benchmarks.tower.accuracy lora|bf16 IMAGES`.

All runs start from the experiment that `quorate init` writes. The figures go to benchmarks/results/tower/.
"""

import json
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import chdir
from pathlib import Path
from typing import Any
from unittest.mock import patch

import click
import torch
from torch import nn

import quorate
from benchmarks.machine import here
from benchmarks.photos.experiments import LAST_ONLY, SEEDS
from benchmarks.tower.parts import IMAGES, RESULTS
from benchmarks.tower.timing import SIGLIP
from quorate.infra import settings
from quorate.orchestrator.api.functions import read
from quorate.workers import device
from quorate.workers.data.features import Encoded, Features
from quorate.workers.data.owners import read_owners
from quorate.workers.models import _packed
from quorate.workers.models.open_clip import OpenClip

LEARNING_RATES, VERSIONS, EVERY = (5e-4, 2e-3), 6, 2
"""Of LoRA. A version is one epoch of each owner."""

CHECKED = 4
"""Images on which the stand-in for bf16 is compared with the kernels."""

Table = Mapping[Path, torch.Tensor]


def lora(images: Path) -> dict[str, Any]:
    """LoRA in the last block beside `logistic`, on one split. Validation images choose learning rate and version."""
    proposed = _proposed(images)
    linear = quorate.run(proposed, verbose=False)
    tried = []
    for lr in LEARNING_RATES:
        adapter = {"name": "lora", "params": {"blocks": 1}}
        method = {"name": "fedavg", "params": {"adapter": adapter, "lr": lr, "batch": 8, "epochs": 1}}
        changes: dict[str, Any] = {"method": method, "rounds": {"versions": VERSIONS}, "evaluate": {"every": EVERY}}
        tried += [{"lr": lr} | _scores(row) for row in quorate.run(proposed, **changes, verbose=False).history]
    best = max(tried, key=lambda row: row["validation"])
    return {"logistic": _scores(linear.history[-1]), "lora": best, "tried": tried}


def bf16(images: Path) -> dict[str, Any]:
    """`logistic` on features in fp32, in bf16, and with every other owner in bf16, for several seeds."""
    proposed, cache, found = _proposed(images), settings.read().cache, dict[str, list[float | None]]()
    data = read(proposed, None, {}).data
    assert data is not None
    owners = [read_owners(data, seed=seed, cache=cache).clients.values() for seed in range(SEEDS)]
    paths = [path for owner in owners[0] for path in owner.images.paths]
    exact = dict(zip(paths, Features(_siglip("fp32"), cache).images(paths).features, strict=True))
    is_native = device.has_fast_bf16(device.tested()[0])
    rounded, kernels = _in_bf16(paths, stand_in=not is_native), _in_bf16(paths[:CHECKED], stand_in=False)
    for seed, clients in enumerate(owners):
        mixed = {path: (exact, rounded)[i % 2][path] for i, owner in enumerate(clients) for path in owner.images.paths}
        for name, table in {"fp32": exact, "bf16": rounded, "mixed": mixed}.items():
            found.setdefault(name, []).append(_accuracy(proposed, seed, table))
    distances = {
        "bf16 from fp32": _distance(rounded, exact),
        "kernels from fp32": _distance(kernels, exact),
        "kernels from bf16": _distance(kernels, rounded),
    }
    return {"stand_in": not is_native, "accuracy": found, "distance": distances}


def _siglip(precision: str) -> OpenClip:
    return OpenClip(OpenClip.Params.model_validate({**SIGLIP.params, "precision": precision}))


def _proposed(images: Path) -> dict[str, Any]:
    proposed = quorate.init(images, verbose=False) | {"use_all_labels": False}
    proposed["model"]["backbone"]["params"]["precision"] = "fp32"
    return proposed | {"evaluate": LAST_ONLY}


def _scores(row: Mapping[str, Any]) -> dict[str, Any]:
    return {key: row[key] for key in ("version", "validation", "accuracy")}


def _accuracy(proposed: dict[str, Any], seed: int, table: Table) -> float | None:
    with patch.object(Features, "images", lambda _, paths: Encoded(torch.stack([table[path] for path in paths]), 0)):
        return quorate.run(proposed, seed=seed, verbose=False).accuracy


def _in_bf16(paths: Sequence[Path], *, stand_in: bool) -> Table:
    """The features of `precision: auto` on a device with bf16. stand_in: is three times as fast as emulated kernels."""
    with (
        tempfile.TemporaryDirectory() as cache,
        patch.object(device, "has_fast_bf16", lambda _: True),
        patch.object(_packed, "_pack", _rounding_product if stand_in else _packed._pack),
    ):
        return dict(zip(paths, Features(_siglip("auto"), Path(cache)).images(paths).features, strict=True))


def _rounding_product(layer: nn.Linear, *_: object) -> _packed.Product:
    """Like the kernels, it rounds inputs, weights and outputs to bf16, and adds in fp32."""
    weight, bias = (tensor.bfloat16().float() for tensor in (layer.weight, layer.bias))

    def product(x: torch.Tensor) -> torch.Tensor:
        with torch.autocast("cpu", enabled=False):
            return nn.functional.linear(x.bfloat16().float(), weight, bias).bfloat16()

    return product


def _distance(table: Table, reference: Table) -> float:
    """The mean length of the difference of two features, relative to their length."""
    each = [(row - reference[path]).norm() / reference[path].norm() for path, row in table.items()]
    return round(float(torch.stack(each).mean()), 5)


@click.command(help=__doc__)
@click.argument("part", type=click.Choice(["lora", "bf16"]))
@click.argument("images", type=IMAGES)
def main(part: str, images: Path) -> None:
    where = here().model_dump(mode="json")
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        found = {"images": images.name} | (lora if part == "lora" else bf16)(images)
    text = json.dumps(found | {"where": where}, indent=1) + "\n"
    (RESULTS / f"{part}_accuracy.json").write_text(text, encoding="utf-8")
    click.echo(found)


if __name__ == "__main__":
    main()
