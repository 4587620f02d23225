"""Chooses the images to label next.

Without labels it takes typical images. With one class it takes those that are least like the labelled ones. After that
it takes varied ones among those with the smallest margin between the two likeliest classes. Up to a quarter of a batch
goes to the likeliest images of classes that have almost no labels, because margins would seldom find these.

A joint model knows other owners' labels, but not the newest ones of this owner. So it has half a say, and the owner's
own model has the other half.
"""

from collections.abc import Callable
from dataclasses import dataclass

import torch

from quorate.learning.active.archive import Archive
from quorate.learning.active.points import BLOCK
from quorate.learning.active.variety import Shown, ranks_within

MOST_SCORED = 20_000
"""Each batch comes from a new random sample of so many candidates, so a larger archive takes no longer."""

MOST_LEARNED = 2000
"""The model that chooses learns from so many labels. The largest classes lose the others."""

TYPICAL_AMONG = 500
"""Typical images stand for the clusters of so many."""

SHORTLIST = 4
"""Varied images are chosen among so many batches of the least sure, but among at most one in so many candidates."""

ENOUGH, ONE_IN = 3, 4
"""A class with fewer labels than the first is sought, with at most one in so many images of a batch."""

LEAST_PROBABILITY = 1e-6
"""It bounds the say of a joint model that is certain."""


@dataclass(frozen=True)
class Joint:
    """A model that has learned from other owners too.

    probabilities: from M places in the archive to (M, K). A class that the model does not know has NaN.
    most: how many images it scores for one batch, or twice the batch if that is more.
    """

    probabilities: Callable[[torch.Tensor], torch.Tensor]
    most: int = MOST_SCORED


def next_images(
    archive: Archive, candidates: torch.Tensor, count: int, seed: int,
    *, taken: torch.Tensor | None = None, joint: Joint | None = None,
) -> torch.Tensor:  # fmt: skip
    """Return `count` of the candidates, or all if they are fewer. All are places in the archive, int64.

    taken: images without a label that count as shown, such as skipped ones and the random part of this batch.
    """
    if len(candidates) <= count or not count:
        return candidates[:count]
    generator = torch.Generator().manual_seed(seed)
    candidates = _evened(candidates, archive.groups, max(MOST_SCORED, 2 * count), generator)
    shown = Shown(archive, archive.labelled if taken is None else torch.cat([archive.labelled, taken]))
    if not len(archive.labelled) and joint is None:
        among = shown.shortlist(candidates, max(TYPICAL_AMONG, SHORTLIST * count), count)
        return shown.add_varied(among, count, generator)
    scores = _own_scores(archive, candidates, generator)
    if joint is not None:
        is_scored = _is_affordable(candidates, scores, shown, max(joint.most, 2 * count))
        candidates = candidates[is_scored]
        scores = _combined(scores[is_scored], joint.probabilities(candidates))
    has_margins = joint is not None or int(archive.counts.count_nonzero()) > 1
    sureness = _margins(scores) if has_margins else shown.closeness(candidates)
    chosen = _likeliest(candidates, scores[:, _sought(archive, count, generator)], shown, generator)
    if rest := count - len(chosen):
        least_sure = _without(candidates[sureness.argsort(stable=True)], chosen)
        among = shown.shortlist(least_sure, min(SHORTLIST * rest, len(candidates) // SHORTLIST), rest)
        chosen = torch.cat([chosen, shown.add_varied(among, rest, generator)])
    return _shuffled(chosen, generator)  # the order must not show a guess


def _evened(images: torch.Tensor, kinds: torch.Tensor, most: int, generator: torch.Generator) -> torch.Tensor:
    """At most so many random images, in random order. Those of the most frequent kinds are left out."""
    images = _shuffled(images, generator)
    return images[ranks_within(kinds[images]).argsort(stable=True)[:most].sort().values]


def _own_scores(archive: Archive, images: torch.Tensor, generator: torch.Generator) -> torch.Tensor:
    """The log-probabilities (M, K) of the owner's own model. Without labels, all classes are equally likely."""
    if not len(archive.labelled):
        return torch.zeros(len(images), len(archive.zero_shot)).log_softmax(dim=1)
    head = archive.fit(_evened(archive.labelled, archive.labels, MOST_LEARNED, generator))
    return torch.cat([head(archive.features[some]) for some in torch.split(images, BLOCK)]).log_softmax(dim=1)


def _is_affordable(images: torch.Tensor, scores: torch.Tensor, shown: Shown, most: int) -> torch.Tensor:
    """Which images a joint model scores: all, or else those that the own model is least sure of."""
    if len(images) <= most:
        return torch.ones(len(images), dtype=torch.bool)
    return torch.isin(images, shown.shortlist(images[_margins(scores).argsort(stable=True)], most, most))


def _combined(own: torch.Tensor, probabilities: torch.Tensor) -> torch.Tensor:
    """The mean of both models' log-probabilities. The own model alone speaks for classes that the joint one lacks."""
    is_known = ~probabilities.isnan().any(dim=0)
    joint = probabilities[:, is_known].clamp(min=LEAST_PROBABILITY).log()
    scores = own.clone()
    scores[:, is_known] += (joint.log_softmax(dim=1) - own[:, is_known].log_softmax(dim=1)) / 2
    return scores.log_softmax(dim=1)


def _margins(scores: torch.Tensor) -> torch.Tensor:
    best = scores.topk(2).values
    return best[:, 0] - best[:, 1]


def _sought(archive: Archive, count: int, generator: torch.Generator) -> torch.Tensor:
    """The classes that get one image each in this batch. Their number is rounded at random."""
    lacking = (archive.counts < ENOUGH).nonzero()[:, 0]
    most = (count + int(torch.randint(ONE_IN, (), generator=generator))) // ONE_IN
    return _shuffled(lacking, generator)[:most]


def _likeliest(images: torch.Tensor, scores: torch.Tensor, shown: Shown, generator: torch.Generator) -> torch.Tensor:
    """Add the best new image for each column of the scores to those shown, and return these."""
    chosen = images[:0]
    for column in scores.T:
        best = shown.shortlist(_without(images[column.argsort(descending=True, stable=True)], chosen), 1, 1)
        chosen = torch.cat([chosen, shown.add_varied(best, 1, generator)])
    return chosen


def _shuffled(values: torch.Tensor, generator: torch.Generator) -> torch.Tensor:
    return values[torch.randperm(len(values), generator=generator)]


def _without(images: torch.Tensor, others: torch.Tensor) -> torch.Tensor:
    return images[~torch.isin(images, others)]
