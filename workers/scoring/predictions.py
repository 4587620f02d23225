"""Counts what a model predicts for test images, class by class, and how well its probabilities rank them.

Runs, sites and `evaluate` all count here, and `schemas.scores.tally` makes the scores.
"""

import math
from collections import Counter

import torch
from torch.nn import functional

from quorate.learning.objectives import log_odds, retrieval_ranks
from quorate.schemas.objective import ABSENT, PRESENT, UNKNOWN
from quorate.schemas.scores.class_scores import LabelCounts, Predictions, Retrieval
from quorate.schemas.scores.histograms import REACH, Histogram, resolution
from quorate.workers.scoring._pairing import grouped_pairs
from quorate.workers.scoring.ranking import ranked_pairs

COMPARISONS = 2**22
"""Logits that are put into bins at the same time, to limit the memory."""


def count_predictions(
    logits: torch.Tensor, y: torch.Tensor, units: torch.Tensor | None = None, *,
    taken: torch.Tensor | None = None, with_histograms: bool = True,
) -> Predictions:  # fmt: skip
    """The predictions for images as counts. logits: (N, classes). y: as in `Examples`. units: as in `Scored`.

    taken: the answers in the form of y, if they are not the likeliest class or the labels above one half.
    """
    if not len(y):
        return Predictions()
    if y.is_floating_point():
        return _of_captions(logits, y)
    logits, y = logits.cpu(), y.cpu()
    odds, has = _one_vs_rest(logits, y)
    counts: dict[str, object] = {"auc": _auc(odds, has), "histograms": histograms(logits, y) if with_histograms else {}}
    if units is not None and grouped_pairs(units):
        counts["grouped_pairs"] = {c: n for c, own in enumerate(has.T == PRESENT) if (n := grouped_pairs(units[own]))}
        counts["other_pairs"] = {c: grouped_pairs(units[others]) for c, others in enumerate(has.T == ABSENT)}
    if y.dim() > 1:
        labels = _of_labels(odds, has, odds > 0 if taken is None else taken)
        return Predictions.model_validate(counts | {"images": len(y), "labels": labels})
    cells = Counter(zip(y.tolist(), (logits.argmax(dim=1) if taken is None else taken).tolist(), strict=True))
    return Predictions.model_validate(counts | {"cells": [(*cell, n) for cell, n in sorted(cells.items())]})


def histograms(logits: torch.Tensor, y: torch.Tensor, bins_per_unit: int | None = None) -> dict[int, Histogram]:
    """The histogram of each class, also of those that no image has. The tensors are on the CPU.

    bins_per_unit: fill only about so many of the bins, to keep the histograms small.
    """
    classes = (logits if y.dim() == 1 else y).shape[1]
    steps, rows = resolution(classes), max(1, COMPARISONS // classes)
    width = max(1, steps // (bins_per_unit or steps))
    counts = torch.zeros(classes, 2, 2 * REACH * steps + 1, dtype=torch.int64)
    for part in zip(torch.split(logits, rows), torch.split(y, rows), strict=True):
        odds, has = _one_vs_rest(*part)
        bins = ((odds.asinh() * steps / width).ceil() * width).clamp(-REACH * steps, REACH * steps).long()
        places = (torch.arange(classes), (has == PRESENT).long(), bins + REACH * steps)
        counts.index_put_(places, (has != UNKNOWN).long(), accumulate=True)

    def filled(row: torch.Tensor) -> dict[int, int]:
        at = row.nonzero()[:, 0]
        return dict(zip((at - REACH * steps).tolist(), row[at].tolist(), strict=True))

    return {c: Histogram(own=filled(own), others=filled(others)) for c, (others, own) in enumerate(counts)}


def _one_vs_rest(logits: torch.Tensor, y: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
    """For each image and class its log-odds in float64, and whether the image has it, as for several labels.

    Log-odds rank images as probabilities do, but those of a confident model are all rounded to 1.
    """
    logits = logits.nan_to_num().double()
    if y.dim() > 1:
        return log_odds(logits), y
    top, likeliest = logits.max(dim=1, keepdim=True)
    logits = logits - top
    rest = logits.scatter(1, likeliest, -math.inf)
    odds = logits - (rest.exp().sum(dim=1, keepdim=True) - rest.exp()).log1p()
    odds = odds.scatter(1, likeliest, -rest.logsumexp(dim=1, keepdim=True))
    return odds, functional.one_hot(y, logits.shape[1]).bool()


def _auc(odds: torch.Tensor, has: torch.Tensor) -> dict[int, float]:
    """The AUC of each class that some images have and others do not, rounded to keep messages small."""
    wins, pairs = (counts.sum(dim=0) for counts in ranked_pairs(odds, has))
    known = pairs.nonzero()[:, 0]
    auc = wins[known] / pairs[known]
    return dict(zip(known.tolist(), auc.round(decimals=7).tolist(), strict=True))


def _of_labels(odds: torch.Tensor, y: torch.Tensor, taken: torch.Tensor) -> dict[int, LabelCounts]:
    """Each class is a binary decision. odds: log-odds. All are (N, K)."""
    labels = {}
    for c, (scores, has, gets) in enumerate(zip(odds.T, y.T, taken.T, strict=True)):
        own, others = scores[has == PRESENT].sort().values, scores[has == ABSENT].sort().values
        below = torch.searchsorted(others, own)
        hits = len(own) - torch.searchsorted(own, own)  # with each image of the class as the threshold
        precision = float((hits.double() / (hits + len(others) - below)).mean()) if len(own) else 0.0
        counts = LabelCounts(
            images=len(own), taken=int(gets[has != UNKNOWN].sum()), right=int(gets[has == PRESENT].sum()),
            average_precision=round(precision, 7), unknown=len(has) - len(own) - len(others),
        )  # fmt: skip
        if counts.images or counts.taken or counts.unknown:
            labels[c] = counts
    return labels


def _of_captions(logits: torch.Tensor, y: torch.Tensor) -> Predictions:
    ranks = zip(("image_to_text", "text_to_image"), retrieval_ranks(logits, y), strict=True)
    recalls = {f"{name}_{k}": float((rank <= k).float().mean()) for name, rank in ranks for k in (1, 5)}
    return Predictions(images=len(y), retrieval=Retrieval(**recalls))
