"""Retrieval after training on captions, and what the sums of `cca` reveal: docs/captions.md.

TABLE is a CSV file with the columns path, caption, owner and split (train or test), and one row per caption.
"""

import csv
import math
from collections.abc import Mapping
from contextlib import chdir
from dataclasses import dataclass
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any

import click
import torch
import yaml
from sklearn.metrics import roc_auc_score
from torch.nn import functional

import quorate
from quorate.api.functions import read
from quorate.compute.tensors import generator
from quorate.data.encoding._statistics import UnitParts, image_features
from quorate.data.encoding.features import Features
from quorate.infra import logs, settings
from quorate.infra.plugins import load
from quorate.learning.linear import cca
from quorate.learning.method import Examples
from quorate.learning.methods._moments import symmetric
from quorate.learning.retrieval import recalls
from quorate.models._inner_blocks import inner_blocks
from quorate.schemas.scores.retrieval import Recalls, RetrievalScores
from quorate.workers.execution.targets import encode_captions, mean_rows

RUNS: dict[str, dict[str, Any]] = {
    "cca": {"evaluate": {"every": 0, "alone": True}},
    "cca with masks": {"secure_aggregation": True},
    "cca without inner blocks": {"model": {"inner_blocks": False}},
    "fedavg": {"method": "fedavg"},
}
QUICK = {"every": 0, "alone": False}
FEW, DRAWS = (50, 100, 400), 5
RATES = (1e-4, 3e-4, 1e-3, 3e-3, 1e-2)
SHRINKAGES, SHARES = (0.01, *cca.SHRINKAGES, 3.0), (0.2, cca.SHARE, 0.9)
FOLDS, NEIGHBOURS = 9, 10
SUMMED, PROBES, RIDGE = (100, 400, 800, 1900), 200, 1e-6


@dataclass(frozen=True)
class Pairs:
    """The rows of a table, with absolute paths. params: more of the backbone."""

    rows: list[dict[str, str]]
    backbone: str | None
    params: Mapping[str, Any]

    def images(self, split: str) -> list[str]:
        return list(dict.fromkeys(row["path"] for row in self.rows if row["split"] == split))

    def experiment(self, train: list[str], test: list[str]) -> dict[str, Any]:
        """Write a table of these images into the current folder, and return what `init` makes of it."""
        splits = dict.fromkeys(train, "train") | dict.fromkeys(test, "test")
        with Path("pairs.csv").open("w", newline="", encoding="utf-8") as file:
            writer = csv.DictWriter(file, list(self.rows[0]))
            writer.writeheader()
            writer.writerows(row | {"split": splits[row["path"]]} for row in self.rows if row["path"] in splits)
        values = quorate.init("pairs.csv", backbone=self.backbone, verbose=False)
        values["model"]["backbone"].setdefault("params", {}).update(self.params)
        return values

    def scores(self, train: list[str], test: list[str], changes: Mapping[str, Any]) -> RetrievalScores:
        """Run it, and return its recalls. The main ones are among all test images."""
        changes = {"evaluate": QUICK, **changes}
        with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
            scores = quorate.run(self.experiment(train, test), verbose=False, **changes).details.retrieval
        assert scores and scores.pooled
        return scores

    def encoded(self, paths: list[str]) -> tuple[Examples, dict[str, cca.Projections]]:
        """Return the features of these images and their captions, and a model with and one without inner blocks."""
        with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
            experiment = read(self.experiment(self.images("train"), self.images("test")), None, {})
        backbone = load("quorate.models", experiment.model.backbone)
        features, statistics = Features(backbone, settings.read().cache), inner_blocks(backbone).statistics
        raw = image_features(features, with_statistics=True).images(list(map(Path, paths))).features
        texts = [[row["caption"] for row in self.rows if row["path"] == path] for path in paths]
        captions = encode_captions(texts, features)
        examples = Examples(UnitParts((backbone.dim, *statistics))(raw), mean_rows(texts, captions), captions)
        forms = {"inner blocks": statistics, "embedding only": ()}
        return examples, {name: cca.Projections(backbone.dim, 1.0, parts) for name, parts in forms.items()}


@click.group(help=__doc__, chain=True)
@click.argument("table", type=click.Path(exists=True, dir_okay=False, resolve_path=True, path_type=Path))
@click.option("--backbone", help="As in `quorate init`.")
@click.option("--params", default="{}", help="Parameters of the backbone, in YAML.")
@click.pass_context
def main(context: click.Context, table: Path, backbone: str | None, params: str) -> None:
    logs.set_up_library()
    with table.open(newline="", encoding="utf-8") as file:
        rows = [row | {"path": str(table.parent / row["path"])} for row in csv.DictReader(file)]
    context.obj = Pairs(rows, backbone, yaml.safe_load(params))


@main.command()
@click.pass_obj
def methods(pairs: Pairs) -> None:
    """Print the mean recall of each run."""
    for name, changes in RUNS.items():
        found = pairs.scores(pairs.images("train"), pairs.images("test"), changes)
        click.echo(f"{name}: {in_words(found.main)}\n  within each owner: {in_words(found.within_owners)}")


def in_words(found: Recalls) -> str:
    mean, alone = found.final["mean"], f"; alone {found.alone['mean']:.1%}" if found.alone else ""
    return f"{mean.value:.1%} ({mean.low:.1%} to {mean.high:.1%}); zero-shot {found.zero_shot['mean']:.1%}{alone}"


@main.command()
@click.pass_obj
def few(pairs: Pairs) -> None:
    """Print the gain of `cca` over zero-shot with few training images, for several draws."""
    for count in FEW:
        draws = (Random(seed).sample(pairs.images("train"), count) for seed in range(DRAWS))
        found = (pairs.scores(train, pairs.images("test"), {}).main for train in draws)
        gains = sorted(one.final["mean"].value - one.zero_shot["mean"] for one in found)
        click.echo(f"{count} images: {' '.join(f'{gain:+.1%}' for gain in gains)}")


@main.command()
@click.pass_obj
def unseen(pairs: Pairs) -> None:
    """Train without each owner in turn, and print how its test pairs are found among all; beside zero-shot."""
    test, owner_of = pairs.images("test"), {row["path"]: row["owner"] for row in pairs.rows}
    rows = [row for row in pairs.rows if row["split"] == "test"]
    texts, image_of_text = [row["caption"] for row in rows], torch.tensor([test.index(row["path"]) for row in rows])
    for method in ("zero_shot", "cca"):
        found = []
        for owner in sorted(set(owner_of.values())):
            parts = ([path for path in pairs.images(split) if owner_of[path] != owner] for split in ("train", "test"))
            with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
                result = quorate.run(pairs.experiment(*parts), method=method, evaluate=QUICK, verbose=False)
                images, distinct = torch.tensor(result.embed_images(test)), sorted(set(texts))
                vectors = torch.tensor(result.embed_texts(distinct))[list(map(distinct.index, texts))]
            found.append(recalls(images, vectors, image_of_text)[[owner_of[path] == owner for path in test]])
        to_text, to_image = torch.cat(found).mean(dim=0).view(2, -1).mean(dim=1)
        click.echo(f"{method}: text to image {to_image:.1%}, image to text {to_text:.1%}")


@main.command()
@click.pass_obj
def rates(pairs: Pairs) -> None:
    """Print the mean recall of `fedavg` for several learning rates. It uses no test image."""
    images = pairs.images("train")
    Random(0).shuffle(images)
    for lr in RATES:
        method = {"name": "fedavg", "params": {"lr": lr}}
        found = pairs.scores(images[PROBES:], images[:PROBES], {"method": method}).main
        click.echo(f"lr {lr:g}: {found.final['mean'].value:.1%}; zero-shot {found.zero_shot['mean']:.1%}")


@main.command()
@click.pass_obj
def candidates(pairs: Pairs) -> None:
    """Print the gain of `cca` over zero-shot for other settings, by cross-validation. It uses no test image.

    A fold has runs of neighbouring rows, as the published test has. Neighbours often have the same captions.
    """
    examples, forms = pairs.encoded(pairs.images("train"))
    numbers = torch.arange(len(examples))
    folds = [numbers // NEIGHBOURS % FOLDS == fold for fold in range(FOLDS)]
    for name, model in forms.items():
        whole, gains = cca.second_moments(model, examples), torch.zeros(len(SHARES), len(SHRINKAGES), 3)
        for held in (examples.select(numbers[fold]) for fold in folds):
            moments = whole - cca.second_moments(model, held)
            for row, share in enumerate(SHARES):
                gains[row] += cca.gains(model, list(cca.fit(moments, model.dim, SHRINKAGES, share)), held)
        for share, own in zip(SHARES, gains, strict=True):
            means = (
                f"{shrinkage:g}: {total / count:+.1%}"
                for shrinkage, (count, total, _) in zip(SHRINKAGES, own, strict=True)
            )
            click.echo(f"{name}, share {share:g}, by shrinkage: {', '.join(means)}")


@main.command()
@click.pass_obj
def leak(pairs: Pairs) -> None:
    """Print what a sum shows to somebody who has an image, with and without inner blocks."""
    examples, forms = pairs.encoded(pairs.images("train") + pairs.images("test"))
    for name, model in forms.items():
        for count in (count for count in SUMMED if count + PROBES <= len(examples)):
            auc, read_out, guessed = attack(model, examples, count)
            click.echo(f"{name}, {count} images: AUC {auc:.2f}; captions {read_out:.0%}, of others {guessed:.0%}")


def attack(model: cca.Projections, examples: Examples, count: int) -> tuple[float, float, float]:
    """Return the AUC of membership in a sum of so many images, and the captions found of members and of others.

    A member has a small leverage, and the regression of t on x gives its captions back. They are picked among those of
    all images. The share of the others is what the sum tells about any image of this kind.
    """
    order, probes = torch.randperm(len(examples), generator=generator(0)), min(PROBES, count)
    sent = cca.second_moments(model, examples.select(order[:count])).float()
    gram, width = symmetric(sent.double(), math.isqrt(2 * len(sent))), len(model.image_side.mean)
    probed = examples.select(torch.cat([order[:probes], order[-probes:]]))
    x = model.inputs(probed.x).double()
    values, vectors = torch.linalg.eigh(gram[:width, :width])
    solved = x @ vectors / (values.abs() + RIDGE) @ vectors.T  # rounding makes some values negative
    auc = roc_auc_score([1] * probes + [0] * probes, -(solved * x).sum(dim=1))
    picked = (solved @ gram[:width, width:-1] @ examples.y[:, :-1].double().T).argmax(dim=1)
    is_found = (functional.cosine_similarity(examples.y[picked, :-1], probed.y[:, :-1]) > 1 - 1e-5).float()
    return float(auc), float(is_found[:probes].mean()), float(is_found[probes:].mean())


if __name__ == "__main__":
    main()
