"""The frozen probe of the method `lora` beside a tuned logistic regression on the same labels: docs/lora.md."""

import warnings
from pathlib import Path

import click
import numpy as np
import torch
from sklearn.linear_model import LogisticRegressionCV

from quorate.data.encoding._statistics import UnitParts, image_features
from quorate.data.encoding.features import Features
from quorate.infra import settings
from quorate.infra.plugins import load
from quorate.learning.linear import frozen_probe
from quorate.models._inner_blocks import inner_blocks
from quorate.schemas.base import Choice

WEIGHTS = {"model": "ViT-B-32-quickgelu", "pretrained": "openai", "precision": "auto", "reduced_decoding": True}
SPLITS = 8


@click.command()
@click.argument("sets", nargs=-1, required=True, type=click.Path(exists=True, path_type=Path))
def main(sets: tuple[Path, ...]) -> None:
    """Print both accuracies for each of SETS, as the mean over random halves."""
    features = Features(load("quorate.models", Choice(name="open_clip", params=WEIGHTS)), settings.read().cache)
    widths = (features.backbone.dim, *inner_blocks(features.backbone).statistics)
    for root in sets:
        files = sorted(path for path in root.rglob("*") if path.is_file())
        x = UnitParts(widths)(image_features(features, with_statistics=True).images(files).features.float())
        y = torch.from_numpy(np.unique([file.parent.name for file in files], return_inverse=True)[1])
        probe, logistic = 100 * np.mean([_accuracies(x, y, widths, seed) for seed in range(SPLITS)], axis=0)
        click.echo(f"{root.name}: probe {probe:.1f}, logistic regression {logistic:.1f}")


def _accuracies(x: torch.Tensor, y: torch.Tensor, widths: tuple[int, ...], seed: int) -> tuple[float, float]:
    train, test = torch.from_numpy(np.random.default_rng(seed).permutation(len(y))).chunk(2)
    dim, *statistics = widths
    moments = frozen_probe.mean_moments("", [frozen_probe.inputs(x[train], dim)], y[train], int(y.max()) + 1)
    penalties = frozen_probe.PENALTY / len(train) / frozen_probe.input_shares(dim, statistics)
    probe = frozen_probe.Probe({frozen_probe.PROBE: frozen_probe.Moments.of("", moments).probe(penalties)}, dim)
    z = (x - x[train].mean(dim=0)) / x[train].std(dim=0) / x.shape[1] ** 0.5
    z = z @ torch.linalg.qr(z[train].T).Q  # gives the same fit, sooner
    with warnings.catch_warnings(action="ignore"):
        logistic = LogisticRegressionCV(alphas=[1 / c for c in (3, 30, 300, 3000)], max_iter=500).fit(
            z[train], y[train]
        )
    return float((probe(x[test]).argmax(dim=1) == y[test]).float().mean()), logistic.score(z[test], y[test])


if __name__ == "__main__":
    main()
