"""Finds groups of similar vectors, by principal components and spectral clustering.

Imports scikit-learn only when needed, because that takes seconds.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from itertools import product

import torch

from quorate.compute.tensors import Tensors
from quorate.learning.method import State

NUMBERS = "variants/numbers"
"""The server tensor that counts the variants so far. A new one must not get the name of one that is gone."""
ROUNDED, SAME = 1e-14, 1e-20
"""A component whose squared length is below these shares, of the longest one's and of all rows', is rounding error."""
MAX_DISTANCE = 2.0
"""Rows farther from the median than this multiple of the median distance are outliers."""
COLUMNS = 2**14
"""Columns that are sorted at a time, because sorting takes several times their memory."""
FEW_LABELLINGS = 4096
"""Trying so many takes milliseconds, so a small federation does without scikit-learn."""
SAME_WEIGHT, MOST_CLUSTERS = 1e-6, 20
"""Rows that differ by less count as equal, and the most clusters that `by_silhouette` tries."""


@dataclass(frozen=True)
class Basis:
    """Principal directions, float64 (n, D), and the projection of the mean of all vectors, float64 (n,)."""

    directions: torch.Tensor
    mean: torch.Tensor

    def project(self, vectors: torch.Tensor) -> torch.Tensor:
        """Vectors (..., D) -> their coordinates (..., n) relative to the mean."""
        return vectors.double() @ self.directions.T - self.mean

    def packed(self) -> torch.Tensor:
        """The basis as one float32 tensor (n, D + 1)."""
        return torch.cat([self.directions, self.mean[:, None]], dim=1).float()

    @classmethod
    def unpacked(cls, packed: torch.Tensor) -> "Basis":
        """The basis from the tensor that `packed` returned."""
        return cls(packed[:, :-1].double(), packed[:, -1].double())


def limit_outliers(rows: torch.Tensor) -> torch.Tensor:
    """Rows (K, D) with outliers moved towards the median until they are MAX_DISTANCE away, float64.

    A single outlier would otherwise determine the first component and the scale of all distances. If at least half of
    the rows are equal, none is moved.
    """
    x = rows.double()
    median = torch.cat([part.median(dim=0).values for part in torch.split(x, COLUMNS, dim=1)])
    distances = torch.cdist(x, median[None], compute_mode="donot_use_mm_for_euclid_dist")[:, 0]
    most = MAX_DISTANCE * distances.median()
    outliers = (distances > most) & (most > 0)
    moved = median + (x[outliers] - median) * (most / distances[outliers])[:, None]
    return x.index_put((outliers,), moved) if bool(outliers.any()) else x


def principal_components(rows: torch.Tensor, components: int) -> tuple[Basis, torch.Tensor]:
    """The first principal components of rows (K, D), and the rows' coordinates, float64 (K, n).

    Computed from the K x K Gram matrix of the centred rows, whose eigenvectors U S are the coordinates, up to signs. n
    is at most `components`, and less if the rows span fewer dimensions; 0 if all rows are equal.
    """
    mean = rows.double().mean(dim=0)
    centred = rows.double() - mean
    values, vectors = torch.linalg.eigh(centred @ centred.T)
    values, vectors = values.flip(0)[:components], vectors.flip(1)[:, :components]
    real = values > torch.maximum(ROUNDED * values[:1], SAME * rows.double().square().sum())
    scales = values[real].sqrt()
    directions = (vectors[:, real].T @ centred) / scales[:, None]
    return Basis(directions, directions @ mean), vectors[:, real] * scales


def cluster(points: torch.Tensor, clusters: int | None, most: int) -> list[int]:
    """The cluster of each point (K, n), by Ng, Jordan and Weiss, On Spectral Clustering, NIPS 2001.

    The affinity is exp(-d^2 / (2 sigma^2)), where sigma is the standard deviation of all coordinates. clusters: how
    many; None chooses by the largest gap between eigenvalues of the normalised affinity, at most `most`. Clusters are
    numbered in the order of their first members. Equal points, or fewer than `clusters`, are one cluster.
    """
    count = len(points)
    if count <= 1 or not points.numel() or count < (clusters or 1):
        return [0] * count
    values, vectors = torch.linalg.eigh(normalised_affinity(points))
    number = clusters or _gap(values.flip(0), min(most, count - 1))
    rows = torch.nn.functional.normalize(vectors.flip(1)[:, :number], dim=1)
    return _renumber(_k_means(rows, number)) if number > 1 else [0] * count


def centres(points: torch.Tensor, labels: list[int]) -> torch.Tensor:
    """The mean of each cluster, float64 (clusters, n)."""
    chosen = torch.tensor(labels)
    return torch.stack([points[chosen == n].mean(dim=0) for n in range(max(labels) + 1)])


def normalised_affinity(points: torch.Tensor) -> torch.Tensor:
    """D^-1/2 A D^-1/2 of the affinity A, whose diagonal is 0: float64 (K, K), symmetric, eigenvalues in [-1, 1].

    A point whose affinities to all others vanish has a row of zeros, not nan.
    """
    square = torch.cdist(points, points, compute_mode="donot_use_mm_for_euclid_dist").square()
    affinity = torch.exp(-square / (2 * points.std(correction=0) ** 2)).fill_diagonal_(0)
    degree = affinity.sum(dim=1)
    root = torch.where(degree > 0, degree.clamp(min=1e-300).rsqrt(), torch.zeros_like(degree))
    return affinity * torch.outer(root, root)


def _gap(values: torch.Tensor, most: int) -> int:
    """c = argmax (lambda_c - lambda_{c+1}) over eigenvalues in descending order, 1 <= c <= most."""
    return int((values[:most] - values[1 : most + 1]).argmax()) + 1


def _k_means(rows: torch.Tensor, number: int) -> list[int]:
    if number ** len(rows) <= FEW_LABELLINGS:
        return _best_labelling(rows, number)
    from sklearn.cluster import KMeans  # noqa: PLC0415

    return [int(label) for label in KMeans(number, n_init=10, random_state=0).fit(rows.numpy()).labels_]


def _best_labelling(rows: torch.Tensor, number: int) -> list[int]:
    """The optimum of k-means, by trying all. It has the largest sum of |sum of a cluster|^2 / its size."""
    labellings = torch.tensor(list(product(range(number), repeat=len(rows))))
    members = torch.nn.functional.one_hot(labellings, number).double().mT
    sizes = members.sum(dim=2)
    scores = ((members @ rows.double()).square().sum(dim=2) / sizes.clamp(min=1)).sum(dim=1)
    return [int(label) for label in labellings[scores.argmax()]]


def _renumber(labels: list[int]) -> list[int]:
    order = {label: n for n, label in enumerate(dict.fromkeys(labels))}
    return [order[label] for label in labels]


def named(labels: Mapping[str, int], state: State, pattern: str) -> tuple[dict[str, str], Tensors]:
    """The variant of each owner by its cluster, and what the server must keep. pattern: such as `cohort-{}`.

    A cluster keeps the name that most of its members have had, so that few owners move. The others get new numbers.
    """
    earlier = state.assignment
    overlaps = Counter((label, earlier[owner]) for owner, label in labels.items() if owner in earlier)
    names: dict[int, str] = {}
    for (label, name), _ in overlaps.most_common():
        if label not in names and name not in names.values():
            names[label] = name
    first = int(state.server.get(NUMBERS, len(set(earlier.values()))))
    unnamed = sorted(set(labels.values()) - names.keys())
    names |= {label: pattern.format(number) for number, label in enumerate(unnamed, first)}
    variants = {owner: names[label] for owner, label in labels.items()}
    return variants, {NUMBERS: torch.tensor(float(first + len(unnamed)))}


def number_of(variant: str) -> int:
    """The number in a name from `named`."""
    return int(variant.rpartition("-")[2])


def by_silhouette(rows: torch.Tensor, number: int | None) -> list[int]:
    """The cluster of each row (K, D), by k-means. number: of clusters; None takes the one with the best silhouette.

    Equal rows are always in one cluster. Clusters are numbered in the order of their first members.
    """
    _, same = torch.unique((rows / SAME_WEIGHT).round(), dim=0, return_inverse=True)
    distinct = int(same.max()) + 1
    if number is not None and number < distinct:
        return _renumber(_k_means(rows, number))
    if number is not None or distinct <= 2:
        return _renumber(same.tolist())
    from sklearn.metrics import silhouette_score  # noqa: PLC0415

    found = [_k_means(rows, k) for k in range(2, min(distinct, len(rows) - 1, MOST_CLUSTERS) + 1)]
    return _renumber(max(found, key=lambda labels: float(silhouette_score(rows.numpy(), labels))))
