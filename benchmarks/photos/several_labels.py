"""Several labels per image, on images outside the run: `python -m benchmarks.photos.several_labels SET...`.

A set is a folder whose `labels.csv` has the columns `path` and `labels`, separated by semicolons. Each fifth of the
images is kept out in turn, and `quorate init` and `quorate run` get the others. The baseline is scikit-learn's logistic
regression on the pooled, standardised features with inner blocks. A quarter of its images choose its penalty.

docs/photos.md has the AUC if every owner records all labels. If each records half of them, it was 63.8 on the X-rays
and 97.6 on the aerial images, against 62.5 and 97.5 with pooled data. Nothing was tuned on these sets.
"""

import csv
import tempfile
from collections.abc import Iterator
from contextlib import chdir
from dataclasses import dataclass
from itertools import combinations
from pathlib import Path
from typing import Any

import click
import numpy as np
import numpy.typing as npt
from sklearn.linear_model import LogisticRegression
from sklearn.metrics import average_precision_score, f1_score, recall_score, roc_auc_score

import quorate
from benchmarks.markdown import table
from benchmarks.photos.experiments import THREE_UPDATES
from quorate.data.encoding._statistics import image_features
from quorate.data.encoding.features import Features
from quorate.infra import settings
from quorate.infra.plugins import load
from quorate.schemas.experiment import Model
from quorate.schemas.objective import PRESENT, UNKNOWN

Numbers = npt.NDArray[np.float64]
Labels = npt.NDArray[np.int8]
Mask = npt.NDArray[np.bool_]

FOLDS, OWNERS, PARTS = 5, 4, 7
INVERSE_PENALTIES = (1, 3, 10, 100, 1000)
SIGLIP = {"name": "google/siglip-base-patch16-224", "params": {"precision": "int8", "reduced_decoding": True}}
HEAD = ["set", "labels", "model", "AUC", "mAP", "sensitivity", "specificity", "F1"]


@dataclass(frozen=True)
class LabelledSet:
    """Images with the names of their labels, and y: (N, K)."""

    paths: list[Path]
    names: list[str]
    y: Labels

    @classmethod
    def read(cls, folder: Path) -> "LabelledSet":
        """Return the set in a folder."""
        with (folder / "labels.csv").open(newline="", encoding="utf-8") as file:
            rows = [(folder / row["path"], set(row["labels"].split(";")) - {""}) for row in csv.DictReader(file)]
        names = sorted(set().union(*(labels for _, labels in rows)))
        y = np.array([[name in labels for name in names] for _, labels in rows], dtype=np.int8)
        return cls([path for path, _ in rows], names, y)

    def half_known(self) -> Labels:
        """Return y if each label is recorded by two of the owners. Images belong to the owners in turn."""
        pairs, owners = list(combinations(range(OWNERS), 2)), np.arange(len(self.y)) % OWNERS
        pairs = [pair for first in range(len(pairs) // 2) for pair in (pairs[first], pairs[-1 - first])]
        is_recorded = np.stack([np.isin(owners, pairs[k % len(pairs)]) for k in range(len(self.names))], axis=1)
        return np.where(is_recorded, self.y, UNKNOWN).astype(np.int8)


def write_table(data: LabelledSet, y: Labels, inside: Mask) -> None:
    """Write labels.csv: with lists of labels, or if some are unknown with an owner and a column for each label."""
    with Path("labels.csv").open("w", newline="", encoding="utf-8") as file:
        writer, has_unknown = csv.writer(file), (y == UNKNOWN).any()
        writer.writerow(["path", "owner", *data.names] if has_unknown else ["path", "labels"])
        for i in np.flatnonzero(inside):
            listed = ";".join(name for name, value in zip(data.names, y[i], strict=True) if value == PRESENT)
            cells = [f"owner-{i % OWNERS}", *("" if value == UNKNOWN else value for value in y[i])]
            writer.writerow([data.paths[i], *cells] if has_unknown else [data.paths[i], listed])


def federated(data: LabelledSet, y: Labels, inside: Mask, seed: int, changes: dict[str, Any]) -> tuple[Numbers, Mask]:
    """Return the probabilities and the labels that the model of a run gives the other images."""
    outside = [data.paths[i] for i in np.flatnonzero(~inside)]
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        write_table(data, y, inside)
        experiment = quorate.init("labels.csv", verbose=False) | {"rounds": THREE_UPDATES}
        result = quorate.run(experiment, seed=seed, verbose=False, **changes)
        probabilities = np.asarray(result.predict_proba(outside), float)[
            :, [result.classes.index(n) for n in data.names]
        ]
        given = [[name in labels for name in data.names] for labels in result.predict_labels(outside)]
    return probabilities, np.array(given)


def pooled(x: Numbers, y: Labels, inside: Mask) -> tuple[Numbers, Mask]:
    """The same for scikit-learn, on the known labels. Its threshold is one half. x: (N, PARTS, D)."""
    x = x / np.linalg.norm(x, axis=2, keepdims=True)
    deviations = x[inside].std(axis=0)
    deviations += 1e-3 * deviations.mean(axis=1, keepdims=True)
    z = ((x - x[inside].mean(axis=0)) / deviations).reshape(len(x), -1) / np.sqrt(x[0].size)
    z = z @ np.linalg.qr(z[inside].T)[0]  # the fit is the same in a basis of the training images, and faster
    chooses = inside & (np.cumsum(inside) // OWNERS % 4 == 0)

    def fitted(train: Mask, scored: Mask, c: float) -> Numbers:
        known = ((z[train & (own != UNKNOWN)], own[train & (own != UNKNOWN)]) for own in y.T)
        models = (LogisticRegression(alpha=1 / c, max_iter=300).fit(*pair) for pair in known)
        return np.stack([model.predict_proba(z[scored])[:, 1] for model in models], axis=1)

    def error(c: float) -> float:
        return float(np.square(fitted(inside & ~chooses, chooses, c) - y[chooses])[y[chooses] != UNKNOWN].sum())

    probabilities = fitted(inside, ~inside, min(INVERSE_PENALTIES, key=error))
    return probabilities, probabilities > 0.5


def rows_of(folder: Path, changes: dict[str, Any]) -> Iterator[list[str]]:
    """Yield a row for each model, with all labels known and with half of them."""
    data = LabelledSet.read(folder.absolute())
    backbone = load("quorate.models", Model.model_validate({"backbone": SIGLIP}).backbone)
    features = image_features(Features(backbone, settings.read().cache), with_statistics=True)
    x = features.images(data.paths).features.double().numpy().reshape(len(data.paths), PARTS, -1)
    for known, y in (("all known", data.y), ("each owner records half", data.half_known())):
        for model in ("Quorate", "pooled"):
            probabilities, given = np.zeros(y.shape), np.zeros(y.shape, dtype=bool)
            for fold in range(FOLDS):
                inside = np.arange(len(y)) % FOLDS != fold
                found = pooled(x, y, inside) if model == "pooled" else federated(data, y, inside, fold, changes)
                probabilities[~inside], given[~inside] = found
            yield [folder.name, known, model, *(f"{100 * score:.1f}" for score in scores(data.y, probabilities, given))]


def scores(y: Labels, probabilities: Numbers, given: Mask) -> list[float]:
    """Return those of HEAD, as means over the labels."""
    ranking = [roc_auc_score(y, probabilities), average_precision_score(y, probabilities)]
    recalls = [recall_score(y, given, average="macro"), recall_score(1 - y, ~given, average="macro")]
    return [*ranking, *recalls, f1_score(y, given, average="macro")]


@click.command(help=__doc__)
@click.argument("sets", nargs=-1, required=True, type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.option("--score", help="evaluate.score, which chooses the thresholds.")
def main(sets: tuple[Path, ...], score: str | None) -> None:
    """Print the table."""
    changes: dict[str, Any] = {"evaluate": {"score": score}} if score else {}
    print(table(HEAD, [row for folder in sets for row in rows_of(folder, changes)]))


if __name__ == "__main__":
    main()
