"""What the first sum of `logistic` shows to somebody who has an image: whether it was trained on, and with which label.

The labels are random, so no model could guess them. These are two simple tests, and better ones may find more.

Sums with and without folds are compared at the same number of images. At a real site they differ: without folds, only
the training images enter the sum, which by default are 3,000 of 5,000.
"""

from dataclasses import replace
from pathlib import Path

import click
import torch
from sklearn.metrics import roc_auc_score
from torch.nn import functional

from benchmarks import markdown
from benchmarks.photos.experiments import BACKBONE
from benchmarks.photos.sets import sets_in
from quorate.compute.tensors import generator
from quorate.data.encoding._statistics import UnitParts, image_features
from quorate.data.encoding.features import Features
from quorate.infra import settings
from quorate.infra.plugins import load
from quorate.learning.linear.admm import PRODUCTS
from quorate.learning.linear.folds import MODELS, learns
from quorate.learning.linear.moments import GRAM
from quorate.learning.method import INNER, Client, Examples
from quorate.learning.methods._moments import symmetric
from quorate.learning.methods.logistic import Logistic
from quorate.learning.setting import Setting, agree
from quorate.pixels.decoding import find_images
from quorate.schemas import experiment
from quorate.schemas.messages import ALL
from quorate.schemas.splits import FOLDS

CLASSES, PROBES, RIDGE = 4, 500, 1e-6
SIZES = (300, 700, 1000, 2000, 5000)


@click.command()
@click.argument("folder", type=click.Path(exists=True, file_okay=False, path_type=Path))
def main(folder: Path) -> None:
    """Print the results for sums over random images of the sets in FOLDER."""
    model = {"backbone": {"name": BACKBONE, "params": {"precision": "auto"}}, "inner_blocks": True}
    asked = experiment.Experiment.model_validate(
        {"name": "m", "sites": ["s"], "model": model, "method": {"name": "logistic"}}
    )
    features = Features(load("quorate.models", asked.model.backbone), settings.read().cache)
    agreed = experiment.Setting(experiment=asked, classes=tuple("abcd"), fingerprint=features.backbone.fingerprint)
    setting = agree(agreed, features)
    raw = image_features(features, with_statistics=True).images(find_images(sets_in(folder))[0]).features
    x = UnitParts((setting.dim, *setting.statistics))(torch.unique(raw, dim=0))  # a copy would count as trained on
    found = {size: read_from_sums(setting, x, size) for size in SIZES if size + PROBES <= len(x)}
    rows = [[f"{size:,}", *(f"{value:.2f}" for value in numbers.values())] for size, numbers in found.items()]
    click.echo(markdown.table(["images in the sum", *next(iter(found.values()), ())], rows))


def read_from_sums(setting: Setting, x: torch.Tensor, images: int) -> dict[str, float]:
    """The tests on a sum over so many of these features, with the embedding's part of it and with all parts.

    `member` is the AUC with which they tell its images from others, and `label` the share of labels that they read.
    `label_folds` is that share with all parts in a cross-validated run, without knowing the fold of an image.
    """
    x = x[torch.randperm(len(x), generator=generator(0))]
    y = torch.randint(CLASSES, (images,), generator=generator(1))
    setting = replace(
        setting, texts=torch.zeros(CLASSES, setting.dim), experiment=setting.experiment.with_all_labels(True)
    )
    method, examples = Logistic(Logistic.Params()), Examples(x[:images], y)
    model, fold_of = method.init(setting).tensors[ALL], torch.arange(images) % FOLDS
    sent = method.train(Client("all", 0, setting, model, examples, examples, folds=fold_of)).tensors
    count = min(PROBES, images)
    probes = torch.split(torch.cat([x[:count], x[-count:]]), [setting.dim, *setting.statistics], dim=1)
    distances, logits, by_fold = [], [], []
    for part, (features, triangle) in enumerate(zip(probes, (sent[GRAM], *sent[INNER + GRAM]), strict=True)):
        rows = functional.pad(features.double(), (0, 1), value=1.0)
        gram = symmetric(triangle.double(), rows.shape[1]) + RIDGE * images**0.5 * torch.eye(rows.shape[1])
        solved = torch.linalg.solve(gram, rows.T).T
        distances.append((solved * rows).sum(dim=1).abs().log())
        logits.append(solved[:count] @ sent[f"{INNER}{part}.{PRODUCTS}"][:, 0].double().T)
        by_fold.append(solved[:count] @ _of_folds(sent[f"{INNER}{part}.{PRODUCTS}"]).flatten(0, 1).T)
    found = {}
    for name, parts in {"embedding": 1, "inner_blocks": len(probes)}.items():
        found[f"member_{name}"] = roc_auc_score([0] * count + [1] * count, torch.stack(distances[:parts]).mean(dim=0))
        read = torch.stack(logits[:parts]).mean(dim=0).argmax(dim=1)
        found[f"label_{name}"] = float((read == y[:count]).float().mean())
    read = torch.stack(by_fold).mean(dim=0).argmax(dim=1) // FOLDS
    return found | {"label_folds": float((read == y[:count]).float().mean())}


def _of_folds(products: torch.Tensor) -> torch.Tensor:
    """The first candidate's sums (K, FOLDS, D + 1) of each fold, from those of the models that leave out two."""
    of_models = products.double().view(len(products), MODELS, -1, products.shape[2])[:, 1:, 0]
    return learns(torch.arange(FOLDS))[:, 1:].T.double().inverse() @ of_models


if __name__ == "__main__":
    main()
