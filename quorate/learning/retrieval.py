"""Recall of image-text retrieval, as in the literature: each caption counts singly, and matches only its own image.

Equal captions of different images tie. A tie counts with its chance of a hit in a random order, so no seed is needed.
"""

import math

import torch

from quorate.schemas.scores.retrieval import RANKS

PAIRS = 2**22
"""Pairs of image and caption that are compared at the same time, to limit the memory."""

TIE = 1e-6
"""Cosines that differ by less are equal. The last bits of an embedding depend on its place in a batch."""


@torch.no_grad()
def recalls(images: torch.Tensor, texts: torch.Tensor, image_of_text: torch.Tensor) -> torch.Tensor:
    """Return each image's hit rates, on the CPU: float32 (N, 6). images: (N, E). texts: (M, E). image_of_text: (M,).

    The columns are image-to-text at 1, 5 and 10, and then the means of the image's captions for text-to-image.
    """
    if not len(texts):
        return torch.zeros(len(images), 2 * len(RANKS))
    images, texts, own, numbers = images.cpu(), texts.cpu(), image_of_text.cpu(), torch.arange(len(images))
    of_texts = torch.zeros(len(images), len(RANKS)).index_add(0, own, _hits(texts, own, images, numbers))
    counts = own.bincount(minlength=len(images)).clamp(min=1)
    return torch.cat([_hits(images, numbers, texts, own), of_texts / counts[:, None]], dim=1)


def weighted(rates: torch.Tensor, counts: torch.Tensor) -> torch.Tensor:
    """Weigh `recalls` by each image's number of captions (N,), and add a column with the mean: float64 (N, 7)."""
    of_images, of_texts = rates.double().chunk(2, dim=1)
    both = torch.cat([of_images, of_texts * (counts / counts.double().mean())[:, None]], dim=1)
    return torch.cat([both, both.mean(dim=1, keepdim=True)], dim=1)


def totals(hits: torch.Tensor) -> tuple[float, ...]:
    """Return the six recalls and their mean, from the rows of `weighted`."""
    return tuple(round(value, 9) for value in hits.mean(dim=0).tolist())


def _hits(queries: torch.Tensor, wanted: torch.Tensor, items: torch.Tensor, offered: torch.Tensor) -> torch.Tensor:
    """Return each query's chance of a match up to each rank. wanted, offered: equal for a match. Nan is a miss."""
    hits, step = torch.zeros(len(queries), len(RANKS)), max(1, PAIRS // len(items))
    margins = TIE * queries.norm(dim=1, keepdim=True) * items.norm(dim=1).nanmedian()
    for start in range(0, len(queries), step):
        some = slice(start, start + step)
        scores, is_match = queries[some] @ items.T, wanted[some, None] == offered
        scores -= scores.where(is_match, -math.inf).amax(dim=1, keepdim=True)
        ahead, is_tied = (scores > margins[some]).sum(dim=1), scores.abs_() <= margins[some]
        hits[some] = _chances(ahead, is_tied.sum(dim=1), (is_tied & is_match).sum(dim=1))
    return hits


def _chances(ahead: torch.Tensor, tied: torch.Tensor, matches: torch.Tensor) -> torch.Tensor:
    """The tied items, which include the matches, fill the places after those ahead in a random order."""
    drawn = torch.arange(max(RANKS)) - ahead[:, None]
    is_next = (matches[:, None] / (tied[:, None] - drawn).clamp(min=1)).clamp(max=1) * (drawn >= 0)
    return 1 - (1 - is_next).cumprod(dim=1)[:, [rank - 1 for rank in RANKS]]
