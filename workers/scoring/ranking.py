"""How well scores rank the images of several labels: the mean AUC, and its variance. Everything here is on the CPU.

The AUC of a label is the Mann-Whitney statistic: of all pairs of an image with the label and one without, the share in
which the first has the higher score. The variance is DeLong's, summed over the images of each patient or other unit
(Obuchowski, Nonparametric analysis of clustered ROC curve data, Biometrics 53, 1997).
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from statistics import fmean

import torch

from quorate.schemas.objective import ABSENT, PRESENT
from quorate.schemas.scores._paired import Paired


@dataclass(frozen=True)
class MeanAuc:
    """The mean over the labels that some images have and others lack.

    influences: (N,), how far each image moves the value. shares: (N,), its part in all pairs; they add up to 1.
    units: (N,), numbers that the images of a group, and copies, share.
    """

    value: float
    influences: torch.Tensor
    shares: torch.Tensor
    units: torch.Tensor

    @property
    def variance(self) -> float:
        """That of the value."""
        return float(self.units.bincount(self.influences).square().sum())


def mean_auc(
    odds: torch.Tensor, y: torch.Tensor, units: torch.Tensor, folds: torch.Tensor | None = None
) -> MeanAuc | None:
    """Return None if no label has a pair of images. odds, y: (N, K). Unknown labels are in no pair.

    folds: (N,). Pairs are then within a fold. Between folds they would be biased against a weak model, because the
    model of a fold with many cases has learned from fewer, and gives lower scores.
    """
    wins, pairs = torch.zeros(2, *y.shape, dtype=torch.float64)
    folds = torch.zeros_like(units) if folds is None else folds
    for fold in set(folds.tolist()):
        wins[folds == fold], pairs[folds == fold] = ranked_pairs(odds[folds == fold], y[folds == fold])
    is_ranked = pairs.any(dim=0)
    if not is_ranked.any():
        return None
    totals = pairs[:, is_ranked].sum(dim=0)  # each pair counts for both its images
    wins, pairs = wins[:, is_ranked] / totals, pairs[:, is_ranked] / totals
    areas = wins.sum(dim=0)
    return MeanAuc(float(areas.mean()), 2 * (wins - areas * pairs).mean(dim=1), pairs.mean(dim=1), units)


def ranked_pairs(odds: torch.Tensor, y: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
    """Return for each image and label how many of its pairs are in the right order, and how many it has: (N, K) each.

    Equal odds count as half a pair.
    """
    odds, has, lacks = odds.T.double().nan_to_num().contiguous(), y.T == PRESENT, y.T == ABSENT
    wins = has * _count_below(odds, lacks) + lacks * _count_below(-odds, has)
    pairs = has * lacks.sum(dim=1, keepdim=True) + lacks * has.sum(dim=1, keepdim=True)
    return wins.T, pairs.T.double()


def _count_below(odds: torch.Tensor, counts: torch.Tensor) -> torch.Tensor:
    """For each number of a row, how many of those that count are lower, plus half of the equal ones."""
    others = odds.masked_fill(~counts, math.inf).sort().values.contiguous()
    return (torch.searchsorted(others, odds) + torch.searchsorted(others, odds, right=True)).double() / 2


def mean_of_models(models: Sequence[MeanAuc]) -> MeanAuc:
    """Return the mean of several models on the same images."""
    influences = torch.stack([model.influences for model in models]).mean(dim=0)
    return replace(models[0], value=fmean(model.value for model in models), influences=influences)


def paired_auc(before: MeanAuc, after: MeanAuc) -> Paired:
    """Return two models on the same images, with the variance of their difference."""
    change = replace(after, influences=after.influences - before.influences)
    return Paired(
        before=round(before.value, 9),
        after=round(after.value, 9),
        variance=min(1.0, change.variance),
        cubes=min(1.0, float(after.units.bincount(after.shares).pow(3).sum())),
        images=len(after.units),
    )
