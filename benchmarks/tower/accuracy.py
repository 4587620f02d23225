"""What LoRA in the last block does to accuracy: `python -m benchmarks.tower.accuracy IMAGES`.

All runs start from the experiment that `quorate init` writes. The figures go to benchmarks/results/tower/.
"""

import json
import tempfile
from collections.abc import Mapping
from contextlib import chdir
from pathlib import Path
from typing import Any

import click

import quorate
from benchmarks.machine import here
from benchmarks.photos.experiments import LAST_ONLY
from benchmarks.tower.parts import IMAGES, RESULTS

LEARNING_RATES, VERSIONS, EVERY = (5e-4, 2e-3), 6, 2
"""Of LoRA. A version is one epoch of each owner."""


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


def _proposed(images: Path) -> dict[str, Any]:
    proposed = quorate.init(images, verbose=False) | {"use_all_labels": False}
    proposed["model"]["backbone"]["params"]["precision"] = "fp32"
    return proposed | {"evaluate": LAST_ONLY}


def _scores(row: Mapping[str, Any]) -> dict[str, Any]:
    return {key: row[key] for key in ("version", "validation", "accuracy")}


@click.command(help=__doc__)
@click.argument("images", type=IMAGES)
def main(images: Path) -> None:
    where = here().model_dump(mode="json")
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        found = {"images": images.name} | lora(images)
    text = json.dumps(found | {"where": where}, indent=1) + "\n"
    (RESULTS / "lora_accuracy.json").write_text(text, encoding="utf-8")
    click.echo(found)


if __name__ == "__main__":
    main()
