"""Finds test images that are much closer to some training images than independent images would be.

Comparing test images with training images is not enough: after a random split, training images have just as many near
copies among themselves. The reference is therefore the neighbourhood of each image. Around an independent image, the
distances to its neighbours grow evenly. The frames of a video, the slices of a scan and the variants of a picture form
a small cluster with a gap around it.

Everything here is on the CPU, and the same images give the same result.

A whole class is a cluster too, so a cluster may hold at most half of the images of its class and domain. The search
therefore misses a class that consists of one or two videos.
"""

from dataclasses import dataclass

import torch
from torch.nn import functional

from quorate.data.encoding.half_features import Rows, in_chunks

NEIGHBOURS = 32
"""The images around a test image that are looked at. A cluster must be smaller."""

GAP = 1.2
"""How much farther the nearest image outside a cluster must be, at least, than the longest step within it."""

RARITY_OF_PAIR, RARITY = 20, 8
"""Among independent images that vary in m dimensions, one in g ** m has a gap of g. A gap must be this rare. Two images
are close by chance more often than three."""

PURITY_OF_PIXELS = 0.8
"""The share of a cluster of thumbnails that must have the test image's class: some frames of a video may have another
label. A cluster of features must be pure, because there the kinds of pictures form mixed clusters too."""

OUTER = 12
"""The dimension around an image is estimated from its neighbours beyond this rank."""

THINNING, GAP_OF_THINNED = 8, 1.6
"""Larger clusters, such as long videos, are sought among every 8th image, every 64th, and so on. They need a wider gap,
because the kinds within a class form large clusters too."""

SHORTEST = 0.02
"""Shorter distances between unit vectors count as this one, so that a gap between exact copies means nothing."""

AXES, DAMPED_AXES, MOST_FOR_AXES = 128, 4, 2000
"""Features keep so many principal axes, which come from at most so many images. The first few are damped."""

QUERIES_AT_ONCE, POINTS_AT_ONCE = 64, 32_768
"""They bound the memory for distances. `cdist` makes two copies of its points."""


@dataclass(frozen=True)
class Labelled:
    """N images. labels: int64 (N,). kinds: int64 (N,), the same for images of one class and one domain.

    is_learned: bool (N,), true for training and validation images.
    """

    labels: torch.Tensor
    kinds: torch.Tensor
    is_learned: torch.Tensor


def evenly(count: int, most: int) -> torch.Tensor:
    """At most so many of the numbers below `count`, spread evenly."""
    taken = min(count, most)
    return torch.arange(taken) * count // max(1, taken)


def feature_points(*features: Rows) -> torch.Tensor:
    """Unit vectors (N, at most AXES) in which no few directions, such as class or brightness, decide the distances.

    features: of all images, in any number of parts.
    """
    sizes = [len(part) for part in features]
    is_sampled = torch.zeros(sum(sizes), dtype=torch.bool).index_fill_(0, evenly(sum(sizes), MOST_FOR_AXES), True)
    sampled = (part[own.nonzero()[:, 0]] for part, own in zip(features, torch.split(is_sampled, sizes), strict=True))
    sample = functional.normalize(torch.cat(list(sampled)), dim=1).double()
    centre = sample.mean(dim=0)
    variances, axes = _principal_axes(sample - centre)
    variances, axes = variances[:AXES].clamp(min=1e-9), axes[:, :AXES]
    projection = (axes / (variances + variances[:DAMPED_AXES][-1]).sqrt()).float()
    chunks = (functional.normalize(rows, dim=1) - centre.float() for part in features for rows in in_chunks(part))
    return torch.cat([functional.normalize(rows @ projection, dim=1) for rows in chunks])


def _principal_axes(centred: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
    """The sums of squares, largest first, and their axes as columns. Few images have few, which are found faster."""
    if 0 < 2 * len(centred) < centred.shape[1]:
        axes, lengths, _ = torch.linalg.svd(centred.T, full_matrices=False)
        return lengths.square(), axes
    squares, axes = torch.linalg.eigh(centred.T @ centred)
    return squares.flip(0), axes.flip(1)


def pixel_points(grey: torch.Tensor) -> torch.Tensor:
    """Unit vectors for square pictures (N, S, S) that stay the same if one is mirrored or turned by right angles.

    Mirroring changes only the signs of the cosine transform, and turning also transposes it.
    """
    side = grey.shape[-1]
    waves = torch.arange(3 * side // 4)
    cosines = torch.cos(torch.pi * (torch.arange(side) + 0.5) * waves[:, None] / side)
    cosines[0] /= 2**0.5
    weights = (waves + waves[:, None]).sqrt()  # leaves out the mean brightness, and lets details count
    spectrum = (cosines @ grey.float() @ cosines.T).abs() * weights
    points = torch.where(waves >= waves[:, None], spectrum + spectrum.mT, (spectrum - spectrum.mT).abs())
    return functional.normalize(points.flatten(1), dim=1, eps=1.0)  # a flat picture stays at zero


def near_copies(points: torch.Tensor, images: Labelled, queries: torch.Tensor, purity: float = 1.0) -> torch.Tensor:
    """For each query the position of a near copy that is learned from, or -1.

    points: (N, D). queries: positions of test images. For a given number of these, the time is linear in N.
    purity: the share of a cluster that must have the query's class.
    """
    found = torch.full_like(queries, -1)
    if len(points) < NEIGHBOURS:
        return found
    shuffled = torch.randperm(len(points), generator=torch.Generator().manual_seed(0))
    step, kind_sizes = 1, images.kinds.bincount()
    while step * NEIGHBOURS <= len(points):
        others = shuffled[::step]
        thinned = [points[some] for some in torch.split(others, POINTS_AT_ONCE)]
        for part in torch.split(torch.arange(len(queries)), QUERIES_AT_ONCE):
            chosen = queries[part]
            distances = torch.cat([torch.cdist(points[chosen], some) for some in thinned], dim=1)
            distances.masked_fill_(chosen[:, None] == others, torch.inf)
            nearest = others[distances.topk(NEIGHBOURS - 1, largest=False).indices]
            trees = _grow(points, torch.cat([chosen[:, None], nearest], dim=1))
            largest = kind_sizes[images.kinds[chosen]] / (2 * step)  # a whole class is a cluster too, and no leak
            is_small = _count_alike(trees, images.kinds) <= largest[:, None]
            is_pure = _count_alike(trees, images.labels) >= purity * _SIZES
            copies = _in_cluster(trees, images, _is_apart(trees, is_thinned=step > 1) & is_small & is_pure)
            found[part] = torch.where(found[part] < 0, copies, found[part])
        step *= THINNING
    return found


@dataclass(frozen=True)
class _Trees:
    """A tree from each of Q queries to its neighbours.

    order: (Q, NEIGHBOURS), positions in the order in which they join, the query first. steps: the distances at which
    the others join. dimension: (Q,), in how many directions the images around the query vary.
    """

    order: torch.Tensor
    steps: torch.Tensor
    dimension: torch.Tensor


_SIZES = torch.arange(2, NEIGHBOURS)
"""The sizes of the clusters that a tree passes through."""


def _grow(points: torch.Tensor, members: torch.Tensor) -> _Trees:
    """Always add the neighbour that is nearest to the tree (Prim). members: each query, then by distance."""
    between, queries = torch.cdist(points[members], points[members]).clamp(min=SHORTEST), members[:, 0]
    rows, last = torch.arange(len(queries)), torch.zeros_like(queries)
    to_tree, has_joined = between[:, 0], torch.zeros_like(members, dtype=torch.bool)
    order, steps = [queries], []
    for _ in range(NEIGHBOURS - 1):
        has_joined[rows, last] = True
        to_tree = torch.minimum(to_tree, between[rows, last])
        length, last = to_tree.masked_fill(has_joined, torch.inf).min(dim=1)
        order.append(members[rows, last])
        steps.append(length)
    return _Trees(torch.stack(order, dim=1), torch.stack(steps, dim=1), _dimension(between[:, 0, 1:]))


def _dimension(radii: torch.Tensor) -> torch.Tensor:
    """The most likely dimension for these sorted distances: j * log(r[j + 1] / r[j]) has the mean 1 / dimension.

    The largest of these spacings may be the gap around a cluster, so it counts only as at least the second largest.
    """
    spacings = (torch.arange(1, radii.shape[1]) * radii.log().diff(dim=1))[:, OUTER - 1 :]
    total = spacings.minimum(spacings.topk(2).values[:, 1:]).sum(dim=1)
    return (spacings.shape[1] - 1) / total.clamp(min=0.1)


def _is_apart(trees: _Trees, *, is_thinned: bool) -> torch.Tensor:
    """For each tree and each of `_SIZES`, whether the gap around it is wider than chance explains."""
    gaps = trees.steps[:, 1:] / trees.steps[:, :-1].cummax(dim=1).values
    is_rare = gaps ** trees.dimension[:, None] > torch.where(_SIZES == 2, RARITY_OF_PAIR, RARITY)
    if is_thinned:  # thinning leaves many pairs by chance
        return is_rare & (gaps > GAP_OF_THINNED) & (_SIZES > 3)
    return is_rare & (gaps > GAP)


def _count_alike(trees: _Trees, values: torch.Tensor) -> torch.Tensor:
    """For each tree and each of `_SIZES`, how many of its images have the query's value, the query included."""
    return (values[trees.order[:, :-1]] == values[trees.order[:, :1]]).cumsum(dim=1)[:, 1:]


def _in_cluster(trees: _Trees, images: Labelled, is_cluster: torch.Tensor) -> torch.Tensor:
    """For each tree its first learned image of the query's class, if that lies in a cluster with it; else -1."""
    joined = trees.order[:, 1:-1]
    is_copy = images.is_learned[joined] & (images.labels[joined] == images.labels[trees.order[:, :1]])
    has_copy = is_copy.cummax(dim=1).values
    first_copy = joined.gather(1, has_copy.int().argmax(dim=1, keepdim=True))[:, 0]
    return torch.where((is_cluster & has_copy).any(dim=1), first_copy, -1)
