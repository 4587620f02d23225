"""Finds owners that have exchanged two labels, by what tells the two classes apart at the other owners.

A joint model cannot show that, because it learns each owner's own labels if their images look different. So each
owner's images are ranked by a linear discriminant that has never seen them. It is fitted within owners, and judged by
its AUC, so neither an offset nor another mix of classes turns the ranking around. An exchange does.

So can a larger change of the images, such as a rotation. A reversed pair therefore counts only if the owner's two
classes lie where the others' do, or if all its other classes are ranked well. It is better to miss an exchange than to
stop an honest run.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from statistics import NormalDist

import torch
from torch.nn import functional

from quorate.schemas.scores._trust import Contradiction

REVERSED = 0.3
"""An owner contradicts the others if the AUC is at most this, and chance cannot explain it."""

RISK = 0.001
"""The chance of a false alarm if the features say nothing about the classes."""

FEWEST = 5
"""The independent images that an owner needs of both classes, and some other owner too."""

IN_PLACE = 0.5
"""A class lies where another does if their means are closer than this share of the distance within the pair."""

WELL, OTHER_CLASSES = 0.9, 2
"""The AUC that each pair needs, and the classes needed beside the two. Honest, rotated digits have reached 0.84."""

BLOCKS = 10
"""More owners are left out in so many blocks, so the time is linear in their number."""

MOST_EXCHANGES = 8

Pair = tuple[int, int]


@dataclass(frozen=True)
class Sample:
    """Images of one owner. x: (N, D), embeddings. y: (N,), classes. units: (N,), numbers that related images share."""

    x: torch.Tensor
    y: torch.Tensor
    units: torch.Tensor

    def exchanged(self, pair: Pair) -> "Sample":
        """The sample with these two labels exchanged."""
        one, other = pair
        return replace(self, y=torch.where(self.y == one, other, torch.where(self.y == other, one, self.y)))

    def sizes(self, classes: int) -> torch.Tensor:
        """How many independent images each class is worth, by Kish's formula: (classes,)."""
        (labels, _), counts = torch.unique(torch.stack([self.y, self.units]), dim=1, return_counts=True)
        images, squares = (labels.bincount(counts.double() ** power, minlength=classes) for power in (1, 2))
        return torch.square(images) / torch.clamp(squares, min=1)


def exchanges(samples: Mapping[str, Sample], classes: tuple[str, ...]) -> tuple[Contradiction, ...]:
    """Return the pairs of classes that some owners label the other way round than the others.

    A large owner's exchange makes all others look wrong. So the clearest one is undone, and the search is repeated.
    """
    samples = {name: own for name, own in samples.items() if (own.sizes(len(classes)) >= FEWEST).sum() > 1}
    undone: dict[Pair, set[str]] = {}
    for _ in range(MOST_EXCHANGES if len(samples) > 1 else 0):
        _, owner, pair = min(_reversed(samples, len(classes)), default=(0, "", (0, 0)))
        if not owner or owner in undone.setdefault(pair, set()):
            break
        undone[pair].add(owner)
        samples[owner] = samples[owner].exchanged(pair)
    return tuple(_contradiction(samples, owners, pair, classes) for pair, owners in undone.items())


def _contradiction(
    samples: Mapping[str, Sample], undone: set[str], pair: Pair, classes: tuple[str, ...]
) -> Contradiction:
    having = {name for name, own in samples.items() if own.sizes(len(classes))[list(pair)].min() >= FEWEST}
    sides = sorted((tuple(sorted(side)) for side in (undone, having - undone) if side), key=len)
    return Contradiction(classes=tuple(classes[c] for c in pair), fewer=sides[0], more=sides[1] if sides[1:] else ())


def _reversed(samples: Mapping[str, Sample], classes: int) -> Iterator[tuple[float, str, Pair]]:
    """Yield the AUC, the owner and the classes wherever the ranking is clearly the wrong way round."""
    names = sorted(samples)
    blocks = [names[start::BLOCKS] for start in range(min(BLOCKS, len(names)))]
    having = _owners_with_both(samples.values(), classes)
    tests = float(having[having > 1].sum())
    for block, weights in zip(blocks, _discriminants(samples, blocks, classes), strict=True) if tests else ():
        is_known = having > _owners_with_both(map(samples.__getitem__, block), classes)
        others = [own for name, own in samples.items() if name not in block]
        for name in block:
            for auc, by_chance, pair in _rankings(samples[name], weights, is_known):
                if auc <= REVERSED and by_chance * tests < RISK:
                    undone = samples[name].exchanged(pair)
                    if _is_in_place(undone, others, pair) or _is_ranked_well(undone, weights, is_known):
                        yield auc, name, pair


def _is_in_place(sample: Sample, others: list[Sample], pair: Pair) -> bool:
    """Whether the means of both classes are near those at the other owners."""

    def means(owners: list[Sample]) -> torch.Tensor:
        rows = (torch.cat([own.x[own.y == label] for own in owners]) for label in pair)
        return torch.stack([functional.normalize(own.float()).mean(dim=0) for own in rows])

    theirs = means(others)
    return bool((means([sample]) - theirs).norm(dim=1).max() < IN_PLACE * torch.dist(theirs[0], theirs[1]))


def _is_ranked_well(sample: Sample, weights: torch.Tensor, is_known: torch.Tensor) -> bool:
    """Whether the discriminant tells all of the owner's classes apart, and these are enough to show that."""
    pairs = _testable(sample, is_known).nonzero().tolist()
    scores = functional.normalize(sample.x.double()) @ weights
    aucs = [_auc(scores, sample.y, pair) for pair in pairs]
    has_others = len({label for pair in pairs for label in pair}) >= 2 + OTHER_CLASSES
    return has_others and min(aucs) >= WELL


def _testable(sample: Sample, is_known: torch.Tensor) -> torch.Tensor:
    """Those of the known pairs of which the owner has enough images."""
    sizes = sample.sizes(len(is_known))
    return is_known & (torch.minimum(sizes, sizes[:, None]) >= FEWEST)


def _auc(scores: torch.Tensor, y: torch.Tensor, pair: Pair) -> float:
    one, other = pair
    margins = scores[:, one] - scores[:, other]
    return float((margins[y == one, None] - margins[y == other]).sign().mean()) / 2 + 0.5


def _owners_with_both(samples: Iterable[Sample], classes: int) -> torch.Tensor:
    """For each pair of classes, how many of these owners have enough of both: (classes, classes), upper triangle."""
    has = torch.stack([own.sizes(classes) >= FEWEST for own in samples]).double()
    return (has.T @ has).triu(1)


def _rankings(sample: Sample, weights: torch.Tensor, is_known: torch.Tensor) -> Iterator[tuple[float, float, Pair]]:
    """Yield the AUC, its chance, and the pair, for the known pairs whose mean scores are the wrong way round."""
    classes = len(is_known)
    y = sample.y
    sizes = sample.sizes(classes)
    scores = functional.normalize(sample.x.double()) @ weights
    means = scores.new_zeros(classes, classes).index_add(0, y, scores) / y.bincount(minlength=classes)[:, None]
    lead = means.diagonal()[:, None] - means
    for one, other in (_testable(sample, is_known) & (lead + lead.T < 0)).nonzero().tolist():
        auc = _auc(scores, y, (one, other))
        m, n = sizes[[one, other]].tolist()
        yield auc, NormalDist(0.5, ((m + n + 1) / (12 * m * n)) ** 0.5).cdf(auc), (one, other)  # Mann and Whitney


def _discriminants(samples: Mapping[str, Sample], blocks: list[list[str]], classes: int) -> list[torch.Tensor]:
    """For each block of owners, the weights that the other blocks give."""
    rows = (torch.cat([_centred(samples[name], classes) for name in block]) for block in blocks)
    moments = torch.stack([own.T @ own for own in rows]).double()
    total = moments.sum(dim=0)
    return [_discriminant(total - own, classes) for own in moments]


def _centred(sample: Sample, classes: int) -> torch.Tensor:
    """The indicators of the classes beside the unit embeddings, without the owner's mean: (N, classes + D)."""
    rows = torch.cat([functional.one_hot(sample.y, classes).float(), functional.normalize(sample.x.float())], dim=1)
    return rows - rows.mean(dim=0)


def _discriminant(moments: torch.Tensor, classes: int) -> torch.Tensor:
    """The weights (D, classes): the class means, whitened halfway. moments: of the rows of `_centred`."""
    of_labels, mixed, of_images = moments[:classes, :classes], moments[:classes, classes:], moments[classes:, classes:]
    means: torch.Tensor = torch.linalg.solve(of_labels + 0.01 * torch.eye(classes), mixed)
    ridge = of_images.diagonal().mean().clamp(min=1e-9) * torch.eye(len(of_images))
    weights: torch.Tensor = torch.linalg.solve(of_images + ridge, means.T)
    return weights
