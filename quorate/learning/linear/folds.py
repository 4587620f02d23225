"""Which models of a cross-validated run learn from which fold, and which images choose their settings.

Model 0 is delivered, and learns from all folds. Model 1 + k leaves out the folds k and k + 1, so two models leave out
each fold. That fold tests their mean, which has learned from the other four folds. Its settings are chosen on the other
fold that each of the two leaves out. So the labels of a test fold reach neither the weights nor the settings of the
model that it tests. Model 0 gets the settings that are best on all folds.

All models share the second moments of the features, which scale the penalties, and the numbers of images per class.

Four folds also set the temperature, which the second one tests. An owner's own model for a fold is tuned on the next
fold, and then fitted on all four others. The personal model that it keeps is tuned on all folds. The own model that a
site shares has learned from all its images, which favours it a little.

Only the store holds the candidates of all models. With them, the models of the folds of a run with `start_from` begin
as the first candidates of the earlier ones, and only model 0 gets stand-ins. Without them, it tests only on new images.
"""

from collections.abc import Collection, Sequence

import numpy as np
import torch

from quorate.data.train_test_split import Parts
from quorate.learning.method import LEFT_OUT, SOLVER
from quorate.schemas.splits import FOLDS

MODELS = 1 + FOLDS

NO_FOLD, VALIDATION, DELIVERED_ONLY = FOLDS, FOLDS + 1, FOLDS + 2
"""What stands in place of a fold for an example that all models learn from, that none does, or only model 0."""

UNSCORED = DELIVERED_ONLY + 1
"""Is added to the fold of an image that may only train. The same models learn from it, but it has no vote."""

OUTSIDE_THE_OUTLINE = (0, 1)
"""The folds that the outline of the training images leaves out: one sets the flag `unfamiliar`, and one tests it."""

CHOICES = SOLVER + "fold_choices"
"""Only a cross-validated model of `logistic` has this tensor, with the settings that are chosen for each fold."""

FOLDS_BEGUN = "folds.begun"
"""How the name of the tensor ends that a cross-validated gate has instead. It is 0 until the folds' models train."""


def next_fold(fold: int) -> int:
    """The fold that one of the two models of a test fold also leaves out."""
    return (fold + 1) % FOLDS


def models_without(folds: Collection[int]) -> list[int]:
    """The models that learn from none of these folds."""
    return [1 + k for k in range(FOLDS) if set(folds) <= {k, next_fold(k), VALIDATION}]


def left_out_name(folds: Sequence[int]) -> str:
    """How the names of the tensors begin that a model without these folds starts with. See LEFT_OUT."""
    return f"{LEFT_OUT}{'-'.join(map(str, folds))}."


def fold_numbers(parts: Parts) -> torch.Tensor:
    """The fold of each training image, or NO_FOLD: int64 (N,). See also UNSCORED."""
    numbers = np.full(len(parts.train), NO_FOLD, dtype=np.int64)
    for fold, images in enumerate(parts.folds):
        numbers[np.searchsorted(parts.train, images)] = fold
    for fold, images in enumerate(parts.beside_folds):
        numbers[np.searchsorted(parts.train, images)] = UNSCORED + fold
    return torch.from_numpy(numbers)


def learns(folds: torch.Tensor) -> torch.Tensor:
    """Whether each model learns from each image. folds: int64 (N,) -> bool (N, MODELS)."""
    table = torch.ones(DELIVERED_ONLY + 1, MODELS, dtype=torch.bool)
    for fold in range(FOLDS):
        table[fold, models_without([fold])] = False
    table[VALIDATION], table[DELIVERED_ONLY, 1:] = False, False
    return table.to(folds.device)[folds % UNSCORED]


def votes(folds: torch.Tensor) -> torch.Tensor:
    """How much each model's score for each image counts in each choice: float32 (N, choices, MODELS).

    Choice 0 is for the delivered model, and choice 1 + k for testing fold k. An image counts once in a choice, or not.
    """
    table = torch.zeros(UNSCORED + FOLDS, 1 + FOLDS, MODELS)
    for fold in (*range(FOLDS), VALIDATION):
        table[fold, 0, models_without([fold])] = 1
        for tested in set(range(FOLDS)) - {fold}:
            table[fold, 1 + tested, models_without([fold, tested])] = 1
    return (table / table.sum(dim=2, keepdim=True).clamp(min=1)).to(folds.device)[folds]
