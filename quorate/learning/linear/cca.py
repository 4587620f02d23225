"""Regularised canonical correlation analysis (CCA) between images and their captions, from sums alone.

Each pair has a row z = (x, t, 1). x is the image's unit embedding, followed by one vector of its inner blocks if the
features have some, and t is the caption's unit feature. The captions of an image share a weight of 1. All that the fit
needs is Z^T W Z, which is a sum over images, and so over owners.
"""

import math
from collections.abc import Iterator, Sequence

import torch
from torch import nn
from torch.nn import functional

from quorate.compute.tensors import Tensors, prefixed
from quorate.data.encoding.half_features import dense
from quorate.learning.method import Examples
from quorate.learning.methods._moments import symmetric, triangle
from quorate.learning.retrieval import recalls
from quorate.learning.unit_length import with_precision

SHRINKAGES, SHARE = (0.1, 0.3, 1.0), 0.45
"""The defaults. Cross-validation on the training images of two sets chose them (docs/captions.md)."""

RANK = 256
"""The most pairs of directions that a model keeps."""

PRIOR_IMAGES = 100
"""With so many images, the canonical variates get half of their share, because they have learned little."""

STANDARD_ERRORS = 1.5
"""A candidate must beat zero-shot by so many."""

FEWEST_SCORED = 8
"""With fewer validation images in all, the standard error means nothing, and zero-shot stays."""

SET_ASIDE = 5
"""An owner without validation images takes every fifth training image in their place."""

CHUNK = 1000
"""Images that are summed at a time, and the most among which a validation image is searched."""


class Projection(nn.Module):
    """One side of a model: inputs (B, W) -> unit embeddings (B, R + D).

    The first R numbers are the canonical variates, and the others the centred embedding of the backbone. So the product
    of two embeddings is a mean of two cosines, in which the first has the weight `share`. It starts as zero-shot.

    The variates of the training data have a length of about 1. Those of a text on another topic are longer, and would
    pull it towards the known topics. So the share falls with the square of that length.
    """

    mean: torch.Tensor
    share: torch.Tensor

    def __init__(self, width: int, dim: int) -> None:
        super().__init__()
        self.dim = dim
        self.weight = nn.Parameter(torch.zeros(min(RANK, dim), width))
        self.register_buffer("mean", torch.zeros(width))
        self.register_buffer("share", torch.zeros(1))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """(B, W) -> (B, R + D)."""
        x = x - self.mean
        variates = x @ self.weight.T
        length = self.share.sqrt() / variates.norm(dim=1, keepdim=True).clamp(min=1)
        learned = functional.normalize(variates, dim=1) * length
        kept = functional.normalize(x[:, : self.dim], dim=1) * (1 - length.square()).sqrt()
        return torch.cat([learned, kept], dim=1)


class Projections(nn.Module):
    """A model as `learning.captions` describes it. dim, scale, statistics: as in `Setting`."""

    def __init__(self, dim: int, scale: float, statistics: Sequence[int] = ()) -> None:
        super().__init__()
        self.dim, self.scale = dim, scale
        self.inner = slice(dim + sum(statistics[:-2]), dim + sum(statistics[:-1]))  # the mean of the last block
        self.image_side = Projection(dim + self.inner.stop - self.inner.start, dim)
        self.text_side = Projection(dim, dim)

    def inputs(self, features: torch.Tensor) -> torch.Tensor:
        """Return the x of images with these features."""
        return torch.cat([functional.normalize(features[:, : self.dim], dim=1), features[:, self.inner]], dim=1)

    def forward(self, features: torch.Tensor) -> torch.Tensor:
        """Image features -> embeddings, times the logit scale."""
        embeddings: torch.Tensor = self.image_side(self.inputs(features))
        return self.scale * embeddings


def second_moments(model: Projections, examples: Examples, dtype: torch.dtype = torch.float32) -> torch.Tensor:
    """Return the upper triangle of Z^T W Z, in float64 on the CPU. dtype: of the rows."""
    width = len(model.image_side.mean)
    gram = torch.zeros(width + model.dim + 1, width + model.dim + 1, dtype=torch.float64)
    for inputs, captions, image in _chunks(model, examples):
        x = with_precision(inputs, (model.dim, width - model.dim), dtype)
        t = with_precision(captions, (model.dim,), dtype)
        weighted = t.double() / image.bincount()[image, None]
        mean_t = weighted.new_zeros(len(x), model.dim).index_add_(0, image, weighted)
        z = functional.pad(torch.cat([x, mean_t], dim=1), (0, 1), value=1.0)
        part = z.T @ z
        part[width:-1, width:-1] = weighted.T @ t.double()
        gram += part
    return triangle(gram)


def fit(moments: torch.Tensor, dim: int, shrinkages: Sequence[float], share: float) -> Iterator[Tensors]:
    """Yield the tensors of a model for each shrinkage. moments: a sum of `second_moments`.

    Each side is whitened with a ridge, which is the shrinkage times its total variance over `dim`. The singular vectors
    of the whitened cross-covariance are the canonical directions, and each is weighted by its correlation.
    """
    images = moments[-1].clamp(min=1)
    gram = symmetric(moments.double(), math.isqrt(2 * len(moments))) / images
    mean = gram[-1, :-1]
    covariance = gram[:-1, :-1] - mean.outer(mean)
    x, t = slice(-dim), slice(-dim, None)
    share *= float(images / (images + PRIOR_IMAGES))
    whitened = zip(*(_whiteners(covariance[side, side], dim, shrinkages) for side in (x, t)), strict=True)
    for white_x, white_t in whitened:
        u, correlations, vh = torch.linalg.svd(white_x @ covariance[x, t] @ white_t.T, full_matrices=False)
        of_images = _projection((u * correlations).T[:RANK] @ white_x, mean[x], covariance[x, x], share)
        of_texts = _projection((vh.T * correlations).T[:RANK] @ white_t, mean[t], covariance[t, t], share)
        yield prefixed("image_side.", of_images) | prefixed("text_side.", of_texts)


def _projection(weight: torch.Tensor, mean: torch.Tensor, covariance: torch.Tensor, share: float) -> Tensors:
    """The tensors of one side, whose variates have a mean squared length of 1."""
    length = (weight @ covariance * weight).sum().clamp(min=1e-9).sqrt()
    return {"weight": (weight / length).float(), "mean": mean.float(), "share": torch.tensor([share])}


def _whiteners(covariance: torch.Tensor, dim: int, shrinkages: Sequence[float]) -> Iterator[torch.Tensor]:
    """An inner block is first scaled to vary as much as the embedding. Rounding can make a variance negative."""
    variances = covariance.diagonal().clamp(min=1e-9)
    scales = torch.ones_like(variances)
    scales[dim:] = (variances[:dim].sum() / variances[dim:].sum()).sqrt()
    values, vectors = torch.linalg.eigh(covariance * scales.outer(scales))
    values = values.clamp(min=1e-9)
    for shrinkage in shrinkages:
        yield (vectors / (values + shrinkage * values.sum() / dim).sqrt()).T * scales


@torch.no_grad()
def gains(
    model: Projections, candidates: Sequence[Tensors], val: Examples, dtype: torch.dtype = torch.float32
) -> torch.Tensor:
    """Return for each candidate the sums of 1, g and g^2 over the validation images: (C, 3).

    g is an image's mean recall minus that of zero-shot. This overwrites the model.
    """
    total = torch.zeros(len(candidates), 3, dtype=dtype)
    for x, t, image in _chunks(model, val):
        zero_shot = recalls(x[:, : model.dim], t, image)
        for number, candidate in enumerate(candidates):
            model.load_state_dict(candidate)
            gain = (recalls(model.image_side(x), model.text_side(t), image) - zero_shot).to(dtype).mean(dim=1)
            total[number] += torch.tensor([len(gain), gain.sum(), gain.square().sum()], dtype=dtype)
    return total


def choose(summed_gains: torch.Tensor) -> int | None:
    """Return the candidate whose gain has the highest lower bound; None if none is clearly better than zero-shot."""
    images, sums, squares = summed_gains.T
    if images.min().round() < FEWEST_SCORED:
        return None
    means = sums / images
    errors = ((squares / images - means.square()).clamp(min=0) / (images - 1)).sqrt()
    bounds = means - STANDARD_ERRORS * errors
    return int(bounds.argmax()) if bounds.max() > 1e-6 else None


def best_model(
    moments: torch.Tensor, summed_gains: torch.Tensor, dim: int, shrinkages: Sequence[float], share: float
) -> Tensors:
    """Return the tensors of the chosen candidate, fitted to these moments; or those of zero-shot."""
    chosen = choose(summed_gains)
    if chosen is None:
        inner = math.isqrt(2 * len(moments)) - 2 * dim - 1
        return Projections(dim, 1.0, (inner, inner)).state_dict()
    return next(fit(moments, dim, [shrinkages[chosen]], share))


def own_model(train: Examples, val: Examples, scale: float, statistics: Sequence[int] = ()) -> nn.Module:
    """Return the model that an owner would get alone, on the CPU."""
    model = Projections(train.y.shape[1] - 1, scale, statistics)
    train, val = with_validation(train, val)
    moments = second_moments(model, train)
    scores = gains(model, list(fit(moments, model.dim, SHRINKAGES, SHARE)), val)
    model.load_state_dict(best_model(moments + second_moments(model, val), scores, model.dim, SHRINKAGES, SHARE))
    return model


def with_validation(train: Examples, val: Examples) -> tuple[Examples, Examples]:
    """Return an owner's two parts. If it has no validation images, it sets some of the others aside.

    Otherwise the masked sum of the validation images could be that of a single owner.
    """
    if len(val):
        return train, val
    numbers = torch.arange(len(train))
    return train.select(numbers[numbers % SET_ASIDE > 0]), train.select(numbers[::SET_ASIDE])


def _chunks(model: Projections, examples: Examples) -> Iterator[tuple[torch.Tensor, ...]]:
    """The x of some images, the t of their captions, and each caption's place among these images; all on the CPU.

    Every chunk is spread over the whole list, which may be sorted by topic.
    """
    count = math.ceil(len(examples) / CHUNK)
    for first in range(count):
        chosen = examples.select(torch.arange(first, len(examples), count))
        assert chosen.captions is not None, "the plan allows no other objective"
        yield model.inputs(dense(chosen.x)).cpu(), chosen.captions.features, chosen.captions.images
