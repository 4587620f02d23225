"""What a user could do instead: scikit-learn's logistic regression on one owner's features, or on those of all."""

import warnings
from collections.abc import Callable, Sequence
from pathlib import Path
from statistics import fmean
from typing import Any

import numpy as np
from numpy.typing import NDArray
from sklearn.exceptions import ConvergenceWarning
from sklearn.linear_model import LogisticRegression
from sklearn.preprocessing import normalize

from quorate.schemas.experiment import Experiment
from quorate.workers.data.features import Features
from quorate.workers.data.image_copies import with_copies
from quorate.workers.data.owners import Owner, owners_of, read_images
from quorate.workers.data.train_test_split import PARTS

INVERSE_PENALTIES = (100, 1e3, 10, 1e4, 1)
"""The values of C. Among those with the best validation accuracy, the first one wins."""

Array = NDArray[Any]
Split = dict[str, tuple[Array, Array]]
"""Unit features and class names, by part."""


def pooled(owners: Sequence[Split]) -> float:
    """The owners' mean test accuracy with one model of all images."""
    predict = _fit(owners)
    return fmean(_accuracy(predict, owner) for owner in owners if len(owner["test"][1]))


def alone(owners: Sequence[Split]) -> float:
    """The owners' mean test accuracy, each with a model of its own images."""
    return fmean(_accuracy(_fit([owner]), owner) for owner in owners if len(owner["test"][1]))


def splits(experiment: Experiment, features: Features, cache: Path) -> list[Split]:
    """The owners' images, split as in a run of the experiment."""
    assert experiment.data is not None
    images = with_copies(read_images(experiment.data, cache), cache)
    independent = bool(experiment.privacy and experiment.privacy.is_per_unit)
    owners = owners_of(images, experiment.data, seed=experiment.seed, independent=independent)
    return [_split(owner, features) for owner in owners.clients.values()]


def _split(owner: Owner, features: Features) -> Split:
    x = normalize(features.images(owner.images.paths).features.double().numpy())
    y = np.array(owner.images.classes)[owner.images.labels]
    return {part: (x[getattr(owner.parts, part)], y[getattr(owner.parts, part)]) for part in PARTS}


def _fit(owners: Sequence[Split]) -> Callable[[Array], Array]:
    (x, y), (val_x, val_y) = joined(owners, "train"), joined(owners, "val")
    if len(set(y)) == 1:
        return lambda rows: np.full(len(rows), y[0])
    with warnings.catch_warnings(action="ignore", category=ConvergenceWarning):
        warnings.filterwarnings("ignore", "The number of unique classes")
        models = [LogisticRegression(C=c, max_iter=500).fit(x, y) for c in INVERSE_PENALTIES]
    best = max(models, key=lambda model: (model.predict(val_x) == val_y).sum() if len(val_y) else 0)
    return lambda rows: np.asarray(best.predict(rows))


def joined(owners: Sequence[Split], part: str) -> tuple[Array, Array]:
    features, labels = zip(*(owner[part] for owner in owners), strict=True)
    return np.concatenate(features), np.concatenate(labels)


def _accuracy(predict: Callable[[Array], Array], owner: Split) -> float:
    x, y = owner["test"]
    return float((predict(x) == y).mean())
