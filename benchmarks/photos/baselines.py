"""What a user could do instead: scikit-learn's logistic regression on one owner's features, or on those of all."""

import warnings
from collections.abc import Callable, Sequence
from itertools import combinations
from pathlib import Path
from statistics import fmean
from typing import Any

import numpy as np
from numpy.typing import NDArray
from sklearn.exceptions import ConvergenceWarning
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import Pipeline, make_pipeline
from sklearn.preprocessing import FunctionTransformer, StandardScaler

from quorate.data.encoding._statistics import UnitParts, image_features
from quorate.data.encoding.features import Features
from quorate.data.image_copies import with_copies
from quorate.data.splitting.owners import Owner, Owners, owners_of, read_images
from quorate.data.splitting.run_split import Splitter
from quorate.data.train_test_split import PARTS
from quorate.models._inner_blocks import inner_blocks
from quorate.schemas.experiment import Experiment

INVERSE_PENALTIES = (100, 1e3, 10, 1e4, 1)
"""The values of C. Among those with the best validation accuracy, the first one wins."""

Array = NDArray[Any]
Split = dict[str, tuple[Array, Array]]
"""Unit features and class names, by part."""


def pooled(owners: Sequence[Split], dim: int | None = None) -> float:
    """The owners' mean test accuracy with one model of all images. dim: of the embedding, if statistics follow it."""
    predict = _fit(owners, dim)
    return fmean(accuracy(predict, owner) for owner in owners if len(owner["test"][1]))


def alone(owners: Sequence[Split], dim: int | None = None) -> float:
    """The owners' mean test accuracy, each with a model of its own images."""
    return fmean(accuracy(_fit([owner], dim), owner) for owner in owners if len(owner["test"][1]))


def pooled_in_folds(owners: Sequence[Split], dim: int | None = None) -> float:
    """The owners' mean accuracy if each fold is tested by one model of all images in the other folds.

    A cross-validation within these other folds chooses the model's settings. owners: as from `folds`.
    """
    names = list(owners[0])
    fold = {name: joined(owners, name) for name in names}
    right = dict.fromkeys(names, np.zeros(1))
    for one, other in combinations(names, 2):
        models = _candidates(*_without(fold, one, other), dim)
        right[one] = right[one] + _count_right(models, *fold[other])
        right[other] = right[other] + _count_right(models, *fold[one])
    chosen = {}
    for name in names:
        view, penalty = divmod(int(right[name].argmax()), len(INVERSE_PENALTIES))
        chosen[name] = _candidates(*_without(fold, name), dim, [INVERSE_PENALTIES[penalty]])[view]
    return fmean(_accuracy_in_folds(chosen, owner) for owner in owners)


def tuned_by_folds(owners: Sequence[Split], dim: int | None = None) -> Pipeline:
    """One model of all images, whose settings a cross-validation has chosen. owners: as from `folds`."""
    fold = {name: joined(owners, name) for name in owners[0]}
    right = np.sum([_count_right(_candidates(*_without(fold, name), dim), *fold[name]) for name in fold], axis=0)
    return _candidates(*_without(fold), dim)[int(right.argmax())]


def folds(experiment: Experiment, features: Features, cache: Path) -> list[Split]:
    """The features of the owners' images, in the folds of a first run of an experiment that cross-validates."""
    assert experiment.data is not None
    images, splitter = with_copies(read_images(experiment.data, cache), cache), Splitter.of(experiment, experiment.data)
    record, _ = splitter.decide(images)
    found = []
    for owner in splitter.owners(images, record).clients.values():
        x, y = _examples(owner, experiment, features)
        found.append({f"fold {number}": (x[rows], y[rows]) for number, rows in enumerate(owner.parts.folds)})
    return found


def splits(experiment: Experiment, features: Features, cache: Path) -> list[Split]:
    """The features of the owners' images, split as in a run of the experiment."""
    return [split(owner, experiment, features) for owner in owners_in(experiment, cache).clients.values()]


def owners_in(experiment: Experiment, cache: Path) -> Owners:
    """The owners in a run of the experiment."""
    assert experiment.data is not None
    images = with_copies(read_images(experiment.data, cache), cache)
    independent = bool(experiment.privacy and experiment.privacy.is_per_unit)
    return owners_of(images, experiment.data, seed=experiment.seed, independent=independent)


def split(owner: Owner, experiment: Experiment, features: Features) -> Split:
    x, y = _examples(owner, experiment, features)
    return {part: (x[getattr(owner.parts, part)], y[getattr(owner.parts, part)]) for part in PARTS}


def _examples(owner: Owner, experiment: Experiment, features: Features) -> tuple[Array, Array]:
    return unit_features(owner.images.paths, experiment, features), np.array(owner.images.classes)[owner.images.labels]


def unit_features(files: Sequence[Path], experiment: Experiment, features: Features) -> Array:
    """With `model.inner_blocks` the features have the statistics, and each of their parts has length 1."""
    is_wide = experiment.model.inner_blocks
    raw = image_features(features, with_statistics=is_wide).images(files).features
    widths = (features.backbone.dim, *(inner_blocks(features.backbone).statistics if is_wide else ()))
    return np.asarray(UnitParts(widths)(raw.double()))


def _fit(owners: Sequence[Split], dim: int | None) -> Callable[[Array], Array]:
    """Validation chooses the penalty, and between all numbers, standardised, and the embedding alone."""
    (x, y), (val_x, val_y) = joined(owners, "train"), joined(owners, "val")
    if len(set(y)) == 1:
        return lambda rows: np.full(len(rows), y[0])
    best = max(_candidates(x, y, dim), key=lambda model: (model.predict(val_x) == val_y).sum() if len(val_y) else 0)
    return lambda rows: np.asarray(best.predict(rows))


def _candidates(x: Array, y: Array, dim: int | None, penalties: Sequence[float] = INVERSE_PENALTIES) -> list[Pipeline]:
    """A fitted model for each view of the features and each penalty."""
    views = [_standardiser(x)] if dim and x.shape[1] > dim else []
    views.append(FunctionTransformer(lambda rows: rows[:, :dim]).fit(x))
    models = []
    with warnings.catch_warnings(action="ignore", category=ConvergenceWarning):
        warnings.filterwarnings("ignore", "The number of unique classes")
        for view in views:
            rows = view.transform(x)
            models += [
                make_pipeline(view, LogisticRegression(alpha=1 / c, max_iter=500).fit(rows, y)) for c in penalties
            ]
    return models


def _count_right(models: Sequence[Pipeline], x: Array, y: Array) -> Array:
    return np.array([(model.predict(x) == y).sum() for model in models])


def _accuracy_in_folds(models: dict[str, Pipeline], owner: Split) -> float:
    right = [models[name].predict(x) == y for name, (x, y) in owner.items() if len(y)]
    return float(np.concatenate(right).mean())


def _without(parts: Split, *left_out: str) -> tuple[Array, Array]:
    features, labels = zip(*(part for name, part in parts.items() if name not in left_out), strict=True)
    return np.concatenate(features), np.concatenate(labels)


def _standardiser(x: Array) -> Any:
    """Standardises rows to a total variance of 1, and turns them into the span of x, which only saves time."""
    scaler = StandardScaler().fit(x)
    scaled = scaler.transform(x) / np.sqrt(x.shape[1])
    values, vectors = np.linalg.eigh(scaled @ scaled.T)
    axes = scaled.T @ (vectors[:, values > 1e-9] / np.sqrt(values[values > 1e-9])) / np.sqrt(x.shape[1])
    return FunctionTransformer(lambda rows: scaler.transform(rows) @ axes).fit(x)


def joined(owners: Sequence[Split], part: str) -> tuple[Array, Array]:
    features, labels = zip(*(owner[part] for owner in owners), strict=True)
    return np.concatenate(features), np.concatenate(labels)


def accuracy(predict: Callable[[Array], Array], owner: Split) -> float:
    x, y = owner["test"]
    return float((predict(x) == y).mean())
