"""What epsilon 3 costs with more and more images, beside Opacus, on the same test images: docs/privacy.md."""

import json
import shutil
from contextlib import chdir
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import Any

import click
import numpy as np
import torch
from torch.nn import functional

import quorate
from benchmarks.photos import private
from benchmarks.photos.experiments import DELTA, LAST_ONLY
from quorate.data.encoding._statistics import image_features
from quorate.data.encoding.features import Features
from quorate.infra import logs, settings
from quorate.infra.plugins import load
from quorate.models._inner_blocks import inner_blocks
from quorate.protection.accounting import least_noise
from quorate.schemas.base import Choice
from quorate.schemas.experiment import Model
from quorate.schemas.names import reading

EPSILON, TESTED, DRAWS = 3, 1000, 3
WEIGHTS = {"model": "ViT-B-32-quickgelu", "pretrained": "openai", "precision": "int8", "reduced_decoding": True}
BACKBONE = Choice(name="open_clip", params=WEIGHTS)
GRID = [(4**power, prior) for power in range(3, 8) for prior in (0.0, 0.3)]
"""As in `opacus_job`. Large sets need longer distances."""


@click.command()
@click.argument("images", type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.option("--size", "sizes", multiple=True, default=(500, 2000, 10_000), help="May be repeated.")
def main(images: Path, sizes: tuple[int, ...]) -> None:
    """IMAGES has class folders. A thousand random images test all models."""
    logs.set_up_library()
    files = sorted(path for path in images.rglob("*") if path.is_file())
    if len(files) < (needed := TESTED + max(sizes)):
        raise click.UsageError(f"{images} has {len(files):,} images, but {needed:,} are needed: use all of EuroSAT")
    drawn = [files[place] for place in np.random.default_rng(0).permutation(len(files))]
    for size in sizes:
        test, own = drawn[:TESTED], drawn[TESTED : TESTED + size]
        with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
            click.echo(json.dumps({"images": size} | of_quorate(own, test)))
        click.echo(json.dumps({"images": size} | of_opacus(own, test)))


def of_quorate(own: list[Path], test: list[Path]) -> dict[str, list[float]]:
    """Return the accuracy of each run of what `init --epsilon` writes, and of that with masks or without privacy."""
    for file in own:
        Path("images", file.parent.name).mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, Path("images", file.parent.name, file.name))
    written = quorate.init("images", epsilon=EPSILON, verbose=False)
    unmasked = written | {"model": {"backbone": BACKBONE.model_dump()}, "evaluate": LAST_ONLY}
    masked = unmasked | {"secure_aggregation": True}
    plain = {key: value for key, value in unmasked.items() if key != "privacy"}

    def accuracy(experiment: dict[str, Any]) -> float:
        answers = zip(test, quorate.run(experiment, verbose=False).predict(test), strict=True)
        return round(100 * fmean(reading(str(answer)) == reading(file.parent.name) for file, answer in answers), 1)

    runs = {"no privacy": [plain], "masks": [masked] * DRAWS, "no masks": [unmasked] * DRAWS}
    return {name: [*map(accuracy, experiments)] for name, experiments in runs.items()}


def of_opacus(own: list[Path], test: list[Path]) -> dict[str, Any]:
    """Return its results on the embedding, and on Quorate's inputs, which it gets centred at no cost to its budget."""
    features, trained = Features(load("quorate.models", BACKBONE), settings.read().cache), len(own) * 4 // 5
    raw = image_features(features, with_statistics=True).images([*own, *test]).features.float()
    widths = [features.backbone.dim, *inner_blocks(features.backbone).statistics]
    parts = [functional.normalize(part, dim=1) for part in torch.split(raw, widths, dim=1)]
    centred = [(x - x[:trained].mean(dim=0)) / x[:trained].std(dim=0).norm() for x in (parts[0], *parts[-4::2])]
    wide = functional.pad(torch.cat(centred, dim=1) / len(centred) ** 0.5, (0, 1), value=0.2)
    classes, y = np.unique([reading(file.parent.name) for file in (*own, *test)], return_inverse=True)
    zero_shot, found = features.scale() * features.texts(classes.tolist(), Model().prompts), {}
    for name, x in ("Opacus", parts[0]), ("Opacus with inner blocks", wide):
        train, val, tested = zip(*(t.tensor_split([trained, len(own)]) for t in (x, torch.from_numpy(y))), strict=True)
        data = {
            "train": train, "val": val, "test": [tested], "noise": {EPSILON: least_noise(EPSILON, DELTA)},
            "zero_shot": functional.pad(zero_shot, (0, x.shape[1] - widths[0])), "grid": GRID,
        }  # fmt: skip
        found[name] = private.result_of(data, features.cache.folder / "peers")[str(EPSILON)]
    return found


if __name__ == "__main__":
    main()
