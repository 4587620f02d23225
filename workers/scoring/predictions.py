"""Counts what a model predicts for test images, class by class, and how well its probabilities rank them."""

import math
from collections import Counter

import torch
from torch.nn import functional

from quorate.learning.objectives import log_odds, retrieval_ranks
from quorate.schemas.objective import ABSENT, PRESENT, UNKNOWN
from quorate.schemas.scores.class_scores import LabelCounts, Predictions, Retrieval
from quorate.schemas.scores.histograms import REACH, Histogram, resolution
from quorate.workers.scoring.ranking import ranked_pairs

COMPARISONS = 2**22
"""Logits that are put into bins at the same time, to limit the memory."""


def count_predictions(logits: torch.Tensor, y: torch.Tensor, *, with_histograms: bool = True) -> Predictions:
    """The predictions for images as counts. logits: float32 (N, classes). y: as in `Examples`."""
    if not len(y):
        return Predictions()
    if y.is_floating_point():
        return _of_captions(logits, y)
    logits, y = logits.cpu(), y.cpu()
    odds, has = _one_vs_rest(logits, y)
    auc, bins = _auc(odds, has), histograms(logits, y) if with_histograms else {}
    if y.dim() > 1:
        return Predictions(images=len(y), labels=_of_labels(odds, has), auc=auc, histograms=bins)
    cells = sorted(Counter(zip(y.tolist(), logits.argmax(dim=1).tolist(), strict=True)).items())
    return Predictions(cells=tuple((*cell, n) for cell, n in cells), auc=auc, histograms=bins)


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
    """The AUC of each class that some images have and others do not, rounded to four digits."""
    wins, pairs = (counts.sum(dim=0) for counts in ranked_pairs(odds, has))
    known = pairs.nonzero()[:, 0]
    auc = wins[known] / pairs[known]
    return dict(zip(known.tolist(), auc.round(decimals=4).tolist(), strict=True))


def _of_labels(odds: torch.Tensor, y: torch.Tensor) -> dict[int, LabelCounts]:
    """Each class is a binary decision. odds: (N, K), log-odds. y: (N, K)."""
    labels = {}
    for c, (scores, has) in enumerate(zip(odds.T, y.T, strict=True)):
        own, others = scores[has == PRESENT].sort().values, scores[has == ABSENT].sort().values
        below = torch.searchsorted(others, own)
        hits = len(own) - torch.searchsorted(own, own)  # with each image of the class as the threshold
        precision = float((hits / (hits + len(others) - below)).mean()) if len(own) else 0.0
        right, unknown = int((own > 0).sum()), len(has) - len(own) - len(others)
        taken = right + int((others > 0).sum())
        if len(own) or taken or unknown:
            labels[c] = LabelCounts(
                images=len(own), taken=taken, right=right, average_precision=round(precision, 4), unknown=unknown
            )
    return labels


def _of_captions(logits: torch.Tensor, y: torch.Tensor) -> Predictions:
    ranks = zip(("image_to_text", "text_to_image"), retrieval_ranks(logits, y), strict=True)
    recalls = {f"{name}_{k}": float((rank <= k).float().mean()) for name, rank in ranks for k in (1, 5)}
    return Predictions(images=len(y), retrieval=Retrieval(**recalls))
